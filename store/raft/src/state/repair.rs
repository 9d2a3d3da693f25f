//! The task by which a member whose state is damaged replaces it with another member's. The others have found it (alarm
//! CORRUPT under its id), or it has met the damage itself, when it read or applied something; then it raises that alarm.
//! It serves nothing until the state is replaced; it goes on voting and keeping the log, which is not in doubt.

use std::sync::{Arc, PoisonError, atomic::Ordering};

use futures::future::BoxFuture;
use keelstone_etcd_api::pb::alarm_request::AlarmAction;
use keelstone_mvcc::is_quarantined;
use openraft::async_runtime::WatchReceiver;

use crate::{
    RaftError,
    constants::{QUARANTINE_POLL_INTERVAL, REPAIR_RETRY_PAUSE},
    core::{Core, Leader},
    members::membership::MemberProgress,
    peer,
    state::{
        damage_note::DamageNote,
        foreign_state::{ForeignState, unknown},
        state_check::{alarm, is_in_doubt},
    },
    transport::client::Client,
};

/// The advice for a member that cannot repair itself while it runs.
pub(crate) const DAMAGED: &str = "this member's state is damaged and cannot be repaired in place: restart the member, and it copies the state from \
     another member; if it is the only member, restore a backup";

/// Saves a copy of the member's state. After an error the state stays as it is, and the call is repeated.
pub type StateKeeper = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

impl crate::RaftNode {
    /// How often this member's state has differed from the others' or was damaged, since its start.
    pub fn damages(&self) -> u64 {
        self.core().damages.load(Ordering::Relaxed)
    }
}

pub(crate) async fn run(core: Arc<Core>) {
    let (mut said, mut kept) = (false, false);
    loop {
        core.env.next_tick(QUARANTINE_POLL_INTERVAL).await;
        if !is_in_doubt(&core.mvcc, core.config.id) {
            (said, kept) = (false, false);
            continue;
        }
        let is_alone = core.members().len() < 2;
        if !std::mem::replace(&mut said, true) {
            core.damages.fetch_add(1, Ordering::Relaxed);
            tracing::error!(is_alone, "this member's state is damaged: it is replaced with another member's");
        }
        // A lone member keeps its state: the data that can still be read is better than nothing.
        if is_alone {
            continue;
        }
        match repair(&core, &mut kept).await {
            Ok(index) => tracing::info!(index, "this member's state was replaced"),
            Err(RaftError::Fatal(why)) => {
                note_damage(&core, &why).await;
                core.progress.is_repairing.store(false, Ordering::Relaxed);
                return core.fail(&why);
            }
            Err(error) => tracing::warn!(%error, "the state could not be replaced yet"),
        }
        tokio::time::sleep(REPAIR_RETRY_PAUSE).await;
    }
}

/// For the next start.
async fn note_damage(core: &Core, why: &str) {
    let (env, dir, why) = (core.env.clone(), core.config.data_dir.clone(), why.to_owned());
    if let Err(error) = core.env.offload(move || DamageNote::new(&env, &dir).write(&why)).await {
        tracing::error!(%error, "failed to record the damage: the next start may not detect it");
    }
}

/// Replaces the state, then takes the alarm back; returns the index of the new state. `kept` says that the old
/// state has been saved.
///
/// # Errors
/// `Fatal` if the damage is such that nothing can be put in its place.
async fn repair(core: &Core, kept: &mut bool) -> Result<u64, RaftError> {
    if core.progress.is_renewed.swap(false, Ordering::Relaxed) && !core.mvcc.is_damaged() {
        set_alarm(core, AlarmAction::Deactivate).await?;
        return Ok(core.mvcc.applied().index);
    }
    let status = core.status.borrow().clone();
    if status.is_leader() {
        let metrics = core.raft.metrics();
        let heir = MemberProgress::of(core, &metrics.borrow_watched()).heir(core.config.id);
        if let Some(heir) = heir {
            core.raft.trigger().transfer_leader(heir).await?;
        }
        return Err(RaftError::Unknown("this member is the leader; it transfers leadership first".into()));
    }
    // A state that can be read and differs may hold writes that the majority has lost.
    if let Some(keeper) = core.keeper.as_ref().filter(|_| !*kept && !core.mvcc.is_damaged()) {
        keeper().await.map_err(RaftError::Unknown)?;
        *kept = true;
    }
    // The leader first, which has applied most.
    let mut others: Vec<_> = status.members.into_iter().filter(|(id, _)| *id != core.config.id).collect();
    others.sort_by_key(|(id, _)| status.leader != Some(*id));
    let mut last = RaftError::NoLeader;
    for (id, info) in others {
        let Ok(client) = core.peers.client(id, &info.peer_address) else { continue };
        match replace(core, client).await {
            Ok(index) => {
                set_alarm(core, AlarmAction::Deactivate).await?;
                return Ok(index);
            }
            Err(fatal @ RaftError::Fatal(_)) => return Err(fatal),
            Err(error) => last = error,
        }
    }
    Err(last)
}

async fn replace(core: &Core, mut client: Client) -> Result<u64, RaftError> {
    let ask = async |client: &mut Client| ForeignState::ask(client, core.mvcc.applied().index).await;
    if !is_quarantined(&core.mvcc.alarms(), core.config.id) {
        // Only now that another one offers its state: where all are damaged, each still serves what it can read.
        ask(&mut client).await?;
        set_alarm(core, AlarmAction::Activate).await?;
    }
    // Nothing is applied meanwhile: entries that the new state has already are skipped afterwards.
    let _applying = core.progress.applying.lock().await;
    let index = ask(&mut client).await?.take(&core.env, &core.config, &core.mvcc).await?;
    core.progress.hashes.lock().unwrap_or_else(PoisonError::into_inner).clear();
    core.progress.note_hash(&core.mvcc);
    core.progress.applied.send_replace(index + 1);
    Ok(index)
}

/// Raises this member's alarm or takes it back, through the leader, and waits a moment until that can be seen here.
async fn set_alarm(core: &Core, action: AlarmAction) -> Result<(), RaftError> {
    let Leader::At(_, mut client) = core.leader(core.deadline()).await? else { return Err(RaftError::NoLeader) };
    let call = client.forward(peer::ForwardRequest { commands: vec![alarm(core, core.config.id, action)] });
    match tokio::time::timeout_at(core.deadline(), call).await {
        Ok(Ok(response)) => {
            // In vain if nothing can be applied here, which is why the state must be replaced.
            let limit = core.env.now() + REPAIR_RETRY_PAUSE;
            let _ = core.wait_applied(response.into_inner().applied_end, limit).await;
            Ok(())
        }
        Ok(Err(status)) => Err(unknown(status)),
        Err(_) => Err(RaftError::Unknown("the leader did not answer in time".into())),
    }
}
