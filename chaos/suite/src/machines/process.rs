//! One process on a host of the test bed.

use std::{fs::File, path::Path, process::Stdio};

use keelstone_chaos_bed::{Host, Launch, constants::STOP_TIME_MAX};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    process::{Child, Command},
    time::timeout,
};

use crate::failure::{Failure, Outcome};

/// A process that is killed when this value is dropped.
pub struct Process {
    pub command: Launch,
    child: Child,
}

impl Process {
    /// Starts `command` on `host`, or beside the suite's clients. It gets a host name, because Kubernetes' programs begin
    /// their identity in a Lease with that. Its log is `<hostname>-<program>.log` in `logs`.
    pub fn start(host: Option<&Host>, command: &Launch, hostname: &str, logs: &Path) -> Outcome<Self> {
        let program = command.program.file_name().unwrap_or_default().to_string_lossy();
        let log = File::options().create(true).append(true).open(logs.join(format!("{hostname}-{program}.log")))?;
        let enter = host.map(|host| [vec!["nsenter".into()], host.namespaces(), vec!["--".into()]].concat());
        let mut child = Command::new("unshare");
        child.args(["--uts", "--", "sh", "-c", r#"hostname "$0" && exec "$@""#, hostname]);
        child.args(enter.unwrap_or_default()).arg(&command.program).args(&command.arguments);
        child.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
        Ok(Self { command: command.clone(), child: child.spawn()? })
    }

    /// 0 once the process has exited.
    pub fn pid(&self) -> u32 {
        self.child.id().unwrap_or(0)
    }

    pub fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Fails if the process has exited: the fault would hit nothing.
    pub fn signal(&mut self, signal: Signal) -> Outcome<()> {
        if self.has_exited() {
            return Err(Failure::broken(format!("{} had exited before {signal}", self.command.program.display())));
        }
        kill(Pid::from_raw(self.pid().cast_signed()), signal).map_err(|e| Failure::impossible(format!("{signal}: {e}")))
    }

    /// Sends SIGTERM, and SIGKILL after [`STOP_TIME_MAX`].
    pub async fn stop(mut self) -> Outcome<()> {
        self.signal(Signal::SIGTERM)?;
        drop(timeout(STOP_TIME_MAX, self.child.wait()).await);
        self.kill().await
    }

    /// Kills the process, if it still runs, and waits until it is gone.
    pub async fn kill(mut self) -> Outcome<()> {
        if !self.has_exited() {
            self.child.kill().await?;
        }
        Ok(())
    }
}
