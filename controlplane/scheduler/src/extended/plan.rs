use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use k8s_openapi::{
    api::{
        core::v1::Pod,
        resource::v1::{DeviceClaim, DeviceClass, DeviceRequest, ResourceClaim, ResourceClaimSpec},
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use keelstone_client::{Object, object_key};
use keelstone_runtime::devices::{IN_USE, is_made_for};

use super::requests::{is_asked_for, requests};
use crate::{
    constants::{CLAIM_NAME_POD_CHARS_MAX, CLAIM_NAME_UID_CHARS},
    devices::Devices,
    node_info::NodeInfo,
    pod_info::PodInfo,
    reserve::Share,
};

/// Every class stands for the resource with this prefix and its own name.
const CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";
/// By this annotation quotas know that the claim's pod may have paid for its devices.
const ANNOTATION: &str = "resource.kubernetes.io/extended-resource-claim";

/// The extended resources of a pod that claims can serve.
pub struct Extended {
    pod: Arc<Pod>,
    /// By the resource, the class that stands for it.
    classes: BTreeMap<String, String>,
    /// The claim of an earlier attempt, or of an earlier leader.
    pub made: Option<Arc<ResourceClaim>>,
}

impl Extended {
    /// `None`: no claim has a part in the pod's extended resources, as with nearly all pods.
    pub fn of(pod: &PodInfo, devices: &Devices) -> Option<Self> {
        if pod.requests.others.is_empty() {
            return None;
        }
        let class = |resource: &String| Some((resource.clone(), class_of(resource, devices)?.name().to_owned()));
        let mut classes: BTreeMap<_, _> = pod.requests.others.keys().filter_map(class).collect();
        classes.retain(|resource, _| is_asked_for(pod.spec(), resource));
        let named = named_claim(&pod.pod);
        if classes.is_empty() && named.is_none() {
            return None;
        }
        let own = |name: &str| {
            let claim = devices.claims.get(&object_key(pod.namespace(), name));
            claim.filter(|claim| is_made_for(claim, &pod.pod)).cloned()
        };
        // Another scheduler has other names for its claims.
        let made = own(&claim_name(&pod.pod)).or_else(|| named.and_then(own));
        Some(Self { pod: pod.pod.clone(), classes, made })
    }

    /// The resource comes from a claim on this node. A device plug-in that offers it there goes first.
    pub fn serves(&self, resource: &str, node: &NodeInfo) -> bool {
        self.classes.contains_key(resource) && !node.allocatable.others.contains_key(resource)
    }

    /// The cache does not show yet what an earlier attempt has written.
    pub fn is_pending(&self, devices: &Devices) -> bool {
        devices.is_pending(&new_claim(&self.pod, Vec::new())) || self.made.iter().any(|made| devices.is_pending(made))
    }

    /// The claim that the pod needs on this node; `None` if device plug-ins serve all its resources there.
    ///
    /// # Errors
    /// The claim that an earlier attempt has written does not go with this node.
    pub fn share_on(&self, node: &NodeInfo) -> Result<Option<Share>, &'static str> {
        let served = self.classes.iter().filter(|(resource, _)| self.serves(resource, node));
        let (requests, mappings) = self.pod.spec.as_ref().map(|spec| requests(spec, served)).unwrap_or_default();
        let claim = match &self.made {
            Some(made) if asks_for(made, &requests) => made.clone(),
            Some(_) => return Err("cannot schedule extended resource claim"),
            None if !requests.is_empty() => Arc::new(new_claim(&self.pod, requests)),
            // Kubernetes lets nobody take the name out of the status again, and the node would wait for that claim for ever.
            None if named_claim(&self.pod).is_some() => {
                return Err("node(s) need no extended resource claim, but the pod's status names one");
            }
            None => return Ok(None),
        };
        Ok(Some(Share { claim, allocation: None, mappings }))
    }
}

/// Of several classes with one resource name the newest counts, so that an operator can move from one to another.
fn class_of<'d>(resource: &str, devices: &'d Devices) -> Option<&'d Arc<DeviceClass>> {
    if let Some(name) = resource.strip_prefix(CLASS_PREFIX) {
        return devices.classes.get(name);
    }
    let stands_for = |class: &&Arc<DeviceClass>| {
        class.spec.as_ref().and_then(|spec| spec.extended_resource_name.as_deref()) == Some(resource)
    };
    // Of equally old ones, this is the first by name.
    let classes = devices.classes.values().filter(stands_for);
    classes.min_by_key(|class| Reverse(class.metadata.creation_timestamp.as_ref().map(|time| time.0)))
}

fn named_claim(pod: &Pod) -> Option<&str> {
    Some(&pod.status.as_ref()?.extended_resource_claim_status.as_ref()?.resource_claim_name)
}

/// The name follows from the pod, so that no repeated request and no second leader can make a second claim.
fn claim_name(pod: &Pod) -> String {
    let start: String = pod.name().chars().take(CLAIM_NAME_POD_CHARS_MAX).collect();
    let end: String = pod.uid().chars().filter(char::is_ascii_alphanumeric).take(CLAIM_NAME_UID_CHARS).collect();
    format!("{}-extended-resources-{}", start.trim_end_matches('.'), end.to_ascii_lowercase())
}

/// The claim has the uid of its pod until it is made: the devices that it is about to get are kept under a uid.
fn new_claim(pod: &Pod, requests: Vec<DeviceRequest>) -> ResourceClaim {
    let owner = OwnerReference {
        api_version: "v1".into(),
        kind: "Pod".into(),
        name: pod.name().into(),
        uid: pod.uid().into(),
        controller: Some(true),
        block_owner_deletion: None,
    };
    let metadata = ObjectMeta {
        name: Some(claim_name(pod)),
        namespace: Some(pod.namespace().into()),
        uid: Some(pod.uid().into()),
        annotations: Some([(ANNOTATION.into(), "true".into())].into()),
        finalizers: Some(vec![IN_USE.into()]),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    };
    let devices = DeviceClaim { requests: Some(requests), ..DeviceClaim::default() };
    ResourceClaim { metadata, spec: Some(ResourceClaimSpec { devices: Some(devices) }), status: None }
}

pub(super) fn requests_of(claim: &ResourceClaim) -> &[DeviceRequest] {
    let devices = claim.spec.as_ref().and_then(|spec| spec.devices.as_ref());
    devices.and_then(|devices| devices.requests.as_deref()).unwrap_or_default()
}

/// The claim asks for these numbers of these classes. What a webhook may have added to its requests does not count.
pub(super) fn asks_for(claim: &ResourceClaim, requests: &[DeviceRequest]) -> bool {
    fn gist(request: &DeviceRequest) -> (&str, Option<(&str, Option<i64>)>) {
        (&request.name, request.exactly.as_ref().map(|exactly| (exactly.device_class_name.as_str(), exactly.count)))
    }
    !requests.is_empty() && requests_of(claim).iter().map(gist).eq(requests.iter().map(gist))
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::validation;
    use serde_json::json;

    use super::*;

    #[test]
    fn every_pod_gives_its_claim_a_valid_name() {
        let name = |pod: &str| {
            let pod = json!({"metadata": {"name": pod, "uid": "0a1b2c-3d4e-5f"}});
            claim_name(&serde_json::from_value(pod).unwrap())
        };
        assert_eq!(name("web"), "web-extended-resources-0a1b2c3d");
        let dot_at_the_cut = format!("{}.b", "a".repeat(CLAIM_NAME_POD_CHARS_MAX - 1));
        for long in [name(&"a".repeat(253)), name(&dot_at_the_cut)] {
            assert!(long.len() <= 63 && validation::dns1123_subdomain(&long).is_empty(), "{long}");
        }
    }
}
