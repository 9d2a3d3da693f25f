//! Pods' claims of devices: the rules shared by the scheduler, which gives devices away, and the controllers, which
//! make claims and free them.

use k8s_openapi::api::{
    core::v1::{Pod, PodResourceClaim},
    resource::v1::{
        AllocationResult, DeviceTaint, DeviceTaintSelector, DeviceToleration, ResourceClaim,
        ResourceClaimConsumerReference,
    },
};
use keelstone_client::Object;

/// The finalizer of a claim that has devices.
pub const IN_USE: &str = "resource.kubernetes.io/delete-protection";
/// On a claim that was made for a pod: by which name the pod knows it.
pub const POD_CLAIM: &str = "resource.kubernetes.io/pod-claim-name";

/// Where one of a pod's claims is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'p> {
    /// The pod says which claim it is.
    Given(&'p str),
    /// The claim was made for the pod.
    Made(&'p str),
    /// The claim has not been made yet.
    Missing,
    /// The pod goes without it.
    Unneeded,
}

pub fn place<'p>(pod: &'p Pod, claim: &'p PodResourceClaim) -> Place<'p> {
    if let Some(name) = &claim.resource_claim_name {
        return Place::Given(name);
    }
    let mut made = pod.status.iter().flat_map(|status| status.resource_claim_statuses.iter().flatten());
    match made.find(|made| made.name == claim.name).map(|made| made.resource_claim_name.as_deref()) {
        Some(Some(name)) => Place::Made(name),
        Some(None) => Place::Unneeded,
        None => Place::Missing,
    }
}

/// The pod's claims, as its specification lists them.
pub fn claims_of(pod: &Pod) -> &[PodResourceClaim] {
    pod.spec.as_ref().and_then(|spec| spec.resource_claims.as_deref()).unwrap_or_default()
}

/// The names of all claims that there are for the pod.
pub fn names_of(pod: &Pod) -> Vec<&str> {
    let own = claims_of(pod).iter().filter_map(|claim| match place(pod, claim) {
        Place::Given(name) | Place::Made(name) => Some(name),
        Place::Missing | Place::Unneeded => None,
    });
    let status = pod.status.as_ref().and_then(|status| status.extended_resource_claim_status.as_ref());
    own.chain(status.map(|status| status.resource_claim_name.as_str())).collect()
}

/// The claim was made for this very pod.
pub fn is_made_for(claim: &ResourceClaim, pod: &Pod) -> bool {
    claim.controller_uid() == Some(pod.uid())
}

pub fn allocation(claim: &ResourceClaim) -> Option<&AllocationResult> {
    claim.status.as_ref()?.allocation.as_ref()
}

/// The consumers that may use the claim's devices.
pub fn users(claim: &ResourceClaim) -> &[ResourceClaimConsumerReference] {
    claim.status.as_ref().and_then(|status| status.reserved_for.as_deref()).unwrap_or_default()
}

pub fn is_reserved_for(claim: &ResourceClaim, pod: &Pod) -> bool {
    users(claim).iter().any(|user| user.uid == pod.uid())
}

/// How a claim names a pod that uses it.
pub fn user(pod: &Pod) -> ResourceClaimConsumerReference {
    let (name, uid) = (pod.name().to_owned(), pod.uid().to_owned());
    ResourceClaimConsumerReference { api_group: None, resource: "pods".into(), name, uid }
}

/// A rule with this selector is about the device.
pub fn selects(selector: Option<&DeviceTaintSelector>, driver: &str, pool: &str, device: &str) -> bool {
    let is_of = |wanted: &Option<String>, found: &str| wanted.as_ref().is_none_or(|wanted| wanted == found);
    selector.is_some_and(|selector| {
        is_of(&selector.driver, driver) && is_of(&selector.pool, pool) && is_of(&selector.device, device)
    })
}

pub fn tolerates(toleration: &DeviceToleration, taint: &DeviceTaint) -> bool {
    fn text(of: &Option<String>) -> &str {
        of.as_deref().unwrap_or_default()
    }
    let same = |wanted: &str, found: &str| wanted.is_empty() || wanted == found;
    same(text(&toleration.effect), &taint.effect)
        && same(text(&toleration.key), &taint.key)
        && match text(&toleration.operator) {
            "" | "Equal" => text(&toleration.value) == text(&taint.value),
            operator => operator == "Exists",
        }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_of_a_pod() {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"name": "p"},
            "spec": {"containers": [], "resourceClaims": [
                {"name": "a", "resourceClaimName": "shared"}, {"name": "b", "resourceClaimTemplateName": "t"},
                {"name": "c", "resourceClaimTemplateName": "t"}, {"name": "d", "resourceClaimTemplateName": "t"},
            ]},
            "status": {"resourceClaimStatuses": [{"name": "b", "resourceClaimName": "p-b"}, {"name": "d"}]},
        }))
        .unwrap();
        let found: Vec<_> = claims_of(&pod).iter().map(|claim| place(&pod, claim)).collect();
        assert_eq!(found, [Place::Given("shared"), Place::Made("p-b"), Place::Missing, Place::Unneeded]);
        assert_eq!(names_of(&pod), ["shared", "p-b"]);
    }

    #[test]
    fn tolerations() {
        let taint = DeviceTaint { key: "k".into(), effect: "NoExecute".into(), ..DeviceTaint::default() };
        let with = |toleration: serde_json::Value| tolerates(&serde_json::from_value(toleration).unwrap(), &taint);
        assert!(with(json!({"operator": "Exists"})) && with(json!({"key": "k"})));
        assert!(!with(json!({"key": "x", "operator": "Exists"})) && !with(json!({"key": "k", "value": "v"})));
        assert!(!with(json!({"operator": "Exists", "effect": "NoSchedule"})) && !with(json!({"operator": "Odd"})));
    }
}
