//! The first start after a restore or a recovery: the old cluster must have ended.

use super::poll;
use crate::{RaftError, core::Core, members::describe::Description};

/// Refuses the first start after a restore or a recovery while the old cluster has a leader.
pub(super) async fn check_old_cluster(core: &Core) -> Result<(), RaftError> {
    let owner = core.owner();
    let Some(old_members) = owner.old_members() else { return Ok(()) };
    let addresses: Vec<String> = old_members.chain(&core.config.witnesses).chain(&owner.old_peers).cloned().collect();
    let old = match owner.refused {
        true => Some("an earlier start found the old cluster running".to_owned()),
        false => find_old_cluster(core, &addresses).await,
    };
    if let Some(old) = old {
        // A service manager repeats the start, and a member that is alone would end the old cluster at its next election.
        let is_alone = core.logged_membership().voter_ids().count() == 1;
        core.update_owner(|owner| owner.refused = is_alone).await?;
        let again = if is_alone { ", and recover or restore this member again" } else { "" };
        return Err(RaftError::Fatal(format!(
            "this member was restored or recovered, but {old}: stop its members{again}; to keep that cluster, empty \
             this member's data directory and replace the member"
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
        return core.foreign_caller().map(|id| format!("a member of cluster {id:x} is still contacting it"));
    }
    let found = core.describe_hosts(addresses, false).await.into_iter();
    let foreign = found.filter(|found| found.cluster_id != core.config.cluster_id);
    let foreign: Vec<String> = foreign.map(|found| found.address).collect();
    let old = core.describe_hosts(&foreign, true).await.into_iter().next()?;
    Some(format!("cluster {:x} still accepts writes at {}", old.cluster_id, old.address))
}

/// Whether the restored cluster has begun without this folder. Then this member may have taken part with another folder,
/// restored from the same backup. Waits until that is so, or until a majority is as new as this member.
async fn is_restored_late(core: &Core) -> Result<bool, RaftError> {
    let (voters, own) = (core.logged_membership().voter_ids().count(), core.last_log_id()?);
    let waits_for = "a majority that was restored from the same backup, with the same --initial-cluster and token; an interrupted \
         recovery must be repeated";
    poll(waits_for, || async move {
        let (others, witnesses) =
            tokio::join!(core.describe_others(), core.describe_hosts(&core.config.witnesses, false));
        let is_ours = |found: &&Description| found.cluster_id == core.config.cluster_id;
        let is_late = others.values().chain(&witnesses).filter(is_ours).any(|found| found.last_log_id > own);
        let has_majority = others.values().filter(is_ours).count() + 1 > voters / 2;
        Ok((is_late || has_majority).then_some(is_late))
    })
    .await
}
