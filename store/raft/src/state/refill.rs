//! A member whose state lacks entries that its log has no more takes another member's state before it takes part: its
//! database was damaged and a new one begun, or it was lost. What the log still has is applied to it afterwards.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_env::Env;
use keelstone_mvcc::Mvcc;
use keelstone_wal::Wal;

use crate::{
    RaftConfig, RaftError,
    constants::REPAIR_RETRY_PAUSE,
    log::log_store::LogStore,
    members::data_dir::{DataOwner, addresses_but},
    state::{foreign_state::ForeignState, state_machine::applied_in},
    transport::peers::Peers,
};

/// Returns once the state has all that the log was purged of, however long it takes until another member gives it; says
/// whether one had to.
///
/// # Errors
/// If nobody is known to have it, or the disk fails.
pub(crate) async fn run(
    env: &Env,
    config: &RaftConfig,
    (wal, peers): (&Wal, &Peers),
    mvcc: &Arc<Mvcc>,
) -> Result<bool, RaftError> {
    let (applied, _) = applied_in(mvcc.applied())?;
    let missing = LogStore::new(wal.clone()).purged()?.filter(|purged| applied.is_none_or(|applied| applied < *purged));
    if let Some(purged) = missing {
        take_any(env, config, peers, mvcc, purged.index()).await?;
    }
    cut_void_tail(wal, mvcc).await?;
    Ok(missing.is_some())
}

async fn take_any(
    env: &Env,
    config: &RaftConfig,
    peers: &Peers,
    mvcc: &Arc<Mvcc>,
    index: u64,
) -> Result<(), RaftError> {
    let others = others(env, config).await?;
    if others.is_empty() {
        return Err(RaftError::Fatal(format!(
            "the state lacks entries up to {index}, which are no longer in the log, and there is no other member to \
             copy them from: put the database back, or restore a backup"
        )));
    }
    tracing::warn!(
        index,
        "the state lacks entries that are no longer in the log: copying the state from another member"
    );
    loop {
        for (id, address) in &others {
            let Ok(mut client) = peers.client(*id, address) else { continue };
            let taken = async {
                let state = ForeignState::ask(&mut client, index).await?;
                if !state.lists(config.id) {
                    return Err(RaftError::Fatal("the cluster has removed this member while it was away".into()));
                }
                state.take(env, config, mvcc).await
            };
            match taken.await {
                Ok(index) => {
                    tracing::info!(index, "the state was copied from another member");
                    return Ok(());
                }
                Err(fatal @ RaftError::Fatal(_)) => return Err(fatal),
                Err(error) => {
                    tracing::warn!(%error, from = address, "failed to copy the state from another member; will retry")
                }
            }
        }
        tokio::time::sleep(REPAIR_RETRY_PAUSE).await;
    }
}

/// The other members' addresses.
async fn others(env: &Env, config: &RaftConfig) -> Result<BTreeMap<u64, String>, RaftError> {
    let (disk, dir) = (env.clone(), config.data_dir.clone());
    let owner = env.offload(move || DataOwner::read(&disk, &dir)).await?;
    let noted = owner.as_ref().and_then(DataOwner::others).cloned();
    Ok(noted.unwrap_or_else(|| addresses_but(config.id, &config.members)))
}

/// Cuts the end of a log that was never committed, which shows in that the state, another member's, has another entry
/// in its place: openraft takes the two for damaged otherwise.
async fn cut_void_tail(wal: &Wal, mvcc: &Mvcc) -> Result<(), RaftError> {
    let (Some(applied), _) = applied_in(mvcc.applied())? else { return Ok(()) };
    let term = wal.term(applied.index());
    if term.is_some_and(|term| term != applied.committed_leader_id().term) {
        tracing::info!(from = applied.index(), "truncating the uncommitted end of the log");
        wal.truncate(applied.index()).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use keelstone_engine::MemEngine;
    use keelstone_mvcc::{Entry, MvccOptions, Payload};
    use keelstone_wal::{LogEntry, WalOptions};

    use super::*;
    use crate::{log::log_store::encode_log_id, types::log_id};

    /// The last entry that is left of a log of five entries of term 3 beside a state that ends with entry `index`.
    async fn left(term: u64, index: u64) -> Option<(u64, u64)> {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(Env::os(), WalOptions::new(dir.path())).await.unwrap();
        let entries = (0..5).map(|index| LogEntry { index, term: 3, kind: 0, body: "".into() });
        wal.append(entries.collect(), Box::new(|_| ())).await.unwrap();
        let mvcc = Mvcc::open(Arc::new(MemEngine::volatile()), MvccOptions::default()).unwrap();
        let blank = |at| {
            let log_id = encode_log_id(&log_id(if at == index { term } else { 1 }, at));
            Entry { index: at, term, log_id, payload: Payload::Blank }
        };
        mvcc.apply((0..=index).map(blank).collect()).unwrap();
        cut_void_tail(&wal, &mvcc).await.unwrap();
        wal.state().last
    }

    #[tokio::test]
    async fn only_a_tail_that_was_never_committed_is_cut() {
        assert_eq!(left(3, 2).await, Some((4, 3)));
        assert_eq!(left(4, 2).await, Some((1, 3)), "the others have another entry 2");
        assert_eq!(left(4, 9).await, Some((4, 3)), "openraft purges what the state covers");
    }
}
