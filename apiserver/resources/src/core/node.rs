use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta};
use keelstone_registry::{Column, Resource, WriteContext};
use serde_json::{Value, json};

use crate::address;
use crate::check;
use crate::columns::{self, NONE, UNKNOWN, column, wide};
use crate::json::{
    at, default_if_absent, embedded, entries, flag, get_mut, has, int, is_empty, is_new, items, remove, set, text,
};
use crate::pod_spec::validate;
use crate::strategy;

/// Node, v1.
pub struct Nodes;

static INFO: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "Node",
    list_kind: "",
    plural: "nodes",
    singular: "node",
    short_names: &["no"],
    categories: &[],
    namespaced: false,
    verbs: strategy::VERBS,
    subresources: SUBRESOURCES,
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::proxy("NodeProxyOptions"), strategy::status("", "v1", "Node")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Status", "string", "Whether the node is ready, and whether it takes new pods."),
    column("Roles", "string", "The roles of the node, from its labels."),
    columns::AGE,
    column("Version", "string", "The version of the node's agent."),
    wide("Internal-IP", "string", "The address of the node inside the cluster."),
    wide("External-IP", "string", "The address of the node from outside."),
    wide("OS-Image", "string", "The operating system of the node."),
    wide("Kernel-Version", "string", "The kernel of the node."),
    wide("Container-Runtime", "string", "The container runtime of the node and its version."),
];

const ROLE_PREFIX: &str = "node-role.kubernetes.io/";
const TAINTS_ANNOTATION: &str = "scheduler.alpha.kubernetes.io/taints";
const AVOID_ANNOTATION: &str = "scheduler.alpha.kubernetes.io/preferAvoidPods";
const FEATURE_BYTES_MAX: usize = 253;
const ROLE_LABEL: &str = "kubernetes.io/role";

fn status(object: &Value) -> String {
    let condition = columns::condition(object, "Ready");
    let ready = match text(condition, "status") {
        _ if condition.is_null() => "Unknown",
        "True" => "Ready",
        _ => "NotReady",
    };
    if flag(object, "spec.unschedulable") { format!("{ready},SchedulingDisabled") } else { ready.to_owned() }
}

fn roles(object: &Value) -> String {
    let roles: BTreeSet<&str> = entries(object, "metadata.labels")
        .filter_map(|(key, value)| match key.strip_prefix(ROLE_PREFIX) {
            Some(role) => Some(role),
            None if key == ROLE_LABEL => value.as_str(),
            None => None,
        })
        .filter(|role| !role.is_empty())
        .collect();
    if roles.is_empty() {
        return NONE.into();
    }
    roles.into_iter().collect::<Vec<_>>().join(",")
}

fn address(object: &Value, kind: &str) -> Value {
    let found = items(object, "status.addresses").iter().find(|a| text(a, "type") == kind);
    found.map_or(NONE, |a| text(a, "address")).into()
}

fn system_info(object: &Value, field: &str) -> Value {
    match text(at(object, "status.nodeInfo"), field) {
        "" => UNKNOWN,
        value => value,
    }
    .into()
}

/// The kernel's version and the architecture that it is for.
fn kernel(object: &Value) -> Value {
    let version = Some(text(object, "status.nodeInfo.kernelVersion")).filter(|v| !v.is_empty()).unwrap_or(UNKNOWN);
    match text(object, "status.nodeInfo.architecture") {
        "" => version.into(),
        architecture => format!("{version} ({architecture})").into(),
    }
}

/// podCIDR and the first of podCIDRs are one field in two places.
fn join_ranges(spec: &mut Value) {
    let single = text(spec, "podCIDR").to_owned();
    let first = items(spec, "podCIDRs").first().and_then(Value::as_str).unwrap_or("").to_owned();
    if single.is_empty() && !first.is_empty() {
        set(spec, "podCIDR", first);
    } else if single != first {
        set(spec, "podCIDRs", json!([single]));
    }
}

fn validate_taints(taints: &[Value], path: &str, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, taint) in taints.iter().enumerate() {
        let path = format!("{path}[{index}]");
        let (key, effect) = (text(taint, "key"), text(taint, "effect"));
        check::qualified_name(causes, &format!("{path}.key"), key);
        let value = text(taint, "value");
        if !value.is_empty() {
            check::label_value(causes, &format!("{path}.value"), value);
        }
        check::required_one_of(
            causes,
            &format!("{path}.effect"),
            effect,
            &["NoSchedule", "PreferNoSchedule", "NoExecute"],
        );
        if !seen.insert((key, effect)) {
            check::duplicate(causes, &path, key);
        }
    }
}

/// Two annotations hold JSON for the scheduler of early releases.
fn validate_annotations(object: &Value, causes: &mut Causes) {
    let json = |key| meta::annotation(object, key).filter(|json| !json.is_empty());
    match json(TAINTS_ANNOTATION).map_or(Some(Value::Null), embedded) {
        Some(Value::Null) => {}
        Some(Value::Array(taints)) => {
            validate_taints(&taints, &format!("metadata.annotations.{TAINTS_ANNOTATION}"), causes)
        }
        _ => check::invalid(causes, "metadata.annotations", &TAINTS_ANNOTATION.into(), "must be a list in JSON"),
    }
    let avoided = json(AVOID_ANNOTATION).map_or(Some(Value::Null), embedded);
    let avoided = avoided.filter(|avoided| avoided.is_object() || avoided.is_null()).unwrap_or_else(|| {
        check::invalid(causes, "metadata.annotations.AvoidPods", &AVOID_ANNOTATION.into(), "must be an object in JSON");
        Value::Null
    });
    for (index, entry) in items(&avoided, "preferAvoidPods").iter().enumerate() {
        let path = format!("metadata.annotations.{AVOID_ANNOTATION}[{index}].PodSignature");
        if !has(entry, "podSignature.podController") {
            check::required(causes, &path, "");
        } else if !flag(entry, "podSignature.podController.controller") {
            check::invalid(
                causes,
                &format!("{path}.PodController.Controller"),
                &false.into(),
                "must point to a controller",
            );
        }
    }
}

/// Features are named as `MyFeature` or `MyFeature/myPart`, in the order of the alphabet.
fn validate_features(object: &Value, causes: &mut Causes) {
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphabetic()) && part.bytes().all(|b| b.is_ascii_alphanumeric())
    };
    let mut previous = None;
    for (index, feature) in items(object, "status.declaredFeatures").iter().enumerate() {
        let (name, path) = (feature.as_str().unwrap_or(""), format!("status.declaredFeatures[{index}]"));
        if name.len() > FEATURE_BYTES_MAX
            || !name.starts_with(|c: char| c.is_ascii_uppercase())
            || !name.split('/').all(is_part)
        {
            let detail = format!(
                "must be a name such as MyFeature or MyFeature/mySubFeature, of at most {FEATURE_BYTES_MAX} characters"
            );
            check::invalid(causes, &path, feature, &detail);
        }
        match previous.replace(name) {
            Some(previous) if previous == name => check::duplicate(causes, &path, name),
            Some(previous) if previous > name => {
                check::invalid(causes, &path, feature, "list must be sorted alphabetically")
            }
            _ => {}
        }
    }
}

impl Resource for Nodes {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn default(&self, object: &mut Value) {
        if let Some(spec) = get_mut(object, "spec").filter(|spec| spec.is_object()) {
            join_ranges(spec);
        }
        let Some(status) = get_mut(object, "status").filter(|s| s.is_object()) else { return };
        if !is_empty(status, "capacity") {
            let capacity = status["capacity"].clone();
            default_if_absent(status, "allocatable", capacity);
        }
    }

    // A node that registers itself sends its status with its creation, so it is kept there.
    fn prepare_for_create(&self, _context: &WriteContext, object: &mut Value) {
        // Kubernetes does not store an empty map, and then defaults the field when it reads the node.
        if is_empty(object, "status.allocatable") {
            get_mut(object, "status").into_iter().for_each(|status| remove(status, "allocatable"));
            self.default(object);
        }
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        strategy::separate_status(context, new, old);
        self.prepare_for_create(context, new);
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        // Upstream's names of these paths, which clients may know.
        validate_taints(items(object, "spec.taints"), "metadata.taints", causes);
        if is_new(object) {
            check::positive(causes, "metadata.nodeSwapStatus.capacity", int(object, "status.nodeInfo.swap.capacity"));
        }
        validate_annotations(object, causes);
        validate_features(object, causes);
        for list in ["capacity", "allocatable"] {
            for (name, amount) in entries(object, &format!("status.{list}")) {
                check::amount(causes, &format!("status.{list}.{name}"), amount, validate::is_whole(name));
            }
        }
        for (index, range) in items(object, "spec.podCIDRs").iter().enumerate() {
            address::check_cidr(causes, &format!("spec.podCIDRs[{index}]"), range.as_str().unwrap_or(""));
        }
        let ranges = items(object, "spec.podCIDRs");
        let ipv6 = ranges.iter().filter_map(Value::as_str).filter(|range| range.contains(':')).count();
        if ipv6 > 1 || ranges.len() - ipv6 > 1 {
            let detail = "may specify no more than one CIDR for each IP family";
            check::invalid(causes, "spec.podCIDRs", at(object, "spec.podCIDRs"), detail);
        }
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        let mut addresses = BTreeSet::new();
        for (index, address) in items(new, "status.addresses").iter().enumerate() {
            if !addresses.insert(address.to_string()) {
                check::duplicate(causes, &format!("status.addresses[{index}]"), text(address, "address"));
            }
        }
        let changed = |path| !check::same(at(new, path), at(old, path));
        if !is_empty(old, "spec.podCIDRs") && changed("spec.podCIDRs") {
            let detail = "node updates may not change podCIDR except from \"\" to valid";
            check::forbidden(causes, "spec.podCIDRs", detail);
        }
        if changed("spec.externalID") {
            check::forbidden(causes, "spec.externalID", "may not be updated");
        }
        if has(old, "spec.providerID") && !is_empty(old, "spec.providerID") && changed("spec.providerID") {
            let detail = "node updates may not change providerID except from \"\" to valid";
            check::invalid(causes, "spec.providerID", at(new, "spec.providerID"), detail);
        }
    }

    fn fields(&self) -> &'static [&'static str] {
        &["spec.unschedulable"]
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        (path == "spec.unschedulable").then(|| flag(object, path).to_string())
    }

    fn warnings(&self, new: &Value, _old: Option<&Value>) -> Vec<String> {
        let unused = [
            ("configSource", "spec.configSource: the feature is removed"),
            ("externalID", "spec.externalID: this field is deprecated, and is unused by Kubernetes"),
        ];
        let given = unused.iter().filter(|(field, _)| !new["spec"][*field].is_null());
        given.map(|(_, why)| (*why).to_owned()).collect()
    }

    fn columns(&self) -> &'static [Column] {
        COLUMNS
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        vec![
            columns::name(object),
            status(object).into(),
            roles(object).into(),
            columns::age(object, now_unix_s),
            text(object, "status.nodeInfo.kubeletVersion").into(),
            address(object, "InternalIP"),
            address(object, "ExternalIP"),
            system_info(object, "osImage"),
            kernel(object),
            system_info(object, "containerRuntimeVersion"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors};
    use serde_json::json;

    #[test]
    fn row_of_a_cordoned_master() {
        let object = json!({
            "metadata": {"name": "w1", "labels": {"node-role.kubernetes.io/control-plane": "", "kubernetes.io/role": "a"}},
            "spec": {"unschedulable": true},
            "status": {
                "conditions": [{"type": "Ready", "status": "False"}],
                "addresses": [{"type": "InternalIP", "address": "10.0.0.1"}],
                "nodeInfo": {"kubeletVersion": "v1.37.0", "osImage": "Debian"},
            },
        });
        let expected = [
            "w1",
            "NotReady,SchedulingDisabled",
            "a,control-plane",
            "<unknown>",
            "v1.37.0",
            "10.0.0.1",
            "<none>",
            "Debian",
            "<unknown>",
            "<unknown>",
        ];
        assert_eq!(cells(&Nodes, &object, 0), expected);
        assert_eq!(cells(&Nodes, &json!({}), 0)[1], "Unknown");
    }

    #[test]
    fn taints() {
        let bad = json!({"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}, {"key": "a", "effect": "NoSchedule"}, {"key": "b", "effect": "x"}]}});
        assert_eq!(
            errors(&Nodes, bad),
            vec![
                "metadata.taints[1]: Duplicate value: \"a\"",
                "metadata.taints[2].effect: Unsupported value: \"x\": supported values: \"NoExecute\", \"NoSchedule\", \"PreferNoSchedule\"",
            ]
        );
    }

    #[test]
    fn ranges_stay() {
        let old = json!({"spec": {"podCIDRs": ["10.1.0.0/24"]}});
        assert_eq!(update_errors(&Nodes, json!({"spec": {}}), old.clone()).len(), 1);
        assert!(update_errors(&Nodes, old, json!({})).is_empty());
    }
}
