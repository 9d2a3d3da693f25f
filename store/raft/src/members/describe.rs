//! What members say of themselves when they are asked, before or beside Raft.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    MemberInfo, RaftError,
    core::Core,
    model, peer,
    transport::{convert, peers::Peers},
    types::{LogId, StoredMembership},
};

/// A member's answer about itself.
pub(crate) struct Description {
    pub address: String,
    pub cluster_id: u64,
    pub member_id: u64,
    /// The member has no log, or has applied nothing but the first entry.
    pub is_new: bool,
    /// As of its applied index.
    pub membership: StoredMembership,
    /// As of the end of its log.
    pub logged: StoredMembership,
    pub term: u64,
    pub last_log_id: Option<LogId>,
    pub catching_up: bool,
    pub instance: u64,
    pub predecessors: Vec<u64>,
    pub epoch: i64,
    pub old_peers: Vec<String>,
    pub is_replaced: bool,
}

impl Description {
    pub fn lineage(&self) -> peer::Lineage {
        peer::Lineage { cluster_id: self.cluster_id, predecessors: self.predecessors.clone(), epoch: self.epoch }
    }

    /// False if the member may have forgotten something.
    pub fn is_reliable(&self) -> bool {
        !self.catching_up && self.last_log_id.is_some()
    }

    pub fn traced(&self) -> model::Report {
        let log = model::Entry::of(self.last_log_id);
        model::Report { term: self.term, log, is_reliable: self.is_reliable(), is_new: self.is_new }
    }
}

/// Asks whoever listens at `address`; `key` names the connection among `peers`. With `confirmed` only a member of a cluster
/// with a leader answers, and with all that is committed.
pub(crate) async fn describe(peers: &Peers, key: u64, address: &str, confirmed: bool) -> Option<Description> {
    ask(peers, key, address, peer::DescribeRequest { confirmed, ..Default::default() }).await
}

/// As [`describe`], with any request.
pub(crate) async fn ask(peers: &Peers, key: u64, address: &str, request: peer::DescribeRequest) -> Option<Description> {
    let mut client = peers.client(key, address).ok()?;
    let call = client.describe(request);
    let found = tokio::time::timeout(peers.describe_time_max(), call).await.ok()?.ok()?.into_inner();
    let membership = convert::stored_membership_in(found.membership.unwrap_or_default()).ok()?;
    // An older release leaves out the end of its log and the membership there.
    let logged = found.logged_membership.map(convert::stored_membership_in).transpose().ok()?.unwrap_or_default();
    let applied = (found.applied > 0).then(|| crate::types::log_id(0, found.applied));
    Some(Description {
        address: address.to_owned(),
        cluster_id: found.cluster_id,
        member_id: found.member_id,
        is_new: found.fresh || found.applied == 0,
        membership,
        logged,
        term: found.term,
        last_log_id: found.last_log_id.map(convert::log_id_in).or(applied),
        catching_up: found.catching_up,
        instance: found.instance,
        predecessors: found.predecessors,
        epoch: found.epoch,
        old_peers: found.old_peers,
        is_replaced: found.replaced,
    })
}

impl Core {
    /// This member's own answer.
    pub(crate) fn description(&self) -> Result<peer::DescribeResponse, RaftError> {
        let applied = self.mvcc.applied();
        let membership = peer::StoredMembership::decode(applied.membership).map_err(std::io::Error::other)?;
        let owner = self.owner();
        // A recovery by mistake must not end the old cluster: its first start is refused if that still has a leader.
        let lineage = if owner.old_members().is_none() { owner.lineage() } else { peer::Lineage::default() };
        Ok(peer::DescribeResponse {
            cluster_id: self.config.cluster_id,
            member_id: self.config.id,
            fresh: self.is_fresh(),
            applied: applied.index,
            membership: Some(membership),
            logged_membership: Some(convert::stored_membership_out(&self.logged_membership())),
            term: self.saved_term()?,
            last_log_id: self.last_log_id()?.as_ref().map(convert::log_id_out),
            catching_up: owner.catching_up,
            instance: self.instance,
            predecessors: lineage.predecessors,
            epoch: lineage.epoch,
            replaced: owner.replaced_by != 0,
            old_peers: owner.old_peers,
            declines_leadership: self.declines_leadership(),
            ..Default::default()
        })
    }

    /// Asks `members` at the same time; the result has those that answered, by the id under which they were asked.
    pub(crate) async fn describe_members(&self, members: &BTreeMap<u64, MemberInfo>) -> BTreeMap<u64, Description> {
        let asked = members
            .iter()
            .map(|(id, info)| async move { Some((*id, describe(&self.peers, *id, &info.peer_address, false).await?)) });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// Sends `Describe` to all other members that the flags or the log name.
    pub(crate) async fn describe_others(&self) -> BTreeMap<u64, Description> {
        let mut members = self.config.members.clone();
        members.extend(self.logged_membership().nodes().map(|(id, info)| (*id, info.clone())));
        members.remove(&self.config.id);
        self.describe_members(&members).await
    }

    /// Asks hosts that need not be members, over connections that end with the answers.
    pub(crate) async fn describe_hosts(&self, addresses: &[String], confirmed: bool) -> Vec<Description> {
        let peers = self.peers.unshared();
        let asked = (0..).zip(addresses).map(|(key, address)| describe(&peers, key, address, confirmed));
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }
}
