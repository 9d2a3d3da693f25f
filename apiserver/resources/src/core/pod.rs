use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta};
use keelstone_registry::{Column, Resource, WriteContext, newly_wrong};
use serde_json::{Value, json};

use super::{container_status, pod_debug, pod_resize, pod_row, pod_status, pod_update};
use crate::equal;
use crate::json::{at, child, copy, default_if_absent, flag, get_mut, int, is_empty, items, set, text};
use crate::pod_spec::{annotations, app_armor, defaults, label_keys, qos, totals, validate, warnings};
use crate::strategy;

/// Pod, v1.
pub struct Pods;

pub(super) static INFO: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "Pod",
    list_kind: "",
    plural: "pods",
    singular: "pod",
    short_names: &["po"],
    categories: &["all"],
    namespaced: true,
    verbs: strategy::VERBS,
    subresources: SUBRESOURCES,
};

static SUBRESOURCES: &[SubresourceInfo] = &[
    strategy::streams("attach", "PodAttachOptions"),
    strategy::action("binding", "", "v1", "Binding"),
    SubresourceInfo { name: "ephemeralcontainers", group: "", version: "v1", kind: "Pod", verbs: strategy::READ_WRITE },
    strategy::action("eviction", "policy", "v1", "Eviction"),
    strategy::streams("exec", "PodExecOptions"),
    SubresourceInfo { name: "log", group: "", version: "v1", kind: "Pod", verbs: &["get"] },
    strategy::streams("portforward", "PodPortForwardOptions"),
    strategy::proxy("PodProxyOptions"),
    SubresourceInfo { name: "resize", group: "", version: "v1", kind: "Pod", verbs: strategy::READ_WRITE },
    strategy::status("", "v1", "Pod"),
];

static FIELDS: &[&str] = &[
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.schedulerName",
    "spec.serviceAccountName",
    "spec.hostNetwork",
    "status.phase",
    "status.podIP",
    "status.podIPs",
    "status.nominatedNodeName",
];

/// Subresources through which the server itself changes the node and the status at once.
const SERVER_SUBRESOURCES: [&str; 2] = ["binding", "eviction"];

/// True for the copy of a pod that a node runs from a file of its own.
pub fn is_static(pod: &Value) -> bool {
    at(pod, "metadata.annotations").get(annotations::MIRROR).is_some()
}

/// True if all containers of the pod have ended for good.
pub fn is_finished(pod: &Value) -> bool {
    matches!(text(pod, "status.phase"), "Succeeded" | "Failed")
}

/// `podIP` and the first of `podIPs` are one field in two places.
fn join_addresses(status: &mut Value) {
    let address = text(status, "podIP").to_owned();
    let first = items(status, "podIPs").first().map_or("", |entry| text(entry, "ip")).to_owned();
    if !address.is_empty() && address != first {
        set(status, "podIPs", json!([{"ip": address}]));
    } else if address.is_empty() && !first.is_empty() {
        set(status, "podIP", first);
    }
}

impl Resource for Pods {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn default(&self, object: &mut Value) {
        if let Some(spec) = child(object, "spec") {
            defaults::pod_spec(spec);
            defaults::pod_only(spec);
        }
        if let Some(status) = get_mut(object, "status").filter(|s| s.is_object()) {
            join_addresses(status);
        }
    }

    fn prepare_for_create(&self, context: &WriteContext, object: &mut Value) {
        if let Some(spec) = get_mut(object, "spec") {
            totals::default(spec);
        }
        let mut status = json!({"phase": "Pending", "qosClass": qos::class(at(object, "spec"))});
        if !is_empty(object, "spec.schedulingGates") {
            let message = "Scheduling is blocked due to non-empty scheduling gates";
            let condition = json!({
                "type": "PodScheduled", "status": "False", "reason": "SchedulingGated", "message": message,
                "lastTransitionTime": meta::rfc3339_from_unix(context.now_unix_s), "lastProbeTime": null,
            });
            set(&mut status, "conditions", json!([condition]));
        }
        set(object, "status", status);
        label_keys::merge(object);
        app_armor::take_over(object);
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        let spec = match context.subresource.as_str() {
            name if SERVER_SUBRESOURCES.contains(&name) => return,
            "ephemeralcontainers" => Some(pod_debug::spec(new, old)),
            "resize" => Some(pod_resize::spec(new, old)),
            _ => None,
        };
        strategy::separate_status(context, new, old);
        if let Some(spec) = spec {
            set(new, "spec", spec);
        }
        // A client that is older than this field leaves it out, and could otherwise not update the pod.
        if let (Some(known), Some(spec)) = (at(old, "spec").get("resources"), new.get_mut("spec")) {
            default_if_absent(spec, "resources", known.clone());
        }
        if context.subresource == "status" {
            if let Some(status) = child(new, "status") {
                pod_status::keep_omitted(status, at(old, "status"));
            }
            if let Some(metadata) = child(new, "metadata") {
                copy(metadata, at(old, "metadata"), "ownerReferences");
                copy(metadata, at(old, "metadata"), "deletionTimestamp");
            }
        }
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        validate::pod(object, causes);
    }

    fn validate_again(&self, _context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        // The rules for new pods read nothing else, and most writes are of the status.
        if ["spec", "metadata.annotations", "metadata.name"].iter().any(|path| at(new, path) != at(old, path)) {
            newly_wrong(self, new, old, causes);
        }
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        pod_update::validate(new, old, causes);
    }

    fn validate_update_of(&self, context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        match context.subresource.as_str() {
            name if SERVER_SUBRESOURCES.contains(&name) => {}
            "ephemeralcontainers" => pod_debug::validate(new, old, causes),
            "status" => {
                annotations::check_update(new, old, causes);
                pod_status::validate(new, old, causes);
            }
            "resize" => pod_resize::validate(new, old, causes),
            _ => self.validate_update(new, old, causes),
        }
    }

    fn validate_writer(&self, context: &WriteContext, new: &Value, old: Option<&Value>, causes: &mut Causes) {
        // A node reports what its runtime has, also after it has lost the record of a container.
        let is_node = items(&context.user, "groups").iter().any(|group| group == "system:nodes");
        if let Some(old) = old.filter(|_| context.subresource == "status" && !is_node) {
            container_status::check_transitions(new, old, causes);
        }
    }

    fn has_generation(&self) -> bool {
        true
    }

    fn generation_changes(&self, new: &Value, old: &Value) -> bool {
        // Being bound is not a change of what was asked for.
        let mut wanted = at(new, "spec").clone();
        copy(&mut wanted, at(old, "spec"), "nodeName");
        equal::differ(&INFO, "spec", &wanted, at(old, "spec"))
    }

    fn grace_period_s(&self, object: &Value, requested: Option<i64>) -> Option<i64> {
        if text(object, "spec.nodeName").is_empty() || is_finished(object) {
            return Some(0);
        }
        let period = requested.or_else(|| int(object, "spec.terminationGracePeriodSeconds")).unwrap_or(0);
        Some(if period < 0 { 1 } else { period })
    }

    fn is_numerous(&self) -> bool {
        true
    }

    fn indexed_field(&self) -> Option<&'static str> {
        Some("spec.nodeName")
    }

    fn fields(&self) -> &'static [&'static str] {
        FIELDS
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        match path {
            "spec.hostNetwork" => Some(flag(object, path).to_string()),
            "status.podIPs" => {
                let addresses: Vec<&str> = items(object, path).iter().map(|entry| text(entry, "ip")).collect();
                Some(addresses.join(","))
            }
            _ => FIELDS.contains(&path).then(|| text(object, path).to_owned()),
        }
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        // Of a change of a pod nobody reads warnings: programs make it.
        if old.is_some() {
            return Vec::new();
        }
        warnings::name(new, "the Pod's hostname").into_iter().chain(warnings::of(new, "")).collect()
    }

    fn warnings_as_sent(&self, object: &Value) -> Vec<String> {
        if text(object, "spec.os.name") == "windows" { Vec::new() } else { app_armor::warnings(object, "") }
    }

    fn columns(&self) -> &'static [Column] {
        pod_row::COLUMNS
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        pod_row::row(object, now_unix_s)
    }

    fn row_conditions(&self, object: &Value) -> Vec<Value> {
        let message = match text(object, "status.phase") {
            "Succeeded" => "The pod has completed successfully.",
            "Failed" => "The pod failed.",
            _ => return Vec::new(),
        };
        let reason = text(object, "status.phase");
        vec![json!({"type": "Completed", "status": "True", "reason": reason, "message": message})]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::context;

    #[test]
    fn status_is_the_servers_on_creation() {
        let mut pod = json!({"spec": {"containers": [{"name": "a", "image": "b"}]}, "status": {"phase": "Running"}});
        Pods.default(&mut pod);
        Pods.prepare_for_create(&context(""), &mut pod);
        assert_eq!(pod["status"], json!({"phase": "Pending", "qosClass": "BestEffort"}));
    }

    #[test]
    fn status_and_specification_are_written_apart() {
        let old = json!({"metadata": {}, "spec": {"a": 1}, "status": {"phase": "Running", "qosClass": "Burstable"}});
        let mut new = json!({"metadata": {}, "spec": {"a": 2}, "status": {"phase": "Failed"}});
        Pods.prepare_for_update(&context("status"), &mut new, &old);
        assert_eq!(new["spec"], old["spec"]);
        assert_eq!(new["status"], json!({"phase": "Failed", "qosClass": "Burstable"}));
        let mut new = json!({"metadata": {}, "spec": {"a": 2}});
        Pods.prepare_for_update(&context(""), &mut new, &old);
        assert_eq!((&new["spec"], &new["status"]), (&json!({"a": 2}), &old["status"]));
    }

    #[test]
    fn a_status_without_the_pods_claims_keeps_them() {
        let status = json!({"qosClass": "Burstable", "resourceClaimStatuses": [{"name": "a"}],
            "extendedResourceClaimStatus": {"resourceClaimName": "b"}});
        let old = json!({"metadata": {}, "spec": {}, "status": status});
        let mut new = json!({"metadata": {}, "status": {}});
        Pods.prepare_for_update(&context("status"), &mut new, &old);
        assert_eq!(new["status"], status);
    }

    #[test]
    fn a_binding_sets_the_node_and_the_status() {
        let old = json!({"metadata": {}, "spec": {}, "status": {"phase": "Pending"}});
        let bound =
            json!({"metadata": {}, "spec": {"nodeName": "w"}, "status": {"phase": "Pending", "conditions": [1]}});
        let errors = |subresource: &str| {
            let mut new = bound.clone();
            Pods.prepare_for_update(&context(subresource), &mut new, &old);
            assert_eq!(new == bound, subresource == "binding");
            let mut causes = Causes::new();
            Pods.validate_update_of(&context(subresource), &new, &old, &mut causes);
            assert!(!Pods.generation_changes(&new, &old));
            causes.len()
        };
        assert_eq!((errors("binding"), errors("")), (0, 1));
    }

    #[test]
    fn grace_periods() {
        let pod = |node: &str, phase: &str| json!({"spec": {"nodeName": node, "terminationGracePeriodSeconds": 30}, "status": {"phase": phase}});
        assert_eq!(Pods.grace_period_s(&pod("w", "Running"), None), Some(30));
        assert_eq!(Pods.grace_period_s(&pod("w", "Running"), Some(5)), Some(5));
        assert_eq!(Pods.grace_period_s(&pod("w", "Running"), Some(-1)), Some(1));
        assert_eq!(Pods.grace_period_s(&pod("", "Pending"), Some(5)), Some(0));
        assert_eq!(Pods.grace_period_s(&pod("w", "Failed"), None), Some(0));
    }

    #[test]
    fn a_negative_grace_period_is_one_second_in_every_write() {
        let mut pod = json!({"spec": {"terminationGracePeriodSeconds": -5}});
        Pods.default(&mut pod);
        assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 1);
    }

    #[test]
    fn fields_and_addresses() {
        let mut pod = json!({"spec": {"nodeName": "w"}, "status": {"podIP": "10.0.0.1"}});
        Pods.default(&mut pod);
        assert_eq!(Pods.field(&pod, "spec.nodeName").as_deref(), Some("w"));
        assert_eq!(Pods.field(&pod, "status.podIPs").as_deref(), Some("10.0.0.1"));
        assert_eq!(Pods.field(&pod, "spec.hostNetwork").as_deref(), Some("false"));
        assert_eq!(Pods.field(&pod, "spec.volumes"), None);
    }
}
