//! The condition `Unused` of bound claims. Its time says since when no pod has needed the volume.

use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod},
    jiff::Timestamp,
};
use keelstone_client::{Client, Index, Object, Patch, PatchOptions, Store, object_key};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers,
    claims::{is_bound, of_pod},
};
use serde_json::{Value, json};

use crate::{
    common::{clock, pods},
    constants::CONTROLLER_WORKERS,
};

const UNUSED: &str = "Unused";
/// Index of pods by the keys of their claims.
const BY_CLAIM: &str = "volume-claim";

/// Keeps the condition `Unused`.
pub struct UnusedClaims {
    client: Client,
    claims: Store<PersistentVolumeClaim>,
    pods: Store<Pod>,
}

impl UnusedClaims {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("pvc-protection-controller");
        let this = Arc::new(Self { claims: informers.store(), pods: informers.store(), client });
        this.pods.add_index(Index::new(BY_CLAIM, claim_keys));
        let controller = Controller::new(this.client.env(), this.clone()).workers(CONTROLLER_WORKERS);
        controller.watch(&this.claims).watch_mapped(&this.pods, claim_keys)
    }
}

fn claim_keys(pod: &Pod) -> Vec<String> {
    of_pod(pod).iter().map(|claim| object_key(pod.namespace(), claim)).collect()
}

/// Whether a pod among whose claims this one's name is needs it, now or once it has a node.
fn needs(pod: &Pod, claim: &PersistentVolumeClaim) -> bool {
    let lists = pod
        .status
        .iter()
        .flat_map(|s| [&s.init_container_statuses, &s.container_statuses, &s.ephemeral_container_statuses]);
    let runs =
        lists.flatten().flatten().any(|status| status.state.as_ref().is_some_and(|state| state.running.is_some()));
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let names_it = volumes
        .filter_map(|volume| volume.persistent_volume_claim.as_ref())
        .any(|source| source.claim_name == claim.name());
    // An ephemeral volume takes only the claim that was made for its pod.
    (names_it || claim.controller_uid() == Some(pod.uid()))
        && !pods::is_finished(pod)
        && (runs || !pod.is_terminating())
}

/// The conditions that a claim is to have; `None` if it has them.
fn plan(claim: &PersistentVolumeClaim, pods: &[Arc<Pod>], now: Timestamp) -> Option<Vec<Value>> {
    let (status, reason, message) = match pods.iter().any(|pod| needs(pod, claim)) {
        true => ("False", "PodUsingPVC", "A pod is currently referencing this PVC"),
        false => ("True", "NoPodsUsingPVC", "No pods are currently referencing this PVC"),
    };
    let old = || claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if claim.is_terminating() || !is_bound(claim) || old().any(|old| old.type_ == UNUSED && old.status == status) {
        return None;
    }
    let new = json!({"type": UNUSED, "status": status, "reason": reason, "message": message, "lastTransitionTime": now.to_string()});
    Some(old().filter(|old| old.type_ != UNUSED).map(|old| json!(old)).chain([new]).collect())
}

#[async_trait]
impl Reconciler for UnusedClaims {
    fn name(&self) -> &'static str {
        "pvc-protection-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(claim) = self.claims.get(key) else { return Ok(Action::Done) };
        let now = clock::now(self.client.env());
        let Some(conditions) = plan(&claim, &self.pods.by_index(BY_CLAIM, key), now) else { return Ok(Action::Done) };
        let change =
            json!({"metadata": {"resourceVersion": claim.resource_version()}, "status": {"conditions": conditions}});
        let api = self.client.namespaced::<PersistentVolumeClaim>(claim.namespace());
        match api.patch_status(claim.name(), &Patch::Merge(change), &PatchOptions::default()).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_needs_a_claim_until_it_has_ended() {
        let claim = serde_json::from_value(json!({"metadata": {"name": "p-v"}})).unwrap();
        let named = json!({"name": "v", "persistentVolumeClaim": {"claimName": "p-v"}});
        for (volume, phase, state, is_deleted, wanted) in [
            (&named, "Pending", "waiting", false, true),
            (&named, "Running", "running", true, true),
            (&named, "Pending", "waiting", true, false),
            (&named, "Failed", "terminated", false, false),
            (&json!({"name": "v", "ephemeral": {}}), "Pending", "waiting", false, false),
        ] {
            let pod = json!({
                "metadata": {"name": "p", "uid": "u", "deletionTimestamp": is_deleted.then_some("2026-01-01T00:00:00Z")},
                "spec": {"containers": [], "volumes": [volume]},
                "status": {"phase": phase, "containerStatuses": [{"name": "c", "state": {state: {}}}]},
            });
            assert_eq!(needs(&serde_json::from_value(pod.clone()).unwrap(), &claim), wanted, "{pod}");
        }
    }
}
