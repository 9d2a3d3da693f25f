//! Compares pod templates.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use keelstone_machinery::zeros;
use serde_json::json;

/// True if the templates differ at most in empty values. A field that is emptied is stored that way, where Kubernetes
/// drops it, and such a template is still the earlier one that lacked the field.
pub(crate) fn is_equivalent(a: &PodTemplateSpec, b: &PodTemplateSpec) -> bool {
    a == b || zeros::is_same_template(&json!(a), &json!(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_value_counts_only_if_it_has_a_meaning() {
        let with = |spec| serde_json::from_value(json!({"spec": spec})).unwrap();
        let is_empty = |spec| is_equivalent(&with(json!({})), &with(spec));
        assert!(is_empty(json!({"hostIPC": false, "nodeSelector": {}, "tolerations": [], "hostname": ""})));
        assert!(!is_empty(json!({"hostIPC": true})));
        assert!(!is_empty(json!({"automountServiceAccountToken": false})));
        assert!(!is_empty(json!({"terminationGracePeriodSeconds": 0})));
        assert!(!is_empty(json!({"nodeSelector": {"a": ""}})));
    }
}
