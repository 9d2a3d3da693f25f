//! Claims that pods use, and volumes that claims use, stay until nobody uses them any more.

use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use keelstone_client::Object;
use serde_json::{Value, json};

use crate::common::pods;

pub const OF_CLAIM: &str = "kubernetes.io/pvc-protection";
pub const OF_ATTRIBUTES_CLASS: &str = "kubernetes.io/vac-protection";
pub const OF_VOLUME: &str = "kubernetes.io/pv-protection";

/// The change that gives an object the finalizer, or takes it; `None` if nothing is to be changed.
pub fn change(metadata: &ObjectMeta, finalizer: &str, is_protected: bool) -> Option<Value> {
    let mut all = metadata.finalizers.clone().unwrap_or_default();
    if all.iter().any(|name| name == finalizer) == is_protected {
        return None;
    }
    all.retain(|name| name != finalizer);
    if is_protected {
        all.push(finalizer.to_owned());
    }
    Some(json!({"metadata": {"resourceVersion": metadata.resource_version, "finalizers": all}}))
}

/// The pod keeps a deleted claim, also after its containers have ended. An agent starts no pod whose claim is being
/// deleted, so pods without a node do not count.
pub fn uses(pod: &Pod, claim: &PersistentVolumeClaim) -> bool {
    // A pod that is deleted in the foreground waits for its own claims, so these must not wait for the pod's object.
    let is_shut_down = pod.is_terminating() && pod.metadata.deletion_grace_period_seconds == Some(0);
    let keeps_own = !is_shut_down && claim.controller_uid() == Some(pod.uid());
    let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    !pods::node_name(pod).is_empty()
        && volumes.any(|volume| match &volume.persistent_volume_claim {
            Some(source) => source.claim_name == claim.name(),
            None => {
                keeps_own && volume.ephemeral.is_some() && claim.name() == format!("{}-{}", pod.name(), volume.name)
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_keeps_a_named_claim_until_it_is_gone_and_its_own_until_it_is_shut_down() {
        let named = json!({"name": "v", "persistentVolumeClaim": {"claimName": "p-v"}});
        let own = json!({"name": "v", "ephemeral": {}});
        for (volume, node, grace_s, owner, is_used) in [
            (&named, "w1", None, "other", true),
            (&named, "w1", Some(0), "other", true),
            (&named, "", None, "other", false),
            (&own, "w1", None, "u", true),
            (&own, "w1", Some(30), "u", true),
            (&own, "w1", Some(0), "u", false),
            (&own, "w1", None, "other", false),
        ] {
            let metadata = json!({"name": "p", "uid": "u", "deletionGracePeriodSeconds": grace_s,
                "deletionTimestamp": grace_s.map(|_| "2026-01-01T00:00:00Z")});
            let spec = json!({"nodeName": node, "containers": [], "volumes": [volume]});
            let pod = json!({"metadata": metadata, "spec": spec, "status": {"phase": "Succeeded"}});
            let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": owner, "controller": true});
            let claim = json!({"metadata": {"name": "p-v", "ownerReferences": [owner]}});
            let found = uses(&serde_json::from_value(pod.clone()).unwrap(), &serde_json::from_value(claim).unwrap());
            assert_eq!(found, is_used, "{pod} {owner}");
        }
    }

    #[test]
    fn the_finalizer_comes_and_goes_once() {
        let with = |finalizers: &[&str]| ObjectMeta {
            finalizers: Some(finalizers.iter().map(|&name| name.to_owned()).collect()),
            ..ObjectMeta::default()
        };
        let left = |change: Option<Value>| change.map(|mut change| change["metadata"]["finalizers"].take());
        assert_eq!(left(change(&with(&["a"]), OF_CLAIM, true)), Some(json!(["a", OF_CLAIM])));
        assert_eq!(left(change(&with(&["a", OF_CLAIM]), OF_CLAIM, false)), Some(json!(["a"])));
        assert_eq!(change(&with(&[OF_CLAIM]), OF_CLAIM, true), None);
        assert_eq!(change(&with(&["a"]), OF_CLAIM, false), None);
    }
}
