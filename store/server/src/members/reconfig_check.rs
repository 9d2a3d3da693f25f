//! etcd's `--strict-reconfig-check`: the member that is asked for a change of the membership refuses it unless a quorum of
//! the new membership has been connected for a while. The leader's own rules apply in any case.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use keelstone_etcd_api::ApiError;
use keelstone_raft::MemberChange;
use tokio::time::Instant;

use crate::{auth::Credentials, constants::STEADY_AFTER, member::Member};

/// With the value `false`, this metadata turns the check off for one call.
pub(crate) const STRICT_CHECK_HEADER: &str = "strict-reconfig-check";

/// The times from which connections count.
pub(crate) struct ReconfigCheck {
    started: Instant,
    /// The members that recently did not answer, and when they were asked.
    missed: Mutex<BTreeMap<u64, Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    Down,
    Recent,
    Steady,
}

impl ReconfigCheck {
    pub fn new(started: Instant) -> Self {
        Self { started, missed: Mutex::default() }
    }

    pub fn note_missed(&self, id: u64, asked: Instant) {
        let mut missed = self.missed();
        missed.retain(|_, at| asked < *at + STEADY_AFTER);
        missed.insert(id, asked);
    }

    fn missed(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.missed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection to a member that has just answered.
    fn connection(&self, id: u64, now: Instant) -> Connection {
        match now < self.missed().get(&id).copied().unwrap_or(self.started) + STEADY_AFTER {
            true => Connection::Recent,
            false => Connection::Steady,
        }
    }
}

/// # Errors
/// `unhealthy cluster` if the check is on and refuses `change`.
pub(crate) async fn check(member: &Member, change: &MemberChange, credentials: &Credentials) -> Result<(), ApiError> {
    let is_wanted = credentials.metadata(STRICT_CHECK_HEADER) != Some("false");
    let Some(check) = member.reconfig_check.as_ref().filter(|_| is_wanted) else { return Ok(()) };
    let connection = |id| async move {
        if id == member.member_id {
            (id, Connection::Steady)
        } else if member.raft.ping(id).await.is_ok() {
            (id, check.connection(id, member.env.now()))
        } else {
            (id, Connection::Down)
        }
    };
    let voters = futures::future::join_all(member.raft.status().voters.into_iter().map(connection)).await;
    allows(change, &voters.into_iter().collect()).then_some(()).ok_or(ApiError::Unhealthy)
}

fn allows(change: &MemberChange, voters: &BTreeMap<u64, Connection>) -> bool {
    let steady = voters.values().filter(|connection| **connection == Connection::Steady).count();
    let is_quorum = |connected: usize, of: usize| connected > of / 2;
    match change {
        // It may grow, and the leader has another error for its removal.
        _ if voters.len() <= 1 => true,
        // The new member counts as a voter that is down, also if it is a learner.
        MemberChange::Add { .. } => is_quorum(steady, voters.len() + 1),
        MemberChange::Remove { id } => match voters.get(id) {
            None | Some(Connection::Down) => true,
            Some(_) => is_quorum(steady.saturating_sub(1), voters.len() - 1),
        },
        MemberChange::Update { .. } | MemberChange::Promote { .. } | MemberChange::Publish { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Connection::*, *};

    fn allowed(change: &MemberChange, voters: &[Connection]) -> bool {
        allows(change, &(1..).zip(voters.iter().copied()).collect())
    }

    #[test]
    fn a_member_is_added_if_the_larger_cluster_has_a_quorum_without_it() {
        let add = MemberChange::Add { peer_urls: vec![], peer_address: String::new(), learner: true };
        assert!(allowed(&add, &[Steady]) && allowed(&add, &[Steady; 2]) && allowed(&add, &[Steady; 3]));
        assert!(!allowed(&add, &[Steady, Steady, Down]) && !allowed(&add, &[Steady, Steady, Recent]));
        assert!(allowed(&add, &[Steady, Steady, Steady, Down]));
        assert!(!allowed(&add, &[Steady, Steady, Steady, Down, Down]));
    }

    #[test]
    fn a_member_is_removed_if_it_is_down_or_the_others_have_a_quorum() {
        let remove = |id| MemberChange::Remove { id };
        assert!(allowed(&remove(2), &[Steady; 2]) && allowed(&remove(2), &[Steady; 3]));
        assert!(!allowed(&remove(2), &[Steady, Steady, Down]) && !allowed(&remove(2), &[Steady, Recent, Recent]));
        assert!(allowed(&remove(3), &[Steady, Recent, Down]));
        assert!(allowed(&remove(9), &[Steady, Recent, Recent]), "a learner, or nobody");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_counts_from_the_start_or_the_last_miss() {
        let start = Instant::now();
        let (check, steady) = (ReconfigCheck::new(start), start + STEADY_AFTER);
        assert_eq!([steady - Duration::from_millis(1), steady].map(|now| check.connection(2, now)), [Recent, Steady]);
        check.note_missed(2, steady);
        assert_eq!([2, 3].map(|id| check.connection(id, steady)), [Recent, Steady]);
        check.note_missed(3, steady + STEADY_AFTER);
        assert_eq!(check.connection(2, steady + STEADY_AFTER), Steady);
        assert_eq!(check.missed().len(), 1, "old misses are forgotten");
    }
}
