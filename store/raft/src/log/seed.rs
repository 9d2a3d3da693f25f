//! The log of a member whose state was put there by a restore.

use std::{collections::BTreeMap, path::Path};

use keelstone_env::Env;
use keelstone_mvcc::{
    Applied,
    constants::{RESTORED_FIRST_INDEX, REVISIONS_PER_TERM},
};
use keelstone_wal::{Wal, WalOptions};
use prost::Message;

use crate::{
    MemberInfo, RaftError,
    log::log_store::encode_log_id,
    state::state_machine::applied_out,
    transport::convert,
    types::{Membership, StoredMembership, Vote, log_id},
};

/// Where a restored cluster's log begins. Not at 0: a member that joins later must be sent the state as a
/// snapshot, because no entry holds what was restored.
const SEED_TERM: u64 = 1;
const SEED_INDEX: u64 = RESTORED_FIRST_INDEX - 1;

/// Makes the log of member `id` in `<data_dir>/wal`: empty, purged up to where the restored state counts as
/// applied. Returns that place, with the membership, for the state. All first members of the new cluster must
/// be given the same state and the same `members`.
///
/// # Errors
/// If there is a log already, or the disk fails.
pub async fn seed_log(
    env: &Env,
    data_dir: &Path,
    id: u64,
    members: BTreeMap<u64, MemberInfo>,
) -> Result<Applied, RaftError> {
    seed_log_above(env, data_dir, id, members, 0).await
}

/// As [`seed_log`], for a member that wants the cluster to start above `revision`. The members may differ in that: the cluster
/// starts above the revisions of all that elect its first leader.
///
/// # Errors
/// As [`seed_log`].
pub async fn seed_log_above(
    env: &Env,
    data_dir: &Path,
    id: u64,
    members: BTreeMap<u64, MemberInfo>,
    revision: i64,
) -> Result<Applied, RaftError> {
    let wal = Wal::open(env.clone(), WalOptions::new(data_dir.join("wal"))).await?;
    let state = wal.state();
    if state.last.is_some() || state.purged.is_some() || state.vote.is_some() {
        return Err(RaftError::Fatal(format!("{} already contains a log", data_dir.display())));
    }
    let seed = log_id(SEED_TERM, SEED_INDEX);
    // As if the member had voted in this term, so that the first election is for a later one.
    let term = term_above(revision);
    wal.save_vote(convert::vote_out(&Vote::new(term, id)).encode_to_vec().into()).await?;
    wal.purge(SEED_INDEX, encode_log_id(&seed)).await?;
    let membership = Membership::new(vec![members.keys().copied().collect()], members)
        .map_err(|error| RaftError::Fatal(format!("invalid membership: {error}")))?;
    let stored = StoredMembership::new(Some(seed), membership);
    Ok(applied_out(&seed, &stored))
}

/// The term after which each first leader starts the cluster above `revision`.
pub(crate) fn term_above(revision: i64) -> u64 {
    u64::try_from(revision / REVISIONS_PER_TERM).unwrap_or(0).max(SEED_TERM)
}
