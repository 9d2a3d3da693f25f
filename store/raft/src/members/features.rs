//! The feature levels of commands. The commands and formats of a level are not used before all members have said that they can
//! do it, so that whatever is in the log can be read everywhere; from then on an older release refuses to start.
//!
//! | level | brings |
//! |---|---|
//! | 1 | the first release |
//! | 2 | members that say what they can do, learners on their way to a vote; users, roles and permissions |
//! | 3 | version 3 of the state's format and of snapshots: links between the versions of a key |

use keelstone_etcd_api::ApiError;
use keelstone_mvcc::Op;

use crate::{RaftError, constants::LEVEL_TIME_MAX, core::Core, members::rules::MemberChange};

const LEVEL_FIRST: u32 = 1;
const LEVEL_MEMBERS: u32 = 2;
const LEVEL_AUTH: u32 = 2;
const LEVEL_LINKS: u32 = 3;

/// The level from which on every member knows the command. A new one has to say it here.
pub(crate) fn of_command(op: &Op) -> u32 {
    match op {
        Op::Auth(_) => LEVEL_AUTH,
        Op::Put(_)
        | Op::DeleteRange(_)
        | Op::Txn(_)
        | Op::Compact(_)
        | Op::LeaseGrant(_)
        | Op::LeaseRevoke(_)
        | Op::LeaseExpire(_)
        | Op::Alarm(_)
        | Op::Moment(_) => LEVEL_FIRST,
    }
}

/// The feature level that a change of the membership needs. That a member says what it can do is understood
/// by all, and so is that one goes: or one that is lost for good in the middle of an upgrade could never be
/// replaced.
pub(crate) fn of_change(change: &MemberChange) -> u32 {
    match change {
        MemberChange::Publish { .. } | MemberChange::Remove { .. } => LEVEL_FIRST,
        MemberChange::Add { .. } | MemberChange::Promote { .. } | MemberChange::Update { .. } => LEVEL_MEMBERS,
    }
}

impl Core {
    /// Writes the formats that all members can read.
    pub(crate) fn use_formats(&self) {
        if self.status.borrow().feature_level >= LEVEL_LINKS {
            self.mvcc.use_newest_format();
        }
    }

    /// Waits a moment for the cluster to reach `level`: members of a new cluster say what they can do only once they
    /// run.
    ///
    /// # Errors
    /// `not capable` if it stays below.
    pub(crate) async fn require_level(&self, level: u32) -> Result<(), RaftError> {
        let mut status = self.status.subscribe();
        let reached = status.wait_for(|status| status.feature_level >= level || status.failed.is_some());
        let reached = tokio::time::timeout(LEVEL_TIME_MAX.max(2 * self.timing().election_timeout()), reached).await;
        match reached.map(|status| status.is_ok_and(|status| status.failed.is_none())) {
            Ok(true) => Ok(()),
            Ok(false) => Err(RaftError::Stopped),
            Err(_) => Err(ApiError::NotCapable.into()),
        }
    }
}
