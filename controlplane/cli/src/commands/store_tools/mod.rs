//! `keelstone store snapshot|restore|import|export|verify|trial-restore|backup|member|recover`: snapshots and backups
//! of the store, its members, and the way out when their quorum is lost.

mod backup;
mod client;
mod export;
mod member;
mod recover;
pub mod restore;
mod snapshot;
mod trial;
mod verify;

use clap::Subcommand;

use crate::failure::Failure;

#[derive(Subcommand)]
pub enum StoreTool {
    /// Saves, checks and restores snapshot files, in etcd's format.
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Restores a member's data directory from a snapshot or backup.
    ///
    /// Creates the data directory of one member of a new cluster, from a snapshot file or from a point in time of a
    /// backup.
    Restore(Box<restore::RestoreArguments>),
    /// Migrates from etcd: like `restore`, but keeps the revisions.
    Import(Box<restore::RestoreArguments>),
    /// Writes a stopped member's data as an etcd snapshot file.
    Export(export::ExportArguments),
    /// Checks snapshots, backups and data directories for corruption.
    ///
    /// Reports each corruption with its location. A member must be stopped before its data directory is checked.
    Verify(verify::VerifyArguments),
    /// Tests that a backup in S3 can be restored.
    ///
    /// Restores the backup into a temporary directory, and compares it with the running store.
    TrialRestore(Box<trial::TrialArguments>),
    /// Backs up a running store to a directory, continuously.
    Backup(backup::BackupArguments),
    /// Manages the members of a running store.
    Member(member::MemberArguments),
    /// Recovers from a permanent loss of quorum.
    ///
    /// Makes a stopped member the first member of a new store, with all its data. Without --yes, only reports which
    /// writes may be lost.
    Recover(recover::RecoverArguments),
}

pub async fn run(tool: StoreTool) -> Result<(), Failure> {
    match tool {
        StoreTool::Snapshot(command) => snapshot::run(command).await,
        StoreTool::Restore(arguments) => restore::run(*arguments, restore::Revisions::NewEpoch).await,
        StoreTool::Import(arguments) => restore::run(*arguments, restore::Revisions::Kept).await,
        StoreTool::Export(arguments) => export::run(&arguments).await,
        StoreTool::Verify(arguments) => verify::run(arguments).await,
        StoreTool::TrialRestore(arguments) => trial::run(*arguments).await,
        StoreTool::Backup(arguments) => backup::run(arguments).await,
        StoreTool::Member(arguments) => member::run(arguments).await,
        StoreTool::Recover(arguments) => recover::run(arguments).await,
    }
}

/// A member has no name before its first start.
fn named(name: &str) -> &str {
    match name {
        "" => "(not started)",
        name => name,
    }
}
