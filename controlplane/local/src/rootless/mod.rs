//! Clusters of an ordinary user.
//!
//! | Runtime | Namespaces | Who runs in them |
//! |---|---|---|
//! | `cri` | User, mount and network | The whole cluster, and the commands that change it: they do as root would |
//! | `process` | User and mount | The agents |
//!
//! A process of its own holds the namespaces, so that a restarted agent finds its pods' mounts and may enter its
//! containers.

mod containers;
mod forward;
mod holder;

pub(crate) use containers::{FORWARDER, check_user, is_outside, join, remove_files, start};
pub use containers::{ShellArguments, enter, shell};
pub use forward::forward;

use crate::{Error, process::Processes};

const PROCESS_NAMESPACES: [&str; 3] = ["--map-root-user", "--mount", "--propagation=slave"];

/// The runtime for `--runtime auto`. Says why if it is not `cri`.
pub(crate) fn best_runtime() -> &'static str {
    let Err(why) = containers::usable() else { return "cri" };
    match holder::probe(&PROCESS_NAMESPACES) {
        Ok(()) => {
            println!(
                "no containers without root here ({why}): pods run as your own processes, so run only trusted pods"
            );
            "process"
        }
        Err(why) => {
            println!("no user namespaces here ({why}): pods are only simulated; run as root for real containers");
            "hollow"
        }
    }
}

/// For `--runtime cri`.
pub(crate) fn check_containers() -> Result<(), Error> {
    containers::usable().map_err(|why| {
        Error::Usage(format!("containers cannot run without root here ({why}); run as root, or leave out --runtime"))
    })
}

/// Creates the namespaces of the `process` runtime unless they exist, and returns the options with which `nsenter`
/// enters them.
pub(crate) fn namespaces(processes: &Processes) -> Result<Vec<String>, Error> {
    let pid = holder::start(processes, &PROCESS_NAMESPACES)?;
    Ok(format!("--target={pid} --user --mount --preserve-credentials").split(' ').map(String::from).collect())
}
