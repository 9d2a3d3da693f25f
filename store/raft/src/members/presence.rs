//! The task by which a member keeps up with its cluster: it says of itself what the others should know, and notices when
//! it was removed or its cluster has ended.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use keelstone_etcd_api::ApiError;

use crate::{
    RaftError, RaftStatus,
    constants::PRESENCE_INTERVAL,
    core::Core,
    members::{data_dir::DataOwner, describe::Description, rules::MemberChange, succession},
};

/// One in this number of rounds also asks the other members about themselves.
const ROUNDS_A_QUESTION: u64 = 4;

pub(crate) async fn run(core: Arc<Core>) {
    let Some(mut listed_at) = wait_until_listed(&core).await else { return };
    let mut noted = None;
    let mut recorded = false;
    let mut foreign = BTreeSet::new();
    let mut rounds = 0u64;
    loop {
        core.env.next_tick(PRESENCE_INTERVAL).await;
        rounds += 1;
        let status = core.status.borrow().clone();
        if status.failed.is_some() {
            return;
        }
        let lists_this_member = status.members.contains_key(&core.config.id);
        if lists_this_member {
            listed_at = status.membership_index;
        }
        // Removed by an entry of its own log; uncommitted ones can still be undone.
        if !lists_this_member && committed_without_this_member(&core, listed_at) {
            return leave(&core).await;
        }
        // The leader need not tell a removed member of that entry, nor of its commit.
        if rounds.is_multiple_of(ROUNDS_A_QUESTION) {
            let mut others = status.members.clone();
            others.remove(&core.config.id);
            let others = core.describe_members(&others).await;
            if succession::check_successors(&core, &others).await.is_err() {
                return;
            }
            succession::inherit(&core, &others).await;
            // A follower takes the leader that it last heard for the leader, however long ago that was.
            if !status.is_leader() && removed_by_others(&core, &others, listed_at) {
                return leave(&core).await;
            }
            warn_of_foreign_members(&core, &others, &mut foreign);
        }
        if lists_this_member && noted != Some(status.membership_index) {
            note_members(&core, &status).await;
            noted = Some(status.membership_index);
        }
        if lists_this_member && status.leader.is_some() {
            if !recorded && status.applied > 0 {
                record_membership(&core).await;
                recorded = true;
            }
            if let Err(error) = publish(&core).await {
                return core.fail(&error);
            }
        }
    }
}

/// The index of a membership that has this member. Waits for no tick: the member may be removed before the first.
async fn wait_until_listed(core: &Core) -> Option<u64> {
    if let Some(index) = core.owner().listed_at {
        return Some(index);
    }
    let is_listed = |status: &RaftStatus| status.members.contains_key(&core.config.id);
    core.status.subscribe().wait_for(is_listed).await.ok().map(|status| status.membership_index)
}

fn committed_without_this_member(core: &Core, listed_at: u64) -> bool {
    use openraft::async_runtime::WatchReceiver;
    let metrics = core.raft.metrics();
    let committed = metrics.borrow_watched().committed_membership_config.clone();
    committed.log_id().as_ref().is_some_and(|log_id| log_id.index() > listed_at)
        && committed.membership().get_node(&core.config.id).is_none()
}

/// Whether another member has applied a newer membership that is without this one.
fn removed_by_others(core: &Core, others: &BTreeMap<u64, Description>, known_index: u64) -> bool {
    others.values().any(|found| {
        let newer = found.membership.log_id().as_ref().is_some_and(|log_id| log_id.index() > known_index);
        let ours = found.membership.membership().get_node(&core.config.id);
        found.cluster_id == core.config.cluster_id && newer && ours.is_none()
    })
}

/// Warns once of each member whose address leads to another cluster; `warned` has those of the last round.
fn warn_of_foreign_members(core: &Core, others: &BTreeMap<u64, Description>, warned: &mut BTreeSet<u64>) {
    let before = std::mem::take(warned);
    for (id, found) in others.iter().filter(|(_, found)| !found.is_new && found.cluster_id != core.config.cluster_id) {
        warned.insert(*id);
        if !before.contains(id) {
            tracing::warn!(
                address = found.address,
                its_cluster = format!("{:x}", found.cluster_id),
                own_cluster = format!("{:x}", core.config.cluster_id),
                "a member's address leads to another cluster: replace that member, or restore all members from the same \
                 backup with the same --initial-cluster and token"
            );
        }
    }
}

/// Notes the members that this one can ask if it should lose its state, and that it is one of them.
async fn note_members(core: &Core, status: &RaftStatus) {
    let note = |owner: &mut DataOwner| {
        *owner = owner.clone().among(&status.members);
        owner.listed_at = Some(status.membership_index);
    };
    if let Err(error) = core.update_owner(note).await {
        tracing::warn!(%error, "failed to record the member list");
    }
}

/// Writes the record of this host's membership, which lies outside the data folder.
async fn record_membership(core: &Core) {
    let Some(path) = core.config.member_record.clone() else { return };
    let (env, file) = (core.env.clone(), path.display().to_string());
    let mut record = DataOwner::new(core.config.cluster_id, core.config.id);
    let owner = core.owner();
    (record.log_birth_ns, record.predecessors, record.epoch) = (owner.log_birth_ns, owner.predecessors, owner.epoch);
    let write = move || match DataOwner::read_file(&env, &path) {
        Ok(Some(found)) if found == record => Ok(()),
        _ => record.write_file(&env, &path),
    };
    if let Err(error) = core.env.offload(write).await {
        tracing::warn!(
            %error,
            file,
            "the membership could not be recorded: a lost data directory may be mistaken for a first start"
        );
    }
}

/// Notes for ever that this member was removed, and stops it.
async fn leave(core: &Core) {
    if let Err(error) = core.update_owner(|owner| owner.removed = true).await {
        tracing::error!(%error, "the removal of this member could not be recorded on its disk");
    }
    core.status.send_modify(|status| status.removed = true);
    core.fail("this member was removed from the cluster");
}

/// Says what the membership should say of this member, if it does not. An error is for good.
async fn publish(core: &Core) -> Result<(), String> {
    let config = &core.config;
    let right = core.status.borrow().members.get(&config.id).is_some_and(|info| {
        info.level == config.level && info.client_urls == config.client_urls && info.name == config.name
    });
    if right {
        return Ok(());
    }
    let change = MemberChange::Publish {
        id: config.id,
        name: config.name.clone(),
        client_urls: config.client_urls.clone(),
        level: config.level,
    };
    match core.change_members(change).await {
        Err(RaftError::Api(ApiError::NotCapable)) => Err(format!(
            "this member supports feature level {}, the cluster uses {}: it needs a newer release",
            config.level,
            core.status.borrow().feature_level
        )),
        Ok(_) => Ok(()),
        Err(error) => {
            tracing::debug!(%error, "this member's name and addresses are not published yet");
            Ok(())
        }
    }
}
