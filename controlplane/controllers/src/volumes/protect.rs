//! Claims that pods use, and volumes that claims use, stay until nobody uses them any more.

use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use keelstone_runtime::claims;
use serde_json::{json, Value};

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

/// The pod may read or write what the claim stands for. An agent starts no pod whose claim is being deleted, so pods
/// without a node do not count.
pub fn uses(pod: &Pod, claim: &str) -> bool {
    !pods::node_name(pod).is_empty() && !pods::is_finished(pod) && claims::of_pod(pod).iter().any(|name| name == claim)
}

#[cfg(test)]
mod tests {
    use super::*;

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
