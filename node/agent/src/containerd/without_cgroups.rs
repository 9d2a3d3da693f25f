//! runc for a user who cannot create cgroups. containerd 2 always asks for one, and runc does without only if a
//! container's configuration names neither a cgroup nor limits.

use std::{convert::Infallible, fs, io, os::unix::process::CommandExt, path::Path, process::Command};

use serde_json::Value;

/// containerd calls the program through a link of this name.
pub const RUNC: &str = "runc-without-cgroups";

/// Executes runc with these arguments, after it has removed the cgroup of a new container.
///
/// # Errors
/// If the container's configuration cannot be changed, or runc cannot be started.
pub fn runc(arguments: &[String]) -> io::Result<Infallible> {
    if let Some(bundle) = arguments.iter().skip_while(|word| *word != "--bundle").nth(1) {
        let file = Path::new(bundle).join("config.json");
        let mut config: Value = serde_json::from_slice(&fs::read(&file)?)?;
        if let Some(linux) = config.get_mut("linux").and_then(Value::as_object_mut) {
            linux.remove("cgroupsPath");
            linux.remove("resources");
        }
        fs::write(file, config.to_string())?;
    }
    Err(keelstone_env::private::with_usual_umask(|| Command::new("runc").args(arguments).exec()))
}
