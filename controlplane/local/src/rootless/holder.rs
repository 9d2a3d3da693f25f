//! The process that holds a cluster's namespaces. `options` are those of `unshare`, and may end with a command that
//! executes its own arguments.

use std::{
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use crate::{Error, process::Processes};

pub const NAME: &str = "namespaces";
const COMMAND: [&str; 2] = ["sleep", "infinity"];
const START_WAIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);

/// Whether the machine allows these namespaces; if not, the reason.
pub fn probe(options: &[&str]) -> Result<(), String> {
    let output = std::process::Command::new("unshare").args(options).arg("true").output();
    let output = output.map_err(|error| format!("unshare: {error}"))?;
    let why = || String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or("unshare failed").to_owned();
    output.status.success().then_some(()).ok_or_else(why)
}

/// Starts the process unless it runs, and returns its ID.
pub fn start(processes: &Processes, options: &[&str]) -> Result<i32, Error> {
    let line: Vec<String> = options.iter().chain(&COMMAND).map(|word| (*word).to_owned()).collect();
    let (started, deadline) = (processes.start(NAME, Path::new("unshare"), &line), Instant::now() + START_WAIT);
    while let Some(holder) = processes.running(NAME).filter(|_| Instant::now() < deadline) {
        // `unshare` becomes `sleep` once the namespaces are complete.
        if processes.command_line(NAME).is_some_and(|words| words == COMMAND) {
            return Ok(holder.pid);
        }
        sleep(POLL);
    }
    let log = fs::read_to_string(processes.log(NAME)).unwrap_or_default();
    let why = log.lines().last().map(String::from).or(started.err().map(|error| format!("unshare: {error}")));
    Err(Error::Failed(format!(
        "without root, pods need a user namespace, which this machine does not allow ({}); run as root, or use \
         --runtime hollow with a new --dir",
        why.unwrap_or("no answer".into())
    )))
}
