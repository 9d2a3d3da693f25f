//! Version skew: whether this release may run on this machine's data, beside the masters of its cluster.
//!
//! [`rules`] decides. This file asks the masters, and keeps the note of the release that ran last.

pub mod rules;

use std::{
    fs,
    future::Future,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use keelstone_env::{ClientTls, Env};
use keelstone_lifecycle::Role;
use keelstone_probe as probe;
use serde_json::Value;

use self::rules::{Release, Start};
use crate::{failure::Failure, host::unless_missing};

/// The file in a master's --data-dir and in an agent's --root-dir that names the release which ran there last.
const NOTE: &str = "release";
/// The longest time by which silent masters delay the first start of a release.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct SkewArguments {
    /// Starts even if this version is incompatible with the masters' versions, or is older than the one that last ran
    /// here (docs/guides/upgrade.md).
    #[arg(long)]
    ignore_version_skew: bool,
}

/// A master or a worker, with what it needs to ask the masters.
pub struct Machine<'a> {
    pub role: Role,
    pub folder: &'a Path,
    /// The API servers but its own, as host:port.
    pub masters: &'a [String],
    pub tls: Option<ClientTls>,
}

impl Machine<'_> {
    /// Refuses a start that breaks the rules. A restart asks nobody.
    pub async fn check_start(&self, arguments: &SkewArguments) -> Result<(), Failure> {
        if self.unasked()?.is_restart() {
            return Ok(());
        }
        let Some(breach) = self.ask(ANSWER_TIME_MAX).await?.breach() else { return Ok(()) };
        if breach.refuses_start && !arguments.ignore_version_skew {
            return Err(Failure::Failed(format!("{}, or pass --ignore-version-skew", breach.text)));
        }
        tracing::warn!("{}", breach.text);
        Ok(())
    }

    /// Asks all masters at once for their releases.
    pub async fn ask(&self, limit: Duration) -> Result<Start, Failure> {
        let answers =
            probe::get_all(&keelstone_env::Env::os(), self.tls.as_ref(), self.masters, "/version", limit).await;
        let release = |answer: Option<String>| {
            Release::in_kubernetes_version(serde_json::from_str::<Value>(&answer?).ok()?["gitVersion"].as_str()?)
        };
        let masters = self.masters.iter().cloned().zip(answers.into_iter().map(release)).collect();
        Ok(Start { masters, ..self.unasked()? })
    }

    fn unasked(&self) -> Result<Start, Failure> {
        Ok(Start { role: self.role, own: own()?, last: last(self.folder), masters: Vec::new() })
    }
}

fn own() -> Result<Release, Failure> {
    let version = crate::version::build().version;
    Release::parse(&version).ok_or_else(|| Failure::Failed(format!("this program's version {version} is not x.y.z")))
}

fn last(folder: &Path) -> Option<Release> {
    Release::parse(&fs::read_to_string(folder.join(NOTE)).ok()?)
}

/// The note keeps older releases from starting, so it is written only once the upgrade is finalized. The note of a newer
/// release is replaced immediately: that prevents no rollback, and the next start needs no `--ignore-version-skew`.
pub async fn note_start_when_finalized(dir: PathBuf, is_finalized: impl Future<Output = bool>) {
    let is_downgrade = last(&dir).zip(own().ok()).is_some_and(|(last, own)| own.is_downgrade_from(last));
    if is_downgrade || is_finalized.await {
        note_start(&dir);
    }
}

/// Notes that this release runs on the folder. A full disk must not end the process: the next start then asks again.
pub fn note_start(folder: &Path) {
    let Some(own) = own().ok().filter(|own| last(folder) != Some(*own)) else { return };
    let path = folder.join(NOTE);
    let written = Env::os().disk().write_atomically(&path, format!("{own}\n").as_bytes());
    // A hollow node has no folder.
    if let Err(error) = unless_missing(written) {
        tracing::warn!(path = %path.display(), %error, "cannot record the running version");
    }
}
