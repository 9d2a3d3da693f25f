//! The autopilot, the task by which the leader maintains the cluster: it promotes learners that have caught
//! up, ends changes that a leader left half done, and hands leadership over to a member that does better.

use std::{collections::BTreeSet, sync::Arc};

use openraft::{ChangeMembers, async_runtime::WatchReceiver};

use crate::{
    RaftError,
    constants::{AUTOPILOT_INTERVAL, BAD_DISK_REST},
    core::Core,
    members::{membership::MemberProgress, rules::MemberChange},
};

pub(crate) async fn run(core: Arc<Core>) {
    let mut rested = core.env.now();
    loop {
        core.wait_until_leading().await;
        core.env.next_tick(AUTOPILOT_INTERVAL).await;
        if !core.status.borrow().is_leader() {
            continue;
        }
        if core.env.now() >= rested && core.hand_over_if_outdone().await {
            rested = core.env.now() + BAD_DISK_REST;
            continue;
        }
        match round(&core).await {
            // Deposed, or too few members answered: the next leader does it.
            Ok(()) | Err(RaftError::NoLeader | RaftError::Unknown(_) | RaftError::Timeout) => {}
            Err(error) => tracing::info!(%error, "the membership could not be changed yet"),
        }
    }
}

async fn round(core: &Core) -> Result<(), RaftError> {
    let (is_joint, promotable) = {
        let metrics = core.raft.metrics();
        let progress = MemberProgress::of(core, &metrics.borrow_watched());
        let promotable: Vec<u64> = progress.promotable(core.config.promote_learners).collect();
        (progress.is_joint, promotable)
    };
    let deadline = core.deadline();
    if is_joint {
        // Its initiator still goes on with it, or it is ended here.
        if let Ok(_turn) = core.changing.try_lock() {
            core.commit_membership(ChangeMembers::AddVoterIds(BTreeSet::new()), deadline).await?;
        }
        return Ok(());
    }
    for id in promotable {
        core.change_members_here(&MemberChange::Promote { id }, deadline).await?;
    }
    Ok(())
}
