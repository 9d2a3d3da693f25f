//! How a run ends early, and with it what it started.

use std::{future::Future, path::Path, process::Command};

use tokio::signal::unix::{SignalKind, signal};

use crate::{Failure, Outcome};

/// Waits for SIGINT or SIGTERM; which of the two it was.
///
/// # Errors
/// If signals cannot be waited for.
pub async fn interruption() -> Outcome<&'static str> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        _ = interrupt.recv() => Ok("interrupted"),
        _ = terminate.recv() => Ok("terminated"),
    }
}

/// Runs until the end, or until SIGINT or SIGTERM, so that cleaning up can follow.
///
/// # Errors
/// The errors of `work`, or an interruption.
pub async fn until_interrupted<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    tokio::select! {
        biased;
        why = interruption() => Err(Failure::impossible(why?)),
        ended = work => ended,
    }
}

/// A command that is killed when this process ends, however it ends.
pub fn ends_with_us(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}
