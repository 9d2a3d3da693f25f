//! The user and mount namespaces in which an ordinary user's agents may mount volumes and start processes as containers.
//!
//! A process of its own holds them, so that a restarted agent finds its pods' mounts and may enter its containers.

use std::{
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use super::process::Processes;
use crate::Error;

const HOLDER: &str = "namespaces";
const START_WAIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

/// Creates the namespaces unless they exist, and returns the options with which `nsenter` enters them.
pub fn namespaces(processes: &Processes) -> Result<Vec<String>, Error> {
    let line = ["--map-root-user", "--mount", "--propagation=slave", "sleep", "infinity"].map(String::from);
    let (started, deadline) = (processes.start(HOLDER, Path::new("unshare"), &line), Instant::now() + START_WAIT);
    while let Some(holder) = processes.running(HOLDER).filter(|_| Instant::now() < deadline) {
        // `unshare` becomes `sleep` once the namespaces are complete.
        if processes.command_line(HOLDER).is_some_and(|words| words == line[3..]) {
            return Ok(format!("--target={} --user --mount --preserve-credentials", holder.pid)
                .split(' ')
                .map(String::from)
                .collect());
        }
        sleep(POLL);
    }
    let log = fs::read_to_string(processes.log(HOLDER)).unwrap_or_default();
    let why = log.lines().last().map(String::from).or(started.err().map(|error| format!("unshare: {error}")));
    Err(Error::Failed(format!(
        "without root, pods need a user namespace, which this machine does not allow ({}); run as root, or use \
         --runtime hollow with a new --dir",
        why.unwrap_or("no answer".into())
    )))
}
