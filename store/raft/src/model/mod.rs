//! What `sim-tests/model` needs of this crate: its pure [`decisions`], and a [`trace`] of what each member does. Neither is
//! part of the crate's interface.

pub mod decisions;
pub mod trace;

use std::collections::BTreeSet;

use crate::{peer, transport::convert, types};

/// The sets of voters that must each have a quorum. There are two while the membership changes.
pub type Voters = Vec<BTreeSet<u64>>;

/// Names a log entry, and the log that ends with it. The order is Raft's "at least as up to date". An empty log counts as
/// one with the entry 0, which all founders write for themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entry {
    pub term: u64,
    pub index: u64,
}

/// The candidate that a member has voted for in its term, or the leader that it follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Vote {
    pub term: u64,
    pub node: u64,
}

/// A member's answer to the question whether its leader is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Testimony {
    /// The member whose port was probed.
    pub about: u64,
    pub is_refused: bool,
    /// `None` if the witness follows no leader.
    pub follows: Option<Vote>,
    pub log: Entry,
    pub may_stand: bool,
}

/// How far a member has come, as it tells one that starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Report {
    pub term: u64,
    pub log: Entry,
    /// False if the member may have forgotten something itself.
    pub is_reliable: bool,
    /// The member has applied nothing.
    pub is_new: bool,
}

/// A cluster, and those that it has replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lineage {
    pub cluster: u64,
    pub predecessors: Vec<u64>,
    /// The revision at which a restore has started the cluster; 0 for one that was founded.
    pub epoch: i64,
}

impl Entry {
    pub(crate) fn of(log_id: Option<types::LogId>) -> Self {
        log_id.map_or_else(Self::default, |id| Self { term: id.committed_leader_id().term, index: id.index() })
    }

    fn log_id(self) -> types::LogId {
        types::log_id(self.term, self.index)
    }
}

impl Vote {
    pub(crate) fn of(vote: &types::Vote) -> Self {
        Self::of_peer(convert::vote_out(vote))
    }

    pub(crate) fn of_peer(vote: peer::Vote) -> Self {
        Self { term: vote.term, node: vote.node }
    }
}

impl Testimony {
    pub(crate) fn of(about: u64, answer: &peer::ProbeResponse) -> Self {
        Self {
            about,
            is_refused: answer.finding() == peer::probe_response::Finding::Refuses,
            follows: answer.vote.filter(|vote| vote.committed).map(Vote::of_peer),
            log: Entry::of(answer.last_log_id.map(convert::log_id_in)),
            may_stand: answer.may_stand,
        }
    }
}

impl Lineage {
    pub(crate) fn of(lineage: &peer::Lineage) -> Self {
        Self { cluster: lineage.cluster_id, predecessors: lineage.predecessors.clone(), epoch: lineage.epoch }
    }
}
