use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes};
use keelstone_registry::{Column, Resource, WriteContext};
use serde_json::{Value, json};

use super::{service_families::settle_families, service_validation};
use crate::check;
use crate::columns::{self, NONE, UNKNOWN, column, wide};
use crate::json::{
    at, child, copy, default_if_absent, default_if_zero, get_mut, has, int, is_empty, items, items_mut, remove, set,
    text,
};
use crate::strategy;
use crate::warnings;

/// Service, v1. Cluster addresses and node ports are allocated by the server before the strategy runs.
pub struct Services;

static INFO: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "Service",
    list_kind: "",
    plural: "services",
    singular: "service",
    short_names: &["svc"],
    categories: &["all"],
    namespaced: true,
    verbs: strategy::VERBS,
    subresources: SUBRESOURCES,
};

static SUBRESOURCES: &[SubresourceInfo] =
    &[strategy::proxy("ServiceProxyOptions"), strategy::status("", "v1", "Service")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Type", "string", "How the service is exposed."),
    column("Cluster-IP", "string", "The address of the service inside the cluster."),
    column("External-IP", "string", "Addresses of the service from outside."),
    column("Port(s)", "string", "The ports of the service."),
    columns::AGE,
    wide("Selector", "string", "The labels of the pods that answer."),
];

const AFFINITY_TIMEOUT_S: i64 = 10_800;

fn is_external(kind: &str) -> bool {
    matches!(kind, "NodePort" | "LoadBalancer")
}

fn default_affinity(spec: &mut Value) {
    default_if_zero(spec, "sessionAffinity", "None");
    match text(spec, "sessionAffinity") {
        "None" => remove(spec, "sessionAffinityConfig"),
        "ClientIP" if int(spec, "sessionAffinityConfig.clientIP.timeoutSeconds").is_none() => {
            set(spec, "sessionAffinityConfig", json!({"clientIP": {"timeoutSeconds": AFFINITY_TIMEOUT_S}}));
        }
        _ => {}
    }
}

fn default_port(port: &mut Value) {
    default_if_zero(port, "protocol", "TCP");
    if let Some(number) = int(port, "port") {
        default_if_zero(port, "targetPort", number);
    }
}

/// clusterIP and the first of clusterIPs are one field in two places.
pub(super) fn join_cluster_ips(spec: &mut Value) {
    let single = text(spec, "clusterIP").to_owned();
    let first = items(spec, "clusterIPs").first().and_then(Value::as_str).unwrap_or("").to_owned();
    if single.is_empty() && !first.is_empty() && !has(spec, "clusterIP") {
        set(spec, "clusterIP", first);
    } else if !single.is_empty() && is_empty(spec, "clusterIPs") {
        set(spec, "clusterIPs", json!([single]));
    }
}

pub(crate) fn is_headless(spec: &Value) -> bool {
    text(spec, "clusterIP") == "None"
}

/// The Service has neither an address nor a selector: its endpoints are written by hand, and may be of any family.
pub(super) fn is_unmanaged(spec: &Value) -> bool {
    is_headless(spec) && is_empty(spec, "selector")
}

/// The server settles the families when it allocates addresses. A Service that is written past it gets IPv4 here.
fn default_families(spec: &mut Value) {
    if text(spec, "type") != "ExternalName" && (is_empty(spec, "ipFamilies") || is_empty(spec, "ipFamilyPolicy")) {
        settle_families(spec, None, false);
    }
}

/// True if each port gets a node port without asking for one.
pub fn gets_node_ports(spec: &Value) -> bool {
    match text(spec, "type") {
        "LoadBalancer" => at(spec, "allocateLoadBalancerNodePorts") != false,
        kind => kind == "NodePort",
    }
}

/// Gives ports without a node port the one that the port of the same name had, unless the update gives it to another.
/// Ports that shared one keep sharing it. A load balancer that allocates no node ports gives up those that the update omits.
pub fn keep_node_ports(spec: &mut Value, old_spec: &Value) {
    if !gets_node_ports(spec) || !gets_node_ports(old_spec) {
        return;
    }
    let used: BTreeSet<i64> = &node_ports(spec) & &node_ports(old_spec);
    // Of several ports without a name the last one counts.
    let before: BTreeMap<&str, i64> =
        items(old_spec, "ports").iter().map(|port| (text(port, "name"), int(port, "nodePort").unwrap_or(0))).collect();
    for port in items_mut(spec, "ports").filter(|port| int(port, "nodePort").unwrap_or(0) == 0) {
        if let Some(number) = before.get(text(port, "name")).filter(|number| **number != 0 && !used.contains(number)) {
            set(port, "nodePort", *number);
        }
    }
}

fn node_ports(spec: &Value) -> BTreeSet<i64> {
    items(spec, "ports").iter().filter_map(|port| int(port, "nodePort")).filter(|port| *port != 0).collect()
}

/// A load balancer that sends requests only to nodes with endpoints asks each node at a port of its own whether it has some.
pub fn has_health_port(spec: &Value) -> bool {
    text(spec, "type") == "LoadBalancer" && text(spec, "externalTrafficPolicy") == "Local"
}

/// Carries over what was allocated, where the update does not say otherwise.
fn keep_allocated(spec: &mut Value, old: &Value) {
    let old_spec = at(old, "spec");
    if text(spec, "type") != "ExternalName" && text(old_spec, "type") != "ExternalName" {
        if is_empty(spec, "clusterIP") && is_empty(spec, "clusterIPs") {
            copy(spec, old_spec, "clusterIP");
            copy(spec, old_spec, "clusterIPs");
        }
        if is_empty(spec, "ipFamilies") {
            copy(spec, old_spec, "ipFamilies");
        }
        if !has(spec, "ipFamilyPolicy") {
            copy(spec, old_spec, "ipFamilyPolicy");
        }
    }
    keep_node_ports(spec, old_spec);
}

/// Drops what the new type has no use for, if the client did not change it itself.
fn drop_unused(spec: &mut Value, old: &Value) {
    let kind = text(spec, "type").to_owned();
    let old_spec = at(old, "spec");
    let health = "healthCheckNodePort";
    let is_local = kind == "LoadBalancer" && text(spec, "externalTrafficPolicy") == "Local";
    if !is_local && int(spec, health) == int(old_spec, health) {
        remove(spec, health);
    }
    let old_kind = text(old_spec, "type");
    let drop_same = |spec: &mut Value, key: &str| {
        if check::same(at(spec, key), at(old_spec, key)) {
            remove(spec, key);
        }
    };
    if is_reachable(old_spec) && !is_reachable(spec) {
        drop_same(spec, "externalTrafficPolicy");
    }
    if kind == "ExternalName" && old_kind != kind {
        let is_same = |key| check::same(at(spec, key), at(old_spec, key));
        // A client that knows only `clusterIP` clears the list with it.
        if is_same("clusterIP") || is_empty(spec, "clusterIP") && is_same("clusterIPs") {
            ["clusterIP", "clusterIPs"].iter().for_each(|key| remove(spec, key));
            // An invalid policy stays, to be refused.
            if ["Cluster", "Local"].contains(&text(spec, "internalTrafficPolicy")) {
                remove(spec, "internalTrafficPolicy");
            }
        }
        drop_same(spec, "ipFamilies");
        drop_same(spec, "ipFamilyPolicy");
    }
    if is_external(old_kind) && !is_external(&kind) {
        let before = node_ports(old_spec);
        for port in items_mut(spec, "ports") {
            if int(port, "nodePort").is_some_and(|number| before.contains(&number)) {
                remove(port, "nodePort");
            }
        }
    }
    if old_kind == "LoadBalancer" && kind != old_kind {
        drop_same(spec, "allocateLoadBalancerNodePorts");
        drop_same(spec, "loadBalancerClass");
    }
}

/// From outside the cluster.
fn is_reachable(spec: &Value) -> bool {
    let kind = text(spec, "type");
    is_external(kind) || (kind == "ClusterIP" && !is_empty(spec, "externalIPs"))
}

fn ports(object: &Value) -> String {
    let shown: Vec<String> = items(object, "spec.ports")
        .iter()
        .map(|port| {
            let (number, protocol) = (int(port, "port").unwrap_or(0), text(port, "protocol"));
            match int(port, "nodePort") {
                Some(node_port) if node_port > 0 => format!("{number}:{node_port}/{protocol}"),
                _ => format!("{number}/{protocol}"),
            }
        })
        .collect();
    if shown.is_empty() { NONE.into() } else { shown.join(",") }
}

fn external_addresses(object: &Value) -> String {
    let external: Vec<&str> = items(object, "spec.externalIPs").iter().filter_map(Value::as_str).collect();
    match text(object, "spec.type") {
        "ExternalName" => text(object, "spec.externalName").to_owned(),
        "ClusterIP" | "NodePort" if external.is_empty() => NONE.into(),
        "ClusterIP" | "NodePort" => external.join(","),
        "LoadBalancer" => {
            let mut addresses: Vec<&str> = items(object, "status.loadBalancer.ingress")
                .iter()
                .map(|ingress| if is_empty(ingress, "ip") { text(ingress, "hostname") } else { text(ingress, "ip") })
                .filter(|address| !address.is_empty())
                .collect();
            addresses.sort_unstable();
            addresses.dedup();
            addresses.extend(external);
            if addresses.is_empty() { "<pending>".into() } else { addresses.join(",") }
        }
        _ => UNKNOWN.into(),
    }
}

impl Resource for Services {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn default(&self, object: &mut Value) {
        let Some(spec) = child(object, "spec") else { return };
        default_affinity(spec);
        default_if_zero(spec, "type", "ClusterIP");
        items_mut(spec, "ports").for_each(default_port);
        let kind = text(spec, "type").to_owned();
        if is_reachable(spec) {
            default_if_zero(spec, "externalTrafficPolicy", "Cluster");
        }
        if is_external(&kind) || kind == "ClusterIP" {
            default_if_absent(spec, "internalTrafficPolicy", "Cluster");
        }
        if kind == "LoadBalancer" {
            default_if_absent(spec, "allocateLoadBalancerNodePorts", true);
        }
        let points = get_mut(object, "status").and_then(|status| get_mut(status, "loadBalancer"));
        for point in points.into_iter().flat_map(|balancer| items_mut(balancer, "ingress")) {
            if kind == "LoadBalancer" && !is_empty(point, "ip") {
                default_if_absent(point, "ipMode", "VIP");
            }
        }
    }

    fn prepare_for_create(&self, _context: &WriteContext, object: &mut Value) {
        set(object, "status", json!({"loadBalancer": {}}));
        if let Some(spec) = get_mut(object, "spec") {
            join_cluster_ips(spec);
            default_families(spec);
        }
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        strategy::separate_status(context, new, old);
        if context.subresource == "status" {
            return;
        }
        if let Some(spec) = get_mut(new, "spec") {
            keep_allocated(spec, old);
            drop_unused(spec, old);
            join_cluster_ips(spec);
            default_families(spec);
        }
        if text(new, "spec.type") != "LoadBalancer" {
            get_mut(new, "status").into_iter().for_each(|status| set(status, "loadBalancer", json!({})));
        }
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        service_validation::service(object, causes);
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        service_validation::update(new, old, causes);
    }

    fn fields(&self) -> &'static [&'static str] {
        &["spec.clusterIP", "spec.type"]
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        self.fields().contains(&path).then(|| text(object, path).to_owned())
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        keelstone_machinery::validation::dns1123_label(name)
    }

    fn allows_create_on_update(&self) -> bool {
        true
    }

    fn warnings(&self, new: &Value, _old: Option<&Value>) -> Vec<String> {
        warnings::service(new)
    }

    fn columns(&self) -> &'static [Column] {
        COLUMNS
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        vec![
            columns::name(object),
            text(object, "spec.type").into(),
            columns::or_none(text(object, "spec.clusterIP")),
            external_addresses(object).into(),
            ports(object).into(),
            columns::age(object, now_unix_s),
            columns::labels(object, "spec.selector").into(),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, context};

    fn created(mut object: Value) -> Value {
        Services.default(&mut object);
        Services.prepare_for_create(&context(""), &mut object);
        object
    }

    #[test]
    fn defaults_of_a_cluster_service() {
        assert_eq!(
            created(json!({"spec": {"ports": [{"port": 80}], "selector": {"a": "b"}}})),
            json!({
                "spec": {
                    "ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}], "selector": {"a": "b"},
                    "type": "ClusterIP", "sessionAffinity": "None", "internalTrafficPolicy": "Cluster",
                    "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack",
                },
                "status": {"loadBalancer": {}},
            })
        );
    }

    #[test]
    fn defaults_follow_the_type() {
        let headless = created(json!({"spec": {"clusterIP": "None"}}));
        assert_eq!(headless["spec"]["clusterIPs"], json!(["None"]));
        let node_port = created(json!({"spec": {"type": "NodePort", "ports": [{"port": 80}]}}));
        assert_eq!(node_port["spec"]["externalTrafficPolicy"], "Cluster");
        let external = created(json!({"spec": {"type": "ExternalName", "externalName": "x.org"}}));
        assert_eq!(external["spec"].get("ipFamilies"), None);
    }

    #[test]
    fn updates_keep_what_was_allocated() {
        let mut old = created(json!({"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30001}]}}));
        old["spec"]["clusterIP"] = "10.0.0.5".into();
        old["spec"]["clusterIPs"] = json!(["10.0.0.5"]);
        let mut unnamed = json!({"spec": {"type": "NodePort", "ports": [{"port": 80}]}});
        Services.default(&mut unnamed);
        Services.prepare_for_update(&context(""), &mut unnamed, &old);
        assert_eq!(unnamed["spec"]["ports"][0]["nodePort"], 30001);
        old["spec"]["ports"][0]["name"] = "a".into();
        let mut new =
            json!({"spec": {"type": "NodePort", "ports": [{"name": "a", "port": 80}, {"name": "b", "port": 81}]}});
        Services.default(&mut new);
        Services.prepare_for_update(&context(""), &mut new, &old);
        assert_eq!(new["spec"]["clusterIP"], "10.0.0.5");
        assert_eq!(new["spec"]["ports"][0]["nodePort"], 30001);
        assert_eq!(new["spec"]["ports"][1].get("nodePort"), None);
        let mut inner = old.clone();
        inner["spec"]["type"] = "ClusterIP".into();
        Services.default(&mut inner);
        Services.prepare_for_update(&context(""), &mut inner, &old);
        assert_eq!(inner["spec"]["ports"][0].get("nodePort"), None);
        assert_eq!(inner["spec"].get("externalTrafficPolicy"), None);
        assert_eq!(inner["spec"]["clusterIP"], "10.0.0.5");
    }

    #[test]
    fn only_a_load_balancer_keeps_its_addresses() {
        let mut old = created(json!({"spec": {"type": "LoadBalancer", "loadBalancerClass": "a.b/c"}}));
        old["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}, {"hostname": "a.b"}]}});
        Services.default(&mut old);
        assert_eq!(
            old["status"]["loadBalancer"]["ingress"],
            json!([{"ip": "192.0.2.1", "ipMode": "VIP"}, {"hostname": "a.b"}])
        );
        let mut new = old.clone();
        Services.prepare_for_update(&context(""), &mut new, &old);
        assert_eq!(new["status"], old["status"]);
        new["spec"]["type"] = "ClusterIP".into();
        Services.prepare_for_update(&context(""), &mut new, &old);
        assert_eq!(new["status"], json!({"loadBalancer": {}}));
        assert_eq!(new["spec"].get("loadBalancerClass"), None);
    }

    #[test]
    fn rows() {
        let mut object = created(json!({"metadata": {"name": "a"}, "spec": {
            "type": "NodePort", "ports": [{"port": 80, "nodePort": 30001}, {"port": 53, "protocol": "UDP"}], "selector": {"a": "b"}}}));
        object["spec"]["clusterIP"] = "10.0.0.5".into();
        let expected = ["a", "NodePort", "10.0.0.5", "<none>", "80:30001/TCP,53/UDP", "<unknown>", "a=b"];
        assert_eq!(cells(&Services, &object, 0), expected);
        let balancer = created(json!({"spec": {"type": "LoadBalancer"}}));
        assert_eq!(cells(&Services, &balancer, 0)[3], "<pending>");
        let external = created(json!({"spec": {"type": "ExternalName", "externalName": "x.org"}}));
        assert_eq!(cells(&Services, &external, 0)[2..5], ["<none>", "x.org", "<none>"]);
    }
}
