//! `keelstone logs`.

use std::{os::unix::process::CommandExt, process::Command};

use clap::Args;

use super::commands::{ClusterArguments, existing};
use crate::Error;

#[derive(Args)]
pub struct LogsArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// The processes, as `status` lists them: m1, w2, w2-containerd [default: all].
    names: Vec<String>,
    /// Keeps printing new lines.
    #[arg(short, long)]
    follow: bool,
    /// The number of lines from the end of each log.
    #[arg(long, default_value_t = 20, value_name = "LINES")]
    tail: usize,
}

/// Replaces this process with `tail`.
///
/// # Errors
/// If there is no such cluster or log.
pub fn logs(arguments: &LogsArguments) -> Result<(), Error> {
    let (_, _, processes) = existing(&arguments.cluster.dir)?;
    let all = processes.logged();
    let names = if arguments.names.is_empty() { &all } else { &arguments.names };
    if names.is_empty() {
        return Err(Error::Usage("the cluster has no logs yet; `keelstone up` starts it".into()));
    }
    if let Some(name) = names.iter().find(|name| !all.contains(name)) {
        return Err(Error::Usage(format!("{name} has no log; choose from {}", all.join(", "))));
    }
    let mut tail = Command::new("tail");
    tail.args(["-n", &arguments.tail.to_string()]).args(arguments.follow.then_some("-F"));
    Err(Error::Failed(format!("cannot run tail: {}", tail.args(names.iter().map(|name| processes.log(name))).exec())))
}
