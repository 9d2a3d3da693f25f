//! Lets the programs around the members tell each other how they fare. It needs no quorum, and Raft does not read it.

use std::{collections::BTreeMap, time::Duration};

use crate::{peer, RaftNode};

pub(crate) type Reporter = Box<dyn Fn() -> Vec<u8> + Send + Sync>;

/// A member's answer about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberReport {
    pub term: u64,
    pub applied: u64,
    /// What its program has given to [`RaftNode::report_with`]; empty without one, and from an older release.
    pub body: Vec<u8>,
}

impl RaftNode {
    /// Sets what this member answers to [`RaftNode::reports`]. `reporter` must not block. Only the first call counts.
    pub fn report_with(&self, reporter: impl Fn() -> Vec<u8> + Send + Sync + 'static) {
        let _ = self.core().reporter.set(Box::new(reporter));
    }

    /// Asks all members, this one too, at the same time; returns those that have answered within `limit`.
    pub async fn reports(&self, limit: Duration) -> BTreeMap<u64, MemberReport> {
        let (core, status) = (self.core(), self.status());
        let own = MemberReport { term: status.term, applied: status.applied, body: core.report() };
        let others = status.members.iter().filter(|(id, _)| **id != status.id).map(|(id, info)| async move {
            let mut client = core.peers.client(*id, &info.peer_address).ok()?;
            let call = client.describe(peer::DescribeRequest { with_report: true, ..Default::default() });
            let found = tokio::time::timeout(limit, call).await.ok()?.ok()?.into_inner();
            // A successor or a member of another cluster may listen at the address.
            let is_member = (found.cluster_id, found.member_id) == (core.config.cluster_id, *id);
            is_member
                .then_some((*id, MemberReport { term: found.term, applied: found.applied, body: found.report.into() }))
        });
        futures::future::join_all(others).await.into_iter().flatten().chain([(status.id, own)]).collect()
    }
}

impl crate::core::Core {
    pub(crate) fn report(&self) -> Vec<u8> {
        self.reporter.get().map(|reporter| reporter()).unwrap_or_default()
    }
}
