use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Volume};
use keelstone_runtime::claims;

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// The volumes that only one pod may use: claims with the mode ReadWriteOncePod in the whole cluster, and disks of old
/// types on a node.
pub struct VolumeRestrictions;

struct VolumeRestrictionsState {
    pod: Arc<PodInfo>,
    /// The claims that only one pod may use, and how many use them.
    alone: BTreeSet<String>,
    rivals: i64,
}

impl Plugin for VolumeRestrictions {
    fn name(&self) -> &'static str {
        "VolumeRestrictions"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let is_alone =
            |name: &String| snapshot.storage.claim(pod.namespace(), name).is_some_and(|claim| is_used_alone(claim));
        let alone: BTreeSet<String> = claims::of_pod(&pod.pod).into_iter().filter(is_alone).collect();
        if alone.is_empty() && !pod.spec().volumes.iter().flatten().any(is_disk) {
            return Ok(None);
        }
        let mut state = VolumeRestrictionsState { pod: pod.clone(), alone, rivals: 0 };
        if !state.alone.is_empty() {
            let pods = snapshot.nodes().flat_map(|node| node.pods.values());
            let rivals = pods.filter(|other| state.is_rival(other)).count();
            state.rivals = i64::try_from(rivals).unwrap_or(i64::MAX);
        }
        Ok(Some(Box::new(state)))
    }
}

impl VolumeRestrictionsState {
    fn is_rival(&self, other: &PodInfo) -> bool {
        !self.alone.is_empty()
            && other.namespace() == self.pod.namespace()
            && claims::of_pod(&other.pod).iter().any(|name| self.alone.contains(name))
    }
}

impl Judge for VolumeRestrictionsState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let disks = self.pod.spec().volumes.iter().flatten().filter(|volume| is_disk(volume));
        let mut taken = disks.flat_map(|disk| {
            let others = node.pods.values().flat_map(|other| other.spec().volumes.iter().flatten());
            others.map(move |other| conflict(disk, other))
        });
        if taken.any(|conflicts| conflicts) {
            Refusal::by_pods("node(s) had no available disk")
        } else if self.rivals > 0 {
            Refusal::by_pods(
                "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod",
            )
        } else {
            None
        }
    }

    fn count(&mut self, other: &PodInfo, _: &NodeInfo, by: i64) {
        if self.is_rival(other) {
            self.rivals += by;
        }
    }
}

fn is_used_alone(claim: &PersistentVolumeClaim) -> bool {
    let modes = claim.spec.as_ref().and_then(|spec| spec.access_modes.as_deref());
    modes.unwrap_or_default().iter().any(|mode| mode == "ReadWriteOncePod")
}

fn is_disk(volume: &Volume) -> bool {
    volume.gce_persistent_disk.is_some()
        || volume.aws_elastic_block_store.is_some()
        || volume.iscsi.is_some()
        || volume.rbd.is_some()
}

/// Whether both are the same disk, and one of them may write to it.
fn conflict(one: &Volume, other: &Volume) -> bool {
    let read = |one: Option<bool>, other: Option<bool>| one == Some(true) && other == Some(true);
    if let (Some(one), Some(other)) = (&one.gce_persistent_disk, &other.gce_persistent_disk) {
        return one.pd_name == other.pd_name && !read(one.read_only, other.read_only);
    }
    if let (Some(one), Some(other)) = (&one.aws_elastic_block_store, &other.aws_elastic_block_store) {
        return one.volume_id == other.volume_id;
    }
    if let (Some(one), Some(other)) = (&one.iscsi, &other.iscsi) {
        return one.iqn == other.iqn && !read(one.read_only, other.read_only);
    }
    if let (Some(one), Some(other)) = (&one.rbd, &other.rbd) {
        let pool = |pool: &Option<String>| pool.clone().unwrap_or_else(|| "rbd".into());
        return one.monitors.iter().any(|monitor| other.monitors.contains(monitor))
            && pool(&one.pool) == pool(&other.pool)
            && one.image == other.image
            && !read(one.read_only, other.read_only);
    }
    false
}
