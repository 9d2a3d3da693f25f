//! The first process of the PID namespace of a bed or a machine. All other processes in it end with this one.
//!
//! Its PID is in the file `pid` of a directory. It has that directory as its last argument, which tells it apart from a
//! later process with the same PID.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    os::unix::ffi::OsStrExt,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::SYSTEM_PATH;
use crate::{Failure, Outcome};

/// How long a killed process may take to exit. It waits for all others in its namespace, and for its disk.
const EXIT_TIME_MAX: Duration = Duration::from_secs(300);
const EXIT_POLL: Duration = Duration::from_millis(20);

/// Starts `unshare`, whose child is the first process, so that it outlives this program. Returns when that child has
/// printed a line. It gets only the variables that are set on `unshare`.
pub fn start(directory: &Path, unshare: &Command) -> Outcome<Pid> {
    let log = directory.join("boot.log");
    let mut command = Command::new("setsid");
    command.arg(unshare.get_program()).args(unshare.get_args()).arg(directory);
    command.env_clear().env("PATH", SYSTEM_PATH);
    command.envs(unshare.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut parent = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&log)?).spawn()?;
    let is_ready = parent.stdout.take().and_then(|output| BufReader::new(output).lines().next()).is_some();
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", parent.id())).unwrap_or_default();
    match children.trim().parse() {
        Ok(pid) if is_ready => {
            fs::write(directory.join("pid"), format!("{pid}\n"))?;
            Ok(Pid::from_raw(pid))
        }
        _ => {
            parent.kill()?;
            parent.wait()?;
            let reason = fs::read_to_string(log)?;
            Err(Failure::impossible(format!("{} did not start: {}", directory.display(), reason.trim())))
        }
    }
}

/// The first process of `directory`, if it runs.
pub fn find(directory: &Path) -> Option<Pid> {
    let pid = Pid::from_raw(fs::read_to_string(directory.join("pid")).ok()?.trim().parse().ok()?);
    belongs_to(pid, directory).then_some(pid)
}

pub fn belongs_to(pid: Pid, directory: &Path) -> bool {
    let last_argument = [b"\0", directory.as_os_str().as_bytes(), b"\0"].concat();
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|arguments| arguments.ends_with(&last_argument))
}

/// Kills the first process of `directory`, if it runs, and waits until its namespace is empty.
pub fn stop(directory: &Path) -> Outcome<()> {
    let Some(pid) = find(directory) else { return Ok(()) };
    // It may have exited just now.
    let _ = kill(pid, Signal::SIGKILL);
    let killed = Instant::now();
    while Path::new(&format!("/proc/{pid}/ns/pid")).exists() {
        if killed.elapsed() > EXIT_TIME_MAX {
            let directory = directory.display();
            return Err(Failure::impossible(format!("{directory}: process {pid} does not exit after SIGKILL")));
        }
        sleep(EXIT_POLL);
    }
    Ok(())
}
