//! The task that turns openraft's metrics into [`RaftStatus`] and tells the lease clocks and the pacer who leads.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use openraft::{RaftMetrics, ServerState, async_runtime::WatchReceiver};
use tokio::sync::watch;

use crate::{
    RaftStatus,
    core::Core,
    members::rules,
    model::{Entry, trace::Event},
    types::{StoredMembership, TypeConfig},
};

pub(crate) async fn run(core: Arc<Core>) {
    let mut metrics = core.raft.metrics();
    let (mut membership, mut vote) = (None, None);
    loop {
        let has_new_members = {
            let metrics = metrics.borrow_watched();
            if vote.replace(metrics.vote) != Some(metrics.vote) {
                core.peers.pacer.note_vote(metrics.vote.is_committed());
            }
            note_role(&core, &metrics);
            let has_new_members = update(&metrics, &core.status, &mut membership);
            trace(&core, &metrics, has_new_members);
            has_new_members
        };
        if has_new_members {
            core.use_formats();
        }
        if metrics.changed().await.is_err() {
            break;
        }
    }
    core.clocks.lead(None, Duration::ZERO);
    core.status.send_modify(|status| {
        status.leader = None;
        status.failed.get_or_insert_with(|| "the log's task has exited".to_owned());
    });
}

fn note_role(core: &Core, metrics: &RaftMetrics<TypeConfig>) {
    let leads = metrics.state == ServerState::Leader && metrics.current_leader == Some(metrics.id);
    let term = leads.then_some(metrics.current_term);
    core.note_sync();
    core.peers.pacer.note_role(metrics.id, term, metrics.membership_config.membership().get_joint_config());
    core.clocks.lead(term, core.confirmed_max());
}

fn trace(core: &Core, metrics: &RaftMetrics<TypeConfig>, has_new_members: bool) {
    if has_new_members {
        core.trace.did(|| Event::Voters(metrics.membership_config.membership().get_joint_config().clone()));
    }
    if metrics.state == ServerState::Leader {
        core.trace.did(|| Event::Committed(Entry::of(metrics.local_committed)));
    }
}

/// Writes `metrics` into `status`, and returns whether the members changed. `membership` is what `status` shows already.
/// Indexes alone wake nobody: they change with every batch, and each watch stream would be woken for them.
fn update(
    metrics: &RaftMetrics<TypeConfig>,
    status: &watch::Sender<RaftStatus>,
    membership: &mut Option<Arc<StoredMembership>>,
) -> bool {
    let new_membership = !membership.as_ref().is_some_and(|shown| Arc::ptr_eq(shown, &metrics.membership_config));
    status.send_if_modified(|status| {
        let before = summary(status);
        status.id = metrics.id;
        status.leader = metrics.current_leader;
        status.term = metrics.current_term;
        status.last_index = metrics.last_log_index.unwrap_or(0);
        status.committed = metrics.local_committed.map_or(0, |log_id| log_id.index());
        status.applied = metrics.last_applied.map_or(0, |log_id| log_id.index());
        let failed = metrics.running_state.as_ref().err().map(ToString::to_string).or_else(|| status.failed.clone());
        let changed_failure = failed != status.failed;
        if changed_failure {
            if let Some(error) = &failed {
                tracing::error!(error, "this member had to stop");
            }
            status.failed = failed;
        }
        // A member that stopped must not be taken for a leader, and knows none.
        status.leader = status.leader.filter(|_| status.failed.is_none());
        if new_membership {
            show_members(status, &metrics.membership_config);
        }
        new_membership || changed_failure || summary(status) != before
    });
    *membership = Some(Arc::clone(&metrics.membership_config));
    new_membership
}

fn summary(status: &RaftStatus) -> (Option<u64>, u64) {
    (status.leader, status.term)
}

fn show_members(status: &mut RaftStatus, membership: &StoredMembership) {
    status.members = membership.nodes().map(|(id, member)| (*id, member.clone())).collect::<BTreeMap<_, _>>();
    status.voters = membership.voter_ids().collect();
    status.membership_index = membership.log_id().as_ref().map_or(0, |log_id| log_id.index());
    status.feature_level = rules::feature_level(&status.members, &status.voters);
    status.is_learner = status.members.contains_key(&status.id) && !status.voters.contains(&status.id);
}
