use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use keelstone_client::{Object, object_key};
use keelstone_runtime::claims::{of_pod, volume_of};

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// A node takes no more volumes of a CSI driver than the driver's attach limit.
pub struct NodeVolumeLimits;

/// A volume by its driver and handle. One that is not provisioned yet goes by its claim.
type Volume = (String, String);

struct VolumeLimitsState {
    /// The volumes that the pod needs.
    wanted: BTreeSet<Volume>,
    /// The volumes of all claims, as far as they are of drivers with limits.
    claims: BTreeMap<String, Volume>,
    /// By node and driver.
    limits: BTreeMap<String, BTreeMap<String, usize>>,
    /// The attached volumes by node, including volumes that no pod has any more.
    attached: BTreeMap<String, BTreeSet<Volume>>,
    /// The drivers with `preventPodSchedulingIfMissing`, and the nodes on which they are installed.
    picky: BTreeMap<String, BTreeSet<String>>,
}

impl Plugin for NodeVolumeLimits {
    fn name(&self) -> &'static str {
        "NodeVolumeLimits"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let own = of_pod(&pod.pod).into_iter();
        let own = own.filter_map(|name| volume(snapshot.storage.claim(pod.namespace(), &name)?, snapshot));
        let wanted: BTreeSet<Volume> = own.collect();
        if wanted.is_empty() {
            return Ok(None);
        }
        let drivers: BTreeSet<&String> = wanted.iter().map(|(driver, _)| driver).collect();
        let (mut limits, mut nodes_by_driver) = (BTreeMap::new(), BTreeMap::<String, BTreeSet<String>>::new());
        for node in snapshot.drivers.nodes.values() {
            for driver in node.spec.drivers.iter().filter(|driver| drivers.contains(&driver.name)) {
                nodes_by_driver.entry(driver.name.clone()).or_default().insert(node.name().to_owned());
                let count =
                    driver.allocatable.as_ref().and_then(|allocatable| usize::try_from(allocatable.count?).ok());
                if let Some(count) = count {
                    let of_node: &mut BTreeMap<String, usize> = limits.entry(node.name().to_owned()).or_default();
                    of_node.insert(driver.name.clone(), count);
                }
            }
        }
        let is_picky = |driver: &&&String| {
            let about = snapshot.drivers.about.get(driver);
            about.is_some_and(|about| about.spec.prevent_pod_scheduling_if_missing == Some(true))
        };
        let picky = drivers.iter().filter(is_picky);
        let picky: BTreeMap<_, _> = picky
            .map(|driver| ((*driver).clone(), nodes_by_driver.get(*driver).cloned().unwrap_or_default()))
            .collect();
        if limits.is_empty() && picky.is_empty() {
            return Ok(None);
        }
        let is_limited = |(driver, _): &Volume| drivers.contains(driver);
        let claims = snapshot.storage.claims.values();
        let claims = claims.filter_map(|claim| Some((claim.key(), volume(claim, snapshot).filter(is_limited)?)));
        let claims = claims.collect();
        let mut attached = BTreeMap::<String, BTreeSet<Volume>>::new();
        for found in snapshot.drivers.attachments.values() {
            let volume = found.spec.source.persistent_volume_name.as_ref().and_then(|name| handle(name, snapshot));
            attached.entry(found.spec.node_name.clone()).or_default().extend(volume.filter(is_limited));
        }
        Ok(Some(Box::new(VolumeLimitsState { wanted, claims, limits, attached, picky })))
    }
}

fn handle(volume: &str, snapshot: &Snapshot) -> Option<Volume> {
    let source = snapshot.storage.volumes.get(volume)?.spec.as_ref()?.csi.as_ref()?;
    Some((source.driver.clone(), source.volume_handle.clone()))
}

/// The claim's volume, if it is a CSI driver's.
fn volume(claim: &PersistentVolumeClaim, snapshot: &Snapshot) -> Option<Volume> {
    match snapshot.storage.volumes.get(volume_of(claim)) {
        Some(volume) => handle(volume.name(), snapshot),
        None => Some((snapshot.storage.class_of(claim)?.provisioner.clone(), claim.key())),
    }
}

impl Judge for VolumeLimitsState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        if let Some((driver, _)) = self.picky.iter().find(|(_, nodes)| !nodes.contains(&*node.name)) {
            return Refusal::by_pods(format!("{driver} CSI driver is not installed on the node"));
        }
        let limits = self.limits.get(&*node.name)?;
        let of_pods = node.pods.values().flat_map(|pod| {
            let keys = of_pod(&pod.pod).into_iter().map(|claim| object_key(pod.namespace(), &claim));
            keys.filter_map(|key| self.claims.get(&key)).collect::<Vec<_>>()
        });
        let present: BTreeSet<&Volume> = of_pods.chain(self.attached.get(&*node.name).into_iter().flatten()).collect();
        let is_over = |(driver, limit): (&String, &usize)| {
            let added = self.wanted.iter().filter(|volume| volume.0 == *driver && !present.contains(volume)).count();
            added > 0 && added + present.iter().filter(|(of, _)| of == driver).count() > *limit
        };
        match limits.iter().any(is_over) {
            true => Refusal::by_pods("node(s) exceed max volume count"),
            false => None,
        }
    }
}
