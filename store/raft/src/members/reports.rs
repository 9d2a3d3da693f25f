//! Lets the programs around the members tell each other how they fare. It needs no quorum, and Raft does not read it.

use std::{collections::BTreeMap, error::Error, time::Duration};

use crate::{RaftNode, peer};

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

/// Why a member has given no report.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Absence {
    TimedOut,
    /// The call failed with this error.
    Failed(String),
    /// A member of the cluster with this id answers at its address.
    OtherCluster(u64),
}

impl RaftNode {
    /// Sets what this member answers to [`RaftNode::reports`]. `reporter` must not block. Only the first call counts.
    pub fn report_with(&self, reporter: impl Fn() -> Vec<u8> + Send + Sync + 'static) {
        let _ = self.core().reporter.set(Box::new(reporter));
    }

    /// Asks all members, this one too, at the same time; returns those that have answered within `limit`.
    pub async fn reports(&self, limit: Duration) -> BTreeMap<u64, MemberReport> {
        self.survey(limit).await.into_iter().filter_map(|(id, answer)| Some((id, answer.ok()?))).collect()
    }

    /// As [`RaftNode::reports`], with the reason for each report that is missing.
    pub async fn survey(&self, limit: Duration) -> BTreeMap<u64, Result<MemberReport, Absence>> {
        let (core, status) = (self.core(), self.status());
        let own = MemberReport { term: status.term, applied: status.applied, body: core.report() };
        let others = status.members.iter().filter(|(id, _)| **id != status.id).map(|(id, info)| async move {
            let answer = tokio::time::timeout(limit, core.report_of(*id, &info.peer_address)).await;
            (*id, answer.unwrap_or(Err(Absence::TimedOut)))
        });
        futures::future::join_all(others).await.into_iter().chain([(status.id, Ok(own))]).collect()
    }
}

impl crate::core::Core {
    pub(crate) fn report(&self) -> Vec<u8> {
        self.reporter.get().map(|reporter| reporter()).unwrap_or_default()
    }

    async fn report_of(&self, id: u64, address: &str) -> Result<MemberReport, Absence> {
        let mut client = self.peers.client(id, address).map_err(|error| Absence::Failed(error.to_string()))?;
        let call = client.describe(peer::DescribeRequest { with_report: true, ..Default::default() });
        let found = call.await.map_err(|status| Absence::Failed(root_cause(&status)))?.into_inner();
        if (found.cluster_id, found.member_id) == (self.config.cluster_id, id) {
            Ok(MemberReport { term: found.term, applied: found.applied, body: found.report.into() })
        } else if found.cluster_id != self.config.cluster_id && !found.fresh && found.applied > 0 {
            Err(Absence::OtherCluster(found.cluster_id))
        } else {
            Err(Absence::Failed("another member answers at its address".into()))
        }
    }
}

/// The outer errors only say "transport error".
fn root_cause(status: &tonic::Status) -> String {
    let causes = std::iter::successors(status.source(), |&error| error.source());
    causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}
