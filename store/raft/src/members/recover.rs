//! The way out when a quorum is lost for good: one member goes on as a cluster of its own.

use std::{collections::BTreeMap, path::Path};

use keelstone_env::Env;
use keelstone_mvcc::Mvcc;
use keelstone_wal::{LogEntry, Wal, WalOptions};
use prost::Message;

use crate::{
    MemberInfo, RaftError,
    constants::LOG_PAGE_BYTES_MAX,
    members::data_dir::{DataOwner, lock_data_dir},
    peer,
    transport::convert,
    types::{Membership, StoredMembership, Vote},
};

/// The state that a recovery starts from, and its result.
#[derive(Clone, Debug)]
pub struct Recovery {
    pub member_id: u64,
    /// Before; a recovered cluster gets a new id, so that members of the old one that return cannot disturb it.
    pub cluster_id: u64,
    /// Members that are left behind: id and name.
    pub left_behind: BTreeMap<u64, String>,
    /// The last entry of this member's log. Whatever the old cluster acknowledged beyond it is lost.
    pub last_index: u64,
    /// The term of that entry. Whatever the old cluster acknowledged in a later term is lost too, so of two logs the one with the
    /// higher term is the better, however long the other is.
    pub last_term: u64,
    /// The last entry that this member knows to be committed. Those after it were perhaps never acknowledged; they
    /// are kept.
    pub committed_index: u64,
}

/// Says what [`recover`] would start from, without changing anything but opening what is there.
///
/// # Errors
/// If the folder is in use, holds no member's data, or cannot be read.
pub async fn plan_recovery(env: &Env, data_dir: &Path, mvcc: &Mvcc) -> Result<Recovery, RaftError> {
    let _lock = lock_data_dir(env, data_dir).await?;
    Ok(DataFolder::read(env, data_dir, mvcc).await?.recovery)
}

/// Makes the member whose data lies in `data_dir` the only one of a new cluster with all its data. At its next
/// start it elects itself and commits what is in its log.
///
/// # Errors
/// As [`plan_recovery`]; if the disk fails half-way it can be repeated.
pub async fn recover(env: &Env, data_dir: &Path, mvcc: &Mvcc) -> Result<Recovery, RaftError> {
    let _lock = lock_data_dir(env, data_dir).await?;
    let folder = DataFolder::read(env, data_dir, mvcc).await?;
    let id = folder.recovery.member_id;
    // First of all it stops to be a member of the old cluster.
    let owner = DataOwner::successor(env.random().next_u64().max(1), &folder.owner, &folder.members);
    let owner = owner.replacing(&[], env.unix_time_s().saturating_mul(1_000_000), &[]);
    let (disk, dir) = (env.clone(), data_dir.to_owned());
    env.offload(move || owner.write(&disk, &dir)).await?;

    // A term that nobody else can have used: this member votes for itself in it.
    let term = folder.term + 1;
    folder.wal.save_vote(convert::vote_out(&Vote::new(term, id)).encode_to_vec().into()).await?;
    let alone = Membership::new(vec![[id].into()], BTreeMap::from([(id, folder.own)]))
        .map_err(|error| RaftError::Fatal(format!("invalid membership: {error}")))?;
    let entry = LogEntry {
        index: folder.recovery.last_index + 1,
        term,
        kind: peer::EntryKind::Membership as u8,
        body: convert::membership_out(&alone).encode_to_vec().into(),
    };
    let (done, written) = tokio::sync::oneshot::channel();
    folder.wal.append(vec![entry], Box::new(move |result| drop(done.send(result)))).await?;
    written.await.map_err(|_| RaftError::Stopped)??;
    Ok(folder.recovery)
}

struct DataFolder {
    wal: Wal,
    term: u64,
    owner: DataOwner,
    members: BTreeMap<u64, MemberInfo>,
    own: MemberInfo,
    recovery: Recovery,
}

impl DataFolder {
    async fn read(env: &Env, data_dir: &Path, mvcc: &Mvcc) -> Result<Self, RaftError> {
        let fatal = |what: &str| RaftError::Fatal(format!("{}: {what}", data_dir.display()));
        let (disk, dir) = (env.clone(), data_dir.to_owned());
        let owner = env.offload(move || DataOwner::read(&disk, &dir)).await?;
        let owner = owner.ok_or_else(|| fatal("holds no member's data"))?;
        let wal = Wal::open(env.clone(), WalOptions::new(data_dir.join("wal"))).await?;
        let state = wal.state();
        let applied = mvcc.applied();
        let purged = state.purged.as_ref().map_or(0, |(index, _)| *index);
        let last_index = state.last.map_or(purged, |(index, _)| index);
        if last_index < applied.index || applied.log_id.is_empty() && state.last.is_none() {
            return Err(fatal("the log does not belong to the state, or both are empty"));
        }
        let membership = last_membership(&wal, mvcc, last_index).await?;
        let members: BTreeMap<u64, MemberInfo> = membership.nodes().map(|(id, info)| (*id, info.clone())).collect();
        let own = members.get(&owner.member_id).cloned().ok_or_else(|| fatal("its member is not of its cluster"))?;
        let vote = state.vote.map(peer::Vote::decode).transpose().map_err(|_| fatal("its vote cannot be read"))?;
        let term = vote.map_or(0, |vote| vote.term).max(state.last.map_or(0, |(_, term)| term));
        let log = crate::log::log_store::LogStore::new(wal.clone());
        let committed = log.committed()?;
        let committed_index = committed.map_or(0, |log_id| log_id.index()).max(applied.index);
        let left_behind = members.iter().filter(|(id, _)| **id != owner.member_id);
        let left_behind = left_behind.map(|(id, info)| (*id, info.name.clone())).collect();
        let (member_id, cluster_id) = (owner.member_id, owner.cluster_id);
        let purged_term = log.purged()?.map_or(0, |log_id| log_id.committed_leader_id().term);
        let last_term = state.last.map_or(purged_term, |(_, term)| term);
        let recovery = Recovery { member_id, cluster_id, left_behind, last_index, last_term, committed_index };
        Ok(Self { wal, term, owner, members, own, recovery })
    }
}

/// The newest membership of the log, committed or not; that of the state if the log has none after it.
async fn last_membership(wal: &Wal, mvcc: &Mvcc, last_index: u64) -> Result<StoredMembership, RaftError> {
    let invalid = |error: convert::Invalid| RaftError::Fatal(error.to_string());
    let applied = mvcc.applied();
    let stored = peer::StoredMembership::decode(applied.membership);
    let stored = stored.map_err(|error| RaftError::Fatal(format!("the membership cannot be read: {error}")))?;
    let mut folder = convert::stored_membership_in(stored).map_err(invalid)?;
    let mut next = if applied.log_id.is_empty() { 0 } else { applied.index + 1 };
    while next <= last_index {
        let entries = wal.read(next, last_index + 1, Some(LOG_PAGE_BYTES_MAX)).await?;
        let Some(last) = entries.last() else { break };
        next = last.index + 1;
        for entry in entries.iter().filter(|entry| entry.kind == peer::EntryKind::Membership as u8) {
            let read = peer::Membership::decode(entry.body.clone());
            let read = read.map_err(|error| RaftError::Fatal(format!("entry {}: {error}", entry.index)))?;
            let log_id = crate::types::log_id(entry.term, entry.index);
            folder = StoredMembership::new(Some(log_id), convert::membership_in(read).map_err(invalid)?);
        }
    }
    Ok(folder)
}
