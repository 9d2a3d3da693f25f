use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use keelstone_client::Object;
use keelstone_machinery::quantity::Quantity;
use keelstone_runtime::claims::{capacity, check_owner, class_of, is_bound, of_pod, volume_of, waits_for_pod, wanted};

use crate::{
    constants::{SCORE_MAX, VOLUME_BINDING_WEIGHT},
    framework::{Judge, Plugin, Refusal, mul_div},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
    storage::{Choice, Storage, Waiting, reaches},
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
    let claims = of_pod(&pod.pod).into_iter().map(|name| usable_claim(pod, &name, storage));
    let (claims, mut bound, mut waiting) = (claims.collect::<Result<Vec<_>, _>>()?, Vec::new(), Vec::new());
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

/// # Errors
/// Why the pod cannot use its claim of this name on any node.
fn usable_claim<'s>(pod: &PodInfo, name: &str, storage: &'s Storage) -> Result<&'s Arc<PersistentVolumeClaim>, String> {
    let mut named = pod.spec().volumes.iter().flatten().filter_map(|volume| volume.persistent_volume_claim.as_ref());
    let is_ephemeral = !named.any(|source| source.claim_name == name);
    let claim = storage.claim(pod.namespace(), name).ok_or_else(|| match is_ephemeral {
        true => format!("waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}"),
        false => format!("persistentvolumeclaim {name:?} not found"),
    })?;
    if claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost") {
        Err(format!("persistentvolumeclaim {name:?} bound to non-existent persistentvolume {:?}", volume_of(claim)))
    } else if claim.is_terminating() {
        Err(format!("persistentvolumeclaim {name:?} is being deleted"))
    } else if is_ephemeral {
        check_owner(claim, &pod.pod).map(|()| claim)
    } else {
        Ok(claim)
    }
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

    /// The more space is left beyond what the claims ask for, the better, in each class. The capacity for new volumes
    /// counts only if the pod gets no existing volume.
    fn score(&self, node: &NodeInfo) -> i64 {
        let (mut classes, choices) =
            (BTreeMap::<&str, (i64, i64)>::new(), self.waiting.choose(node).unwrap_or_default());
        let keeps_some = choices.iter().any(|choice| matches!(choice, Choice::Keep(..)));
        let size = |quantity: Option<Quantity>| quantity.map_or(0, |quantity| quantity.units());
        for choice in &choices {
            let (Choice::Keep(claim, _) | Choice::Make(claim, _)) = choice;
            let (asked, all) = classes.get(class_of(claim)).copied().unwrap_or_default();
            let all = match choice {
                Choice::Keep(_, volume) => all.saturating_add(size(capacity(volume))),
                Choice::Make(_, Some(free)) if !keeps_some => *free,
                Choice::Make(..) => continue,
            };
            classes.insert(class_of(claim), (asked.saturating_add(size(wanted(claim))), all));
        }
        let scores = classes.values().map(|(asked, all)| {
            if *all == 0 || asked > all { 0 } else { SCORE_MAX - mul_div(*asked, SCORE_MAX, *all) }
        });
        let (sum, count) = (scores.sum::<i64>(), classes.len());
        if count == 0 { 0 } else { (sum as f64 / count as f64).round() as i64 }
    }
}
