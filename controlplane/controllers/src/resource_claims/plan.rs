use std::sync::Arc;

use k8s_openapi::{
    api::{
        core::v1::Pod,
        resource::v1::{ResourceClaim, ResourceClaimConsumerReference, ResourceClaimStatus, ResourceClaimTemplate},
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use keelstone_client::Object;
use keelstone_runtime::devices::{IN_USE, POD_CLAIM, allocation, users};

use crate::common::{ownership::controller_reference, pods};

/// Characters of a generated name before its random part.
const BASE_CHARS_MAX: usize = 57;

/// The claim that a pod describes by a template, under the pod's name for it.
pub fn new_claim(pod: &Pod, name: &str, template: &ResourceClaimTemplate) -> ResourceClaim {
    let spec = template.spec.clone().unwrap_or_default();
    let wanted = spec.metadata.unwrap_or_default();
    let mut annotations = wanted.annotations.unwrap_or_default();
    annotations.insert(POD_CLAIM.to_owned(), name.to_owned());
    let owner = OwnerReference { block_owner_deletion: None, ..controller_reference(pod) };
    let metadata = ObjectMeta {
        generate_name: Some(base_name(pod.name(), name)),
        namespace: Some(pod.namespace().to_owned()),
        owner_references: Some(vec![owner]),
        annotations: Some(annotations),
        labels: wanted.labels,
        ..ObjectMeta::default()
    };
    ResourceClaim { metadata, spec: spec.spec, status: None }
}

/// Both names are seen in it, however long they are.
fn base_name(pod: &str, claim: &str) -> String {
    let whole = format!("{pod}-{claim}-");
    if whole.len() <= BASE_CHARS_MAX {
        return whole;
    }
    let part = |name: &str| name.chars().take(name.len() * BASE_CHARS_MAX / whole.len()).collect::<String>();
    format!("{}-{}", part(pod), part(claim))
}

/// The claim that was made for the pod under this name, whether or not the pod says so already.
pub fn made_for<'c>(name: &str, owned: &'c [Arc<ResourceClaim>]) -> Option<&'c Arc<ResourceClaim>> {
    owned.iter().find(|claim| claim.annotation(POD_CLAIM) == Some(name))
}

/// None of the pod's containers runs, or ever will.
pub fn is_over(pod: &Pod) -> bool {
    pods::is_finished(pod) || pod.is_terminating() && pods::node_name(pod).is_empty()
}

/// The changes to write to a claim.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Release {
    /// Its new status, if that changes: the users that are left, and no devices if none is left.
    pub status: Option<ResourceClaimStatus>,
    /// After that it has no devices, and nothing keeps it from being deleted.
    pub is_free: bool,
}

/// The changes to a claim that only the users in `left` still need. Devices are given back when the last user goes, so
/// that the next user may get others; not before the first user has come.
pub fn release(claim: &ResourceClaim, left: &[ResourceClaimConsumerReference]) -> Release {
    let has_lost = left.len() < users(claim).len();
    let is_given = claim.metadata.finalizers.iter().flatten().any(|name| name == IN_USE);
    let is_free = is_given && left.is_empty() && (has_lost || claim.is_terminating());
    let mut status = claim.status.clone().unwrap_or_default();
    status.reserved_for = (!left.is_empty()).then(|| left.to_vec());
    status.allocation = status.allocation.filter(|_| !is_free);
    let changes = has_lost || is_free && allocation(claim).is_some();
    Release { status: changes.then_some(status), is_free }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(name: &str) -> Pod {
        serde_json::from_value(json!({"metadata": {"name": name, "namespace": "x", "uid": "u"}})).unwrap()
    }

    #[test]
    fn a_claim_is_named_after_its_pod() {
        let template = json!({"spec": {"metadata": {"labels": {"a": "b"}, "annotations": {"c": "d"}}, "spec": {}}});
        let claim = new_claim(&pod("web"), "gpu", &serde_json::from_value(template).unwrap());
        assert_eq!(
            serde_json::to_value(&claim.metadata).unwrap(),
            json!({
                "generateName": "web-gpu-", "namespace": "x", "labels": {"a": "b"},
                "annotations": {"c": "d", POD_CLAIM: "gpu"},
                "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": "u", "controller": true}],
            })
        );
        assert_eq!(base_name(&"p".repeat(28), &"c".repeat(27)).len(), 57);
        let long = base_name(&"p".repeat(200), &"c".repeat(60));
        assert_eq!(long, format!("{}-{}", "p".repeat(43), "c".repeat(13)));
    }

    fn claim(finalizers: Value, users: &[&str], is_allocated: bool, is_terminating: bool) -> ResourceClaim {
        let users: Vec<Value> = users.iter().map(|uid| json!({"resource": "pods", "name": uid, "uid": uid})).collect();
        let mut claim = json!({"metadata": {"name": "c", "finalizers": finalizers}, "status": {"reservedFor": users}});
        if is_allocated {
            claim["status"]["allocation"] = json!({});
        }
        if is_terminating {
            claim["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        }
        serde_json::from_value(claim).unwrap()
    }

    fn released(claim: &ResourceClaim, left: &[ResourceClaimConsumerReference]) -> (Option<(usize, bool)>, bool) {
        let release = release(claim, left);
        let status =
            release.status.map(|status| (status.reserved_for.map_or(0, |all| all.len()), status.allocation.is_some()));
        (status, release.is_free)
    }

    #[test]
    fn devices_are_free_when_their_last_user_has_gone() {
        let given = json!([IN_USE]);
        let two = claim(given.clone(), &["a", "b"], true, false);
        assert_eq!(released(&two, &users(&two)[..1]), (Some((1, true)), false));
        assert_eq!(released(&two, users(&two)), (None, false));
        assert_eq!(released(&two, &[]), (Some((0, false)), true));
        assert_eq!(released(&claim(given.clone(), &[], true, false), &[]), (None, false), "its pod is on its way");
        assert_eq!(
            released(&claim(given.clone(), &[], false, false), &[]),
            (None, false),
            "it is about to get devices"
        );
        assert_eq!(released(&claim(given.clone(), &[], true, true), &[]), (Some((0, false)), true));
        assert_eq!(released(&claim(given, &[], false, true), &[]), (None, true));
        assert_eq!(released(&claim(json!([]), &["a"], true, false), &[]), (Some((0, true)), false), "not given by us");
    }
}
