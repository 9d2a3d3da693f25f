//! The operator's process, which is started again when it exits, as by a kubelet.

use std::{fs, io, os::unix::fs::FileExt, sync::Arc};

use http::Method;
use keelstone_agent::runtime::ContainerSpec;
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::sync::mpsc;

use super::{Run, Stop, process::Process};
use crate::{
    Violation,
    constants::{LOG_BYTES_MAX, RESTART_PAUSE},
    recording::Lane,
};

const LOG: &str = "/run/operator.log";

pub enum Command {
    Restart,
    /// Stops the process, and starts another copy.
    Pause,
    Resume,
    /// Kills the copies that have been paused.
    Retire,
}

impl Run {
    /// Returns only if the operator cannot run. `pods` has the container of each pod, if there is a Deployment.
    pub(super) async fn supervise(
        self: &Arc<Self>,
        pods: &[ContainerSpec],
        mut commands: mpsc::Receiver<Command>,
    ) -> Stop {
        let (mut paused, mut pod) = (Vec::<Process>::new(), 0);
        loop {
            self.expect_new_operator();
            let mut process = match self.start_process(pods.get(pod)) {
                Ok(process) => process,
                Err(error) => return Stop::Mistake(format!("the operator cannot start: {error}")),
            };
            let pause = loop {
                tokio::select! {
                    biased;
                    command = commands.recv() => match command {
                        Some(Command::Restart) | None => {
                            drop(process);
                            break None;
                        }
                        Some(Command::Pause) => {
                            process.signal(Signal::SIGSTOP);
                            paused.push(process);
                            pod += 1;
                            break None;
                        }
                        Some(Command::Resume) => paused.iter().for_each(|copy| copy.signal(Signal::SIGCONT)),
                        Some(Command::Retire) => paused.clear(),
                    },
                    status = process.child.wait() => {
                        let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
                        if self.job.baseline.is_none() {
                            return Stop::Violation(Violation::new("the operator exits", format!("{status}; {}", last_words())));
                        }
                        self.expect_new_operator();
                        self.journal().note(Lane::Fault, format!("the operator exits with {status} and is restarted"));
                        break Some(RESTART_PAUSE);
                    }
                }
            };
            self.release_leases().await;
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
        }
    }

    pub fn command(&self, command: Command) {
        if matches!(command, Command::Restart | Command::Pause) {
            self.expect_new_operator();
        }
        // The channel has room for all commands of the plan.
        let _ = self.commands.try_send(command);
    }

    fn expect_new_operator(&self) {
        let mut journal = self.journal();
        (journal.is_connected, journal.has_news) = (false, false);
        journal.watching.clear();
    }

    /// Stands for the time in which the leases of a dead or paused process run out.
    async fn release_leases(&self) {
        let releases = self.journal().releases.clone();
        for (path, patch) in releases {
            // A lease that is gone needs no release.
            let _ =
                self.admin.call::<Value>(Method::PATCH, &path, Some(("application/merge-patch+json", &patch))).await;
        }
    }
}

pub fn append_to_log(command: &mut tokio::process::Command) -> io::Result<()> {
    let log = fs::File::options().create(true).append(true).open(LOG)?;
    command.stdout(log.try_clone()?).stderr(log);
    Ok(())
}

pub fn log() -> String {
    let tail = fs::File::open(LOG).and_then(|file| {
        let mut tail = vec![0; LOG_BYTES_MAX];
        let read = file.read_at(&mut tail, file.metadata()?.len().saturating_sub(LOG_BYTES_MAX as u64))?;
        Ok(String::from_utf8_lossy(&tail[..read]).into_owned())
    });
    tail.unwrap_or_default()
}

/// The last line of the operator's output outside a stack trace of Go, in which every second line is indented.
pub fn last_words() -> String {
    let log = log();
    let lines: Vec<_> = log.lines().filter(|line| !line.trim().is_empty()).chain([""]).collect();
    match lines.windows(2).rfind(|pair| !pair.iter().any(|line| line.starts_with('\t'))) {
        Some(pair) => format!("its last output: {}", pair[0]),
        None => "it printed nothing".into(),
    }
}
