//! One cluster after restores and recoveries: a member stops for good once it meets a cluster that has replaced its own.
//!
//! Members ask at the addresses of their membership, which finds a successor at one of them. A successor at another address
//! calls the old addresses itself.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_env::bug::LifecycleBug;

use crate::{
    RaftError,
    constants::{OLD_PEER_EAGER_TIME, OLD_PEER_INTERVAL, OLD_PEER_LATE_INTERVAL, PRESENCE_INTERVAL},
    core::Core,
    members::{
        data_dir::DataOwner,
        describe::{Description, ask},
    },
    model::{self, trace::Event},
    peer::{self, Lineage},
};

/// Whether the cluster `new` has replaced `old`. Never true both ways. Two restores of one backup do not always know of each
/// other; only then does the order of their epochs decide, which depends on clocks.
pub(crate) fn replaces(new: &Lineage, old: &Lineage) -> bool {
    let is_later = old.epoch > 0 && new.epoch > old.epoch;
    match (new.predecessors.contains(&old.cluster_id), old.predecessors.contains(&new.cluster_id)) {
        _ if new.cluster_id == old.cluster_id || LifecycleBug::SurvivingCluster.is_planted() => false,
        (true, false) => true,
        (false, true) => false,
        (true, true) => is_later,
        (false, false) => is_later && new.predecessors.iter().any(|id| old.predecessors.contains(id)),
    }
}

/// Stops this member for good if `other` has replaced its cluster.
///
/// # Errors
/// `Stopped` if it has.
pub(crate) async fn meet(core: &Core, other: &Lineage) -> Result<(), RaftError> {
    let own = core.owner().lineage();
    let stops = replaces(other, &own);
    if other.cluster_id != own.cluster_id {
        core.trace.did(|| Event::Met { own: model::Lineage::of(&own), other: model::Lineage::of(other), stops });
    }
    if !stops {
        return Ok(());
    }
    if let Err(error) = core.update_owner(|owner| owner.replaced_by = other.cluster_id).await {
        tracing::error!(%error, "failed to record on disk that this member's cluster was replaced");
    }
    core.fail(&core.owner().replacement());
    Err(RaftError::Stopped)
}

/// [`meet`] for each of the `others`.
pub(crate) async fn check_successors(core: &Core, others: &BTreeMap<u64, Description>) -> Result<(), RaftError> {
    for found in others.values() {
        meet(core, &found.lineage()).await?;
    }
    Ok(())
}

/// A member that has joined a restored cluster takes over what the others know, so that it outlives the restored member.
pub(crate) async fn inherit(core: &Core, others: &BTreeMap<u64, Description>) {
    let own = core.owner();
    let knows_more = |found: &&Description| found.epoch > 0 || found.predecessors.len() > own.predecessors.len();
    let mut fellows = others.values().filter(|found| own.epoch == 0 && found.cluster_id == own.cluster_id);
    let Some(found) = fellows.find(knows_more) else { return };
    let copy = |owner: &mut DataOwner| {
        *owner = owner.clone().replacing(&found.predecessors, found.epoch, &found.old_peers);
    };
    if let Err(error) = core.update_owner(copy).await {
        tracing::warn!(%error, "the cluster's predecessors could not be recorded");
    }
}

/// The task that calls the old addresses, from the end of the first start on.
pub(crate) async fn run(core: Arc<Core>) {
    // A member that has joined gets them later.
    while core.owner().old_members().is_some() || core.owner().epoch == 0 {
        core.env.next_tick(PRESENCE_INTERVAL).await;
    }
    futures::future::join_all(core.owner().old_peers.iter().map(|address| call(&core, address))).await;
}

/// Calls until the old member at `address` has stopped, or the address belongs to this cluster.
async fn call(core: &Core, address: &str) {
    let (eager_until, mut is_warned) = (core.env.now() + OLD_PEER_EAGER_TIME, false);
    while core.status.borrow().failed.is_none() {
        let own = core.owner().lineage();
        let request = peer::DescribeRequest { caller: Some(own.clone()), ..Default::default() };
        if let Some(found) = ask(&core.peers.unshared(), 0, address, request).await {
            if meet(core, &found.lineage()).await.is_err() {
                return;
            }
            if found.is_replaced || found.cluster_id == own.cluster_id {
                if let Err(error) = core.update_owner(|owner| owner.old_peers.retain(|old| old != address)).await {
                    tracing::warn!(%error, "the file `member` could not be brought up to date");
                }
                return;
            }
            if replaces(&own, &found.lineage()) && !std::mem::replace(&mut is_warned, true) {
                tracing::error!(
                    address,
                    "a member of the replaced cluster is still running, and its release does not stop automatically: \
                     stop it"
                );
            }
        }
        tokio::time::sleep(if core.env.now() < eager_until { OLD_PEER_INTERVAL } else { OLD_PEER_LATE_INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::constants::PREDECESSORS_MAX;

    /// The cluster that a restore of the backup of `source` makes.
    fn restored(cluster_id: u64, source: &Lineage, epoch: i64) -> Lineage {
        let clusters = [&source.predecessors[..], &[source.cluster_id]].concat();
        DataOwner::new(cluster_id, 1).replacing(&clusters, epoch, &[]).lineage()
    }

    #[test]
    fn only_relatives_replace_each_other_and_knowledge_beats_clocks() {
        let [first, stranger] = [1, 2].map(|id| DataOwner::new(id, 1).lineage());
        let second = restored(3, &first, 100);
        assert!(!replaces(&second, &stranger) && !replaces(&restored(4, &stranger, 200), &second));
        let with_a_slow_clock = restored(5, &second, 50);
        assert!(replaces(&with_a_slow_clock, &second) && !replaces(&second, &with_a_slow_clock));
        let rewritten_by_an_older_release = restored(6, &first, 0);
        assert!(!replaces(&second, &rewritten_by_an_older_release));
    }

    proptest! {
        #[test]
        fn after_any_restores_each_cluster_replaces_all_earlier_ones(
            sources in prop::collection::vec(prop::option::of(any::<prop::sample::Index>()), 1..4 * PREDECESSORS_MAX),
        ) {
            let mut clusters = vec![DataOwner::new(1, 1).lineage()];
            for (id, source) in (2_u64..).zip(sources) {
                let source = source.map_or(clusters.len() - 1, |any| any.index(clusters.len()));
                let new = restored(id, &clusters[source], id.cast_signed());
                prop_assert!(clusters.iter().all(|old| replaces(&new, old) && !replaces(old, &new)));
                clusters.push(new);
            }
        }
    }
}
