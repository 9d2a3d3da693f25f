//! The task by which a member that has started asks the others whether it may take part, and stand for election.

use std::{
    collections::BTreeMap,
    sync::{atomic::Ordering, Arc, PoisonError},
};

use keelstone_env::bug::{self, Bug};
use openraft::raft::VoteRequest;

use crate::{
    constants::FORMATION_INTERVAL,
    core::Core,
    members::{
        catch_up::{self, Position, Report},
        describe::Description,
        formation::{cluster_exists, judge, objection, Answer, Verdict},
    },
    types::{log_id, StoredMembership, Vote},
    MemberInfo, RaftError,
};

/// No member has this id: a vote for it closes a term to all candidates, and leaves it open to its leader.
const NOBODY: u64 = 0;

pub(crate) async fn run(core: Arc<Core>) {
    match check(&core).await {
        Ok(()) => core.raft.runtime_config().elect(true),
        Err(RaftError::Stopped) => {}
        Err(error) => core.fail(&error.to_string()),
    }
}

async fn check(core: &Core) -> Result<(), RaftError> {
    let is_founder = core.config.bootstrap && !core.takes_part.load(Ordering::Acquire) && core.is_fresh();
    if is_founder && !core.owner().catching_up {
        if may_found(core).await? {
            return core.initialize().await;
        }
        core.update_owner(|owner| owner.catching_up = true).await?;
    }
    check_old_cluster(core).await?;
    if core.owner().catching_up {
        check_lone_copy(core).await?;
        catch_up(core).await?;
    }
    core.take_part()?;
    // Members that a recovery has left behind may be a quorum among themselves.
    check_successors(core, &core.describe_others().await)
}

/// Refuses to go on if one of the `others` belongs to a cluster that has succeeded this one.
pub(crate) fn check_successors(core: &Core, others: &BTreeMap<u64, Description>) -> Result<(), RaftError> {
    let Some(successor) = others.values().find(|found| found.predecessors.contains(&core.config.cluster_id)) else {
        return Ok(());
    };
    Err(RaftError::Fatal(format!(
        "a recovery or a restore at {} has ended this member's cluster {:x}: move the data folder away and add this \
         member to the new cluster {:x}",
        successor.address, core.config.cluster_id, successor.cluster_id
    )))
}

/// Waits until it is sure that this founder never took part before. False if the others have founded the cluster already.
async fn may_found(core: &Core) -> Result<bool, RaftError> {
    let config = &core.config;
    let is_careful = !bug::planted(Bug::FoundsAgain);
    let witnesses = if is_careful { &config.witnesses[..] } else { &[] };
    if is_careful && config.members.len() == 1 {
        tokio::time::sleep(config.founding_delay).await;
    }
    let mut said = false;
    loop {
        let (founders, witnesses) = tokio::join!(core.describe_others(), core.describe_hosts(witnesses, false));
        let answers: BTreeMap<u64, Answer> = founders.iter().map(|(id, found)| (*id, answer(core, found))).collect();
        let mut members = witnesses.iter().filter(|found| !found.young);
        let caller = core.foreign_caller().filter(|_| is_careful);
        let veto = members.find_map(|found| objection(config.cluster_id, &answer(core, found)));
        if let Some(why) = veto.or(caller.map(cluster_exists)) {
            return Err(RaftError::Fatal(why));
        }
        match judge(config.cluster_id, config.members.len(), &answers) {
            Verdict::TakePart => return Ok(answers.values().all(|answer| answer.young)),
            Verdict::Refuse(why) => return Err(RaftError::Fatal(why)),
            Verdict::Wait => {
                if !std::mem::replace(&mut said, true) {
                    let id = format!("{:x}", config.id);
                    tracing::info!(id, "this member waits for the others to form the cluster");
                }
                tokio::time::sleep(FORMATION_INTERVAL).await;
            }
        }
    }
}

fn answer(core: &Core, found: &Description) -> Answer {
    let level = |of: &StoredMembership| of.membership().get_node(&core.config.id).map(|info| info.level);
    let applied = level(&found.membership);
    Answer {
        cluster_id: found.cluster_id,
        young: found.young,
        lists_us: applied.is_some(),
        // A member whose log has the entry may not have heard yet that it is committed.
        knows_us: applied.max(level(&found.logged)) > Some(0),
    }
}

/// Refuses the first start after a restore or a recovery while the old cluster has a leader.
async fn check_old_cluster(core: &Core) -> Result<(), RaftError> {
    let owner = core.owner();
    let Some(old_members) = owner.old_members() else { return Ok(()) };
    let addresses: Vec<String> = old_members.chain(&core.config.witnesses).cloned().collect();
    let old = match owner.refused {
        true => Some("an earlier start has met the old cluster".to_owned()),
        false => find_old_cluster(core, &addresses).await,
    };
    if let Some(old) = old {
        // A service manager repeats the start, and a member that is alone would end the old cluster at its next election.
        let is_alone = core.logged_membership().voter_ids().count() == 1;
        core.update_owner(|owner| owner.refused = is_alone).await?;
        let again = if is_alone { ", and recover or restore this member again" } else { "" };
        return Err(RaftError::Fatal(format!(
            "this member was restored or recovered, but {old}: stop its members{again}; to keep that cluster, empty this \
             member's data folder and replace the member"
        )));
    }
    let is_late = is_restored_late(core).await?;
    core.update_owner(|owner| {
        owner.forget_old_members();
        owner.catching_up |= is_late;
    })
    .await
}

/// Says where another cluster with a leader answers, if one does. Without `addresses`, listens for its calls.
async fn find_old_cluster(core: &Core, addresses: &[String]) -> Option<String> {
    if addresses.is_empty() {
        tokio::time::sleep(core.config.founding_delay).await;
        return core.foreign_caller().map(|id| format!("a member of cluster {id:x} still calls it"));
    }
    let found = core.describe_hosts(addresses, false).await.into_iter();
    let foreign = found.filter(|found| found.cluster_id != core.config.cluster_id);
    let foreign: Vec<String> = foreign.map(|found| found.address).collect();
    let old = core.describe_hosts(&foreign, true).await.into_iter().next()?;
    Some(format!("cluster {:x} still takes writes at {}", old.cluster_id, old.address))
}

/// Whether the restored cluster has begun without this folder. Then this member may have taken part with another folder,
/// restored from the same backup. Waits until that is so, or until a majority is as new as this member.
async fn is_restored_late(core: &Core) -> Result<bool, RaftError> {
    let (voters, own) = (core.logged_membership().voter_ids().count(), core.last_log_id()?);
    let is_ours = |found: &&Description| found.cluster_id == core.config.cluster_id;
    let mut said = false;
    loop {
        let (others, witnesses) =
            tokio::join!(core.describe_others(), core.describe_hosts(&core.config.witnesses, false));
        if others.values().chain(&witnesses).filter(is_ours).any(|found| found.last_log_id > own) {
            return Ok(true);
        }
        if others.values().filter(is_ours).count() + 1 > voters / 2 {
            return Ok(false);
        }
        if !std::mem::replace(&mut said, true) {
            tracing::info!(
                "this member waits for a majority that was restored from the same backup, with the same --initial-cluster and \
                 token; a recovery that was broken off has to be repeated"
            );
        }
        tokio::time::sleep(FORMATION_INTERVAL).await;
    }
}

/// A folder that lists no other member has nobody to compare its log with. Like a lone founder, its member is refused if a
/// cluster answers at the witnesses or calls.
async fn check_lone_copy(core: &Core) -> Result<(), RaftError> {
    if !core.logged_membership().nodes().map(|(id, _)| *id).eq([core.config.id]) {
        return Ok(());
    }
    tokio::time::sleep(core.config.founding_delay).await;
    let witnesses = core.describe_hosts(&core.config.witnesses, false).await;
    let running = witnesses.iter().filter(|found| !found.young && found.instance != core.instance);
    let ended = core.owner().predecessors;
    match running.map(|found| found.cluster_id).chain(core.foreign_caller()).find(|id| !ended.contains(id)) {
        None => Ok(()),
        Some(cluster_id) => Err(RaftError::Fatal(format!(
            "{} is a copy of the folder of a cluster with one member, and would serve beside cluster {cluster_id:x}: put this \
             member's own folder back, or empty the folder and replace the member",
            core.config.data_dir.display()
        ))),
    }
}

/// Returns once this member has all that it can have acknowledged. From when that is known it takes entries, and votes for
/// candidates that have as much.
async fn catch_up(core: &Core) -> Result<(), RaftError> {
    let mut membership = core.logged_membership();
    let mut said = false;
    loop {
        if let Some(target) = ask_for_target(core, &mut membership).await? {
            *core.vote_floor.lock().unwrap_or_else(PoisonError::into_inner) = target.last_log_id;
            close_term(core, target.term).await?;
            core.take_part()?;
        } else if !std::mem::replace(&mut said, true) {
            tracing::warn!(
                "this member may lack acknowledged writes and waits for more members to answer; if they are lost for good, \
                 see `keelstone store recover`"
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
        check_successors(core, &answers)?;
        answers.retain(|_, found| found.cluster_id == core.config.cluster_id && found.instance != core.instance);
        if let Some(original) = answers.values().find(|found| found.member_id == own) {
            return Err(RaftError::Fatal(format!(
                "{} is a copy of the folder of the member that runs at {}: a new member needs an empty folder",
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
            is_reliable: !found.catching_up && found.last_log_id.is_some(),
        };
        let reports = answers.values().map(|found| (found.member_id, report(found))).collect();
        return Ok(catch_up::target(own, &configs, &reports));
    }
}

/// This member may have voted in every term up to `term`, and must neither vote again nor follow a leader of an earlier one.
async fn close_term(core: &Core, term: u64) -> Result<(), RaftError> {
    if core.takes_part.load(Ordering::Acquire) || core.saved_term()? >= term {
        return Ok(());
    }
    let mut request = VoteRequest::new(Vote::new(term, NOBODY), core.last_log_id()?);
    // The lease of the leader in the old folder does not count.
    request.leadership_transfer = true;
    match core.raft.vote(request).await {
        Ok(answer) if answer.vote_granted => Ok(()),
        Ok(answer) => {
            Err(RaftError::Fatal(format!("term {term} could not be recorded beside the vote {}", answer.vote)))
        }
        Err(_) => Err(RaftError::Stopped),
    }
}
