use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use keelstone_client::Object;
use keelstone_runtime::claims::{capacity, class_of_volume, is_bound, of_pod, volume_of, waits_for_pod, wanted};

use crate::{
    constants::{SCORE_MAX, VOLUME_BINDING_WEIGHT},
    framework::{mul_div, Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
    storage::{reaches, Choice, Waiting},
};

/// The pod's PersistentVolumeClaims have volumes that the node can use, or can be bound or provisioned for it.
pub struct VolumeBinding;

struct VolumeBindingState {
    bound: Vec<Arc<PersistentVolume>>,
    waiting: Waiting,
}

impl Plugin for VolumeBinding {
    fn name(&self) -> &'static str {
        "VolumeBinding"
    }

    fn weight(&self) -> i64 {
        VOLUME_BINDING_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let state = prepare_state(pod, snapshot)?;
        let has_claims = !(state.bound.is_empty() && state.waiting.is_empty());
        Ok(has_claims.then(|| Box::new(state) as Box<dyn Judge>))
    }
}

fn prepare_state(pod: &PodInfo, snapshot: &Snapshot) -> Result<VolumeBindingState, String> {
    let storage = &snapshot.storage;
    let (mut claims, mut bound, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
    for name in of_pod(&pod.pod) {
        let claim = storage.claim(pod.namespace(), &name);
        claims.push(claim.ok_or_else(|| format!("persistentvolumeclaim \"{name}\" not found"))?);
    }
    if let Some(claim) = claims.iter().find(|claim| claim.is_terminating()) {
        return Err(format!("persistentvolumeclaim \"{}\" is being deleted", claim.name()));
    }
    let waits = |claim: &PersistentVolumeClaim| {
        volume_of(claim).is_empty() && storage.class_of(claim).is_some_and(|class| waits_for_pod(class))
    };
    if !claims.iter().all(|claim| is_bound(claim) || waits(claim)) {
        return Err("pod has unbound immediate PersistentVolumeClaims".to_owned());
    }
    for claim in claims {
        if is_bound(claim) {
            let volume = storage.volumes.get(volume_of(claim));
            bound.push(volume.ok_or_else(|| format!("persistentvolume \"{}\" not found", volume_of(claim)))?.clone());
        } else {
            waiting.push(claim.clone());
        }
    }
    Ok(VolumeBindingState { bound, waiting: Waiting::new(snapshot, waiting) })
}

/// The volume choices to carry out for the pod's claims before it can start on this node.
pub fn choices(pod: &PodInfo, snapshot: &Snapshot, node: &str) -> Vec<Choice> {
    let state = prepare_state(pod, snapshot).ok();
    let chosen = state.and_then(|state| state.waiting.choose(snapshot.node(node)?).ok());
    chosen.unwrap_or_default()
}

impl Judge for VolumeBindingState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let mut reasons = Vec::new();
        if !self.bound.iter().all(|volume| reaches(volume, node)) {
            reasons.push("node(s) didn't match PersistentVolume's node affinity".into());
        }
        if let Err(reason) = self.waiting.choose(node) {
            reasons.push(reason.into());
        }
        (!reasons.is_empty()).then_some(Refusal { reasons, by_pods: false })
    }

    /// The more the volumes have beyond what the claims ask for, the better, in each class.
    fn score(&self, node: &NodeInfo) -> i64 {
        let (mut classes, choices) = (BTreeMap::new(), self.waiting.choose(node).unwrap_or_default());
        for choice in &choices {
            let Choice::Keep(claim, volume) = choice else { continue };
            let size = |quantity: Option<keelstone_machinery::quantity::Quantity>| quantity.map_or(0, |q| q.units());
            let (asked, all): &mut (i64, i64) = classes.entry(class_of_volume(volume)).or_default();
            *asked = asked.saturating_add(size(wanted(claim)));
            *all = all.saturating_add(size(capacity(volume)));
        }
        let scores = classes.values().map(|(asked, all)| {
            if *all == 0 || asked > all {
                0
            } else {
                SCORE_MAX - mul_div(*asked, SCORE_MAX, *all)
            }
        });
        let (sum, count) = (scores.sum::<i64>(), classes.len());
        if count == 0 {
            0
        } else {
            (sum as f64 / count as f64).round() as i64
        }
    }
}
