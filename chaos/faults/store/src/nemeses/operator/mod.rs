//! An operator who makes mistakes with folders and flags, recovers and restores, all by the commands of `keelstone store`.
//!
//! None of this may lose an acknowledged write or begin a second cluster, so the workloads' checkers judge it like any other
//! fault: a recovery takes the best log of all members, and a restore the newest state.

mod commands;
mod disasters;
mod mistakes;

use async_trait::async_trait;
use keelstone_chaos_bed::Outcome;

use super::{Harm, Nemesis, dice, resolve};
use crate::{cluster::Cluster, schedule::Fault};

/// A loss of one folder is survived from so many members on.
const MEMBERS_MIN: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    EmptyFolder,
    OldFolder,
    ForeignFolder,
    StartTwice,
    Recover,
    Restore,
}

impl Operator {
    pub const ALL: [Self; 6] =
        [Self::EmptyFolder, Self::OldFolder, Self::ForeignFolder, Self::StartTwice, Self::Recover, Self::Restore];
}

#[async_trait]
impl Nemesis for Operator {
    fn name(&self) -> &'static str {
        match self {
            Self::EmptyFolder => "empty-folder",
            Self::OldFolder => "old-folder",
            Self::ForeignFolder => "foreign-folder",
            Self::StartTwice => "start-twice",
            Self::Recover => "recover",
            Self::Restore => "restore",
        }
    }

    fn possible(&self, cluster: &Cluster) -> Result<(), String> {
        cluster.target().store_program()?;
        let members = cluster.members();
        if members.len() < MEMBERS_MIN {
            return Err(format!("fewer than {MEMBERS_MIN} members"));
        }
        if *self == Self::OldFolder && members[0].data.metadata().and_then(|folder| folder.created()).is_err() {
            return Err("the filesystem has no birth times, by which a member knows a copy".into());
        }
        Ok(())
    }

    /// Another fault would start a member while its folder is exchanged. The acts stop and start the other members themselves.
    fn alone(&self) -> bool {
        true
    }

    async fn start(&self, cluster: &Cluster, fault: &Fault) -> Outcome<Harm> {
        commands::wait_until_whole(cluster).await?;
        let (victim, rng) = (&resolve(cluster, fault.victim).await[0], &mut dice(fault));
        match self {
            Self::EmptyFolder => mistakes::empty_folder(cluster, victim, rng).await,
            Self::OldFolder => mistakes::old_folder(cluster, victim, rng).await,
            Self::ForeignFolder => mistakes::foreign_folder(cluster, victim, rng).await,
            Self::StartTwice => mistakes::start_twice(cluster, victim).await,
            Self::Recover => disasters::recover(cluster, rng).await,
            Self::Restore => disasters::restore(cluster, rng).await,
        }
    }

    /// The hosts of the harm are those that were left with a folder of no use.
    async fn stop(&self, cluster: &Cluster, harm: &Harm) -> Outcome<()> {
        if matches!(self, Self::EmptyFolder | Self::ForeignFolder | Self::Recover) {
            for name in &harm.hosts {
                commands::replace(cluster, name).await?;
            }
        }
        commands::wait_until_whole(cluster).await
    }
}
