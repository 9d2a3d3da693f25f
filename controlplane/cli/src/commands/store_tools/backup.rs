use std::{path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use keelstone_backup::{
    archive::{Folder, Progress, Recorder, RecorderOptions, read_progress},
    constants::{FULL_INTERVAL, FULLS_KEPT},
};
use keelstone_env::Env;
use tokio::sync::watch;

use super::client::ClientFlags;
use crate::{commands::asked_to_stop, failure::Failure};

#[derive(Args)]
pub struct BackupArguments {
    /// The backup directory. A missing one is created, and an existing backup is continued.
    #[arg(long)]
    dir: PathBuf,
    #[command(flatten)]
    client: ClientFlags,
    #[command(flatten)]
    policy: BackupPolicy,
    /// Takes one full backup and exits.
    #[arg(long)]
    once: bool,
    /// Prints the status of the backup in --dir and exits.
    #[arg(long, conflicts_with = "once")]
    status: bool,
}

/// The retention and the intervals of a backup.
#[derive(Args)]
pub struct BackupPolicy {
    /// The number of full backups to keep, with all changes since the oldest of them.
    #[arg(id = "backup_keep", long = "keep", default_value_t = FULLS_KEPT)]
    keep: usize,
    /// Seconds between full backups.
    #[arg(id = "backup_full_interval_s", long = "full-interval-s", default_value_t = FULL_INTERVAL.as_secs())]
    full_interval_s: u64,
}

impl BackupPolicy {
    pub fn options(&self, dir: &std::path::Path) -> RecorderOptions {
        RecorderOptions {
            keep: self.keep,
            full_interval: Duration::from_secs(self.full_interval_s),
            ..RecorderOptions::new(dir)
        }
    }
}

/// How often the progress of a backup is told.
const TELL_INTERVAL: Duration = Duration::from_secs(60);
/// A running backup saves its progress every few seconds. After this time, what it knew of the store says nothing.
const STALE_S: u64 = 60;

pub async fn run(arguments: BackupArguments) -> Result<(), Failure> {
    let env = Env::os();
    if arguments.status {
        let said = read_progress(&Folder::new(&env, &arguments.dir))?;
        let said = said.ok_or_else(|| Failure::Failed(format!("{} contains no backup", arguments.dir.display())))?;
        println!("{}", text(&env, &said));
        return Ok(());
    }
    let source = Arc::new(arguments.client.source(&env).await?);
    let options = arguments.policy.options(&arguments.dir);
    let recorder = Recorder::new(env.clone(), source, options)?;
    if arguments.once {
        println!("full backup of revision {}", recorder.full_once().await?);
        return Ok(());
    }
    let telling = env.spawn(tell(env.clone(), recorder.progress()));
    let stop = async {
        if let Err(Failure::Usage(error) | Failure::Failed(error)) = asked_to_stop().await {
            tracing::error!(error, "cannot install the signal handlers");
        }
    };
    let ended = recorder.run(stop).await;
    telling.abort();
    Ok(ended?)
}

async fn tell(env: Env, mut progress: watch::Receiver<Progress>) {
    loop {
        let said = progress.borrow_and_update().clone();
        if said.revision > 0 {
            tracing::info!("{}", text(&env, &said));
        }
        tokio::time::sleep(TELL_INTERVAL).await;
    }
}

fn text(env: &Env, said: &Progress) -> String {
    let now_ms = u64::try_from(env.unix_time_s()).unwrap_or(0) * 1000;
    let behind_s = now_ms.saturating_sub(said.unix_ms) / 1000;
    let (revision, behind) = (said.revision, said.behind_revisions());
    let error = said.error.as_ref().map(|error| format!("; the store does not respond: {error}")).unwrap_or_default();
    if behind_s > STALE_S {
        return format!(
            "complete up to revision {revision}, {behind_s} s ago; the store may be far ahead of it{error}"
        );
    }
    format!("complete up to revision {revision}, {behind} revisions behind, complete {behind_s} s ago{error}")
}
