//! A start on a log that may lack what this member has acknowledged, such as a copy of its folder: the member votes only
//! after it has caught up.

use std::{
    collections::BTreeMap,
    sync::{PoisonError, atomic::Ordering},
};

use crate::{
    MemberInfo, RaftError,
    constants::FORMATION_INTERVAL,
    core::Core,
    members::{
        catch_up::{self, Position, Report},
        describe::Description,
        succession::check_successors,
    },
    model::{self, trace::Event},
    transport::convert,
    types::{StoredMembership, Vote, log_id},
};

/// No member has this id: a vote for it closes a term to all candidates, and leaves it open to its leader.
const NOBODY: u64 = 0;

/// A folder that lists no other member has nobody to compare its log with. Like a lone founder, its member is refused if a
/// cluster answers at the witnesses or calls.
pub(super) async fn check_lone_copy(core: &Core) -> Result<(), RaftError> {
    if !core.logged_membership().nodes().map(|(id, _)| *id).eq([core.config.id]) {
        return Ok(());
    }
    tokio::time::sleep(core.config.founding_delay).await;
    let witnesses = core.describe_hosts(&core.config.witnesses, false).await;
    let running = witnesses.iter().filter(|found| !found.is_new && found.instance != core.instance);
    let ended = core.owner().predecessors;
    match running.map(|found| found.cluster_id).chain(core.foreign_caller()).find(|id| !ended.contains(id)) {
        None => Ok(()),
        Some(cluster_id) => Err(RaftError::Fatal(format!(
            "{} is a copy of the data directory of a single-member cluster, and would run in addition to cluster \
             {cluster_id:x}: put this member's own directory back, or empty the directory and replace the member",
            core.config.data_dir.display()
        ))),
    }
}

/// Returns once this member has all that it can have acknowledged. From when that is known it takes entries, and votes for
/// candidates that have as much.
pub(super) async fn catch_up(core: &Core) -> Result<(), RaftError> {
    let mut membership = core.logged_membership();
    let mut said = false;
    loop {
        if let Some(target) = ask_twice(core, &mut membership).await? {
            *core.vote_floor.lock().unwrap_or_else(PoisonError::into_inner) = target.last_log_id;
            close_term(core, target.term).await?;
            core.trace.did(|| Event::Resumes(model::Entry::of(target.last_log_id)));
            core.take_part()?;
        } else if !std::mem::replace(&mut said, true) {
            tracing::warn!(
                "this member may lack acknowledged writes and waits for more members to answer; if they are \
                 permanently lost, see `keelstone store recover`"
            );
        }
        // Under load the target moves, so the log gets a moment to reach this one.
        tokio::time::sleep(FORMATION_INTERVAL).await;
        if core.status.borrow().failed.is_some() {
            return Err(RaftError::Stopped);
        }
        let floor = *core.vote_floor.lock().unwrap_or_else(PoisonError::into_inner);
        if core.takes_part.load(Ordering::Acquire) && core.last_log_id()? >= floor {
            core.wal.sync().await?;
            tracing::info!("this member has caught up with the others");
            if let Err(error) = core.update_owner(|owner| owner.catching_up = false).await {
                tracing::warn!(%error, "the file `member` could not be written: the next start catches up again");
            }
            return Ok(());
        }
    }
}

/// One round of answers can miss an entry that this member has acknowledged: a follower answers before it has the entry,
/// and the leader, which has committed it meanwhile without its own disk, answers after a crash. The follower has it in
/// any later round.
async fn ask_twice(core: &Core, membership: &mut StoredMembership) -> Result<Option<Position>, RaftError> {
    let Some(first) = ask_for_target(core, membership).await? else { return Ok(None) };
    Ok(ask_for_target(core, membership).await?.map(|second| Position {
        term: first.term.max(second.term),
        last_log_id: first.last_log_id.max(second.last_log_id),
    }))
}

/// Asks the members of `membership`, which becomes the newest that any of them knows.
async fn ask_for_target(core: &Core, membership: &mut StoredMembership) -> Result<Option<Position>, RaftError> {
    let own = core.config.id;
    loop {
        let mut members: BTreeMap<_, _> = membership.nodes().map(|(id, info)| (*id, info.clone())).collect();
        let mut configs = membership.membership().get_joint_config().clone();
        if members.is_empty() {
            let at = |address: &String| MemberInfo { peer_address: address.clone(), ..MemberInfo::default() };
            members = core.owner().others().into_iter().flatten().map(|(id, address)| (*id, at(address))).collect();
            configs = vec![members.keys().copied().chain([own]).collect()];
        }
        let mut answers = core.describe_members(&members).await;
        check_successors(core, &answers).await?;
        answers.retain(|_, found| found.cluster_id == core.config.cluster_id && found.instance != core.instance);
        if let Some(original) = answers.values().find(|found| found.member_id == own) {
            return Err(RaftError::Fatal(format!(
                "{} is a copy of the data directory of the member that runs at {}: a new member needs an empty \
                 directory",
                core.config.data_dir.display(),
                original.address
            )));
        }
        let newest = answers.values().map(|found| &found.logged).max_by_key(|logged| *logged.log_id());
        if let Some(newer) = newest.filter(|newest| newest.log_id() > membership.log_id()) {
            *membership = newer.clone();
            continue;
        }
        // An older release tells only an index; at least that much of a log is needed.
        let own_term = core.last_log_id()?.map_or(0, |last| last.committed_leader_id().term);
        let last = |found: &Description| match found.instance {
            0 => found.last_log_id.map(|last| log_id(own_term, last.index())),
            _ => found.last_log_id,
        };
        let report = |found: &Description| Report {
            position: Position { term: found.term, last_log_id: last(found) },
            is_reliable: found.is_reliable(),
        };
        let reports = answers.values().map(|found| (found.member_id, report(found))).collect();
        let target = catch_up::target(own, &configs, &reports);
        if target.is_some() {
            let reports = || answers.values().map(|found| (found.member_id, found.traced())).collect();
            core.trace.did(|| Event::Asked { voters: configs, reports: reports() });
        }
        return Ok(target);
    }
}

/// This member may have voted in every term up to `term`, and must neither vote again nor follow a leader of an earlier one.
async fn close_term(core: &Core, term: u64) -> Result<(), RaftError> {
    if core.takes_part.load(Ordering::Acquire) || core.saved_term()? >= term {
        return Ok(());
    }
    vote_for_nobody(core, term).await
}

/// Gives up this member's term if it knows another leader of it than the one that sends `vote`. That happens when the disks of a
/// majority are rolled back: they use the term again, and this member would take none of their entries, not even the alarm that
/// starts its repair. The higher term in its answer causes an election.
pub(crate) async fn leave_reused_term(core: &Core, vote: &Vote) {
    let (Some(own), other) = (core.own_vote(), convert::vote_out(vote)) else { return };
    if own.committed && own.term == other.term && own.node != other.node {
        tracing::warn!(term = own.term, "this term has had two leaders: the disks of a majority were rolled back");
        if let Err(error) = vote_for_nobody(core, own.term + 1).await {
            tracing::debug!(%error, "failed to advance to the next term; will retry");
        }
    }
}

async fn vote_for_nobody(core: &Core, term: u64) -> Result<(), RaftError> {
    match core.record_vote(term, NOBODY).await? {
        answer if answer.vote_granted => Ok(()),
        answer => Err(RaftError::Fatal(format!("term {term} could not be recorded after the vote {}", answer.vote))),
    }
}
