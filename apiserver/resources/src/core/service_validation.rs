//! The rules of services.

use std::collections::BTreeSet;

use keelstone_machinery::{field::Causes, meta};
use serde_json::{Value, json};

use super::service::has_health_port;
use crate::address;
use crate::check;
use crate::constants::SESSION_AFFINITY_S_MAX;
use crate::json::{at, has, int, is_empty, items, text};
use crate::load_balancer;

const NONE: &str = "None";
const TOPOLOGY_MODE: &str = "service.kubernetes.io/topology-mode";
const TOPOLOGY_HINTS: &str = "service.kubernetes.io/topology-aware-hints";
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const ONLY_FOR_BALANCERS: &str = "may only be used when `type` is 'LoadBalancer'";

pub fn service(object: &Value, causes: &mut Causes) {
    let kind = text(object, "spec.type");
    let cluster_ip = text(object, "spec.clusterIP");
    check::required_one_of(causes, "spec.type", kind, &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"]);
    if is_empty(object, "spec.ports") && cluster_ip != NONE && kind != "ExternalName" {
        check::required(causes, "spec.ports", "");
    }
    check_type(object, kind, cluster_ip, causes);
    check_ports(object, kind, causes);
    check::labels(causes, "spec.selector", object, "spec.selector");
    check_affinity(object, causes);
    check_addresses(object, kind, causes);
    check_traffic_policies(object, kind, causes);
    check_source_ranges(object, kind, causes);
    if let (Some(mode), Some(hints)) =
        (meta::annotation(object, TOPOLOGY_MODE), meta::annotation(object, TOPOLOGY_HINTS))
        && mode != hints
    {
        let detail = format!("must match annotations[{TOPOLOGY_HINTS}] when both are specified");
        check::invalid(causes, &format!("metadata.annotations[{TOPOLOGY_MODE}]"), &mode.into(), &detail);
    }
}

/// The clients that a load balancer admits are named in a field, or else in the annotation that came before it.
fn check_source_ranges(object: &Value, kind: &str, causes: &mut Causes) {
    let ranges = items(object, "spec.loadBalancerSourceRanges");
    let path = if !ranges.is_empty() {
        for (index, range) in ranges.iter().enumerate() {
            let path = format!("spec.LoadBalancerSourceRanges[{index}]");
            address::check_cidr(causes, &path, range.as_str().unwrap_or("").trim());
        }
        "spec.LoadBalancerSourceRanges".to_owned()
    } else if let Some(ranges) = meta::annotation(object, SOURCE_RANGES).map(str::trim) {
        let path = format!("metadata.annotations[{SOURCE_RANGES}]");
        for range in ranges.split(',').filter(|_| !ranges.is_empty()) {
            address::check_cidr(causes, &path, range.trim());
        }
        path
    } else {
        return;
    };
    if kind != "LoadBalancer" {
        check::forbidden(causes, &path, ONLY_FOR_BALANCERS);
    }
}

fn check_type(object: &Value, kind: &str, cluster_ip: &str, causes: &mut Causes) {
    match kind {
        "LoadBalancer" | "NodePort" if cluster_ip == NONE => {
            let detail = format!("may not be set to 'None' for {kind} services");
            check::invalid(causes, "spec.clusterIPs[0]", &NONE.into(), &detail);
        }
        "ExternalName" => {
            if !cluster_ip.is_empty() {
                check::forbidden(causes, "spec.clusterIPs", "may not be set for ExternalName services");
            }
            let name = text(object, "spec.externalName");
            let name = name.strip_suffix('.').unwrap_or(name);
            if name.is_empty() {
                check::required(causes, "spec.externalName", "");
            } else {
                check::dns_subdomain(causes, "spec.externalName", name);
            }
        }
        _ => {}
    }
}

fn check_ports(object: &Value, kind: &str, causes: &mut Causes) {
    let ports = items(object, "spec.ports");
    let (mut names, mut numbers, mut node_ports) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (index, port) in ports.iter().enumerate() {
        let path = format!("spec.ports[{index}]");
        let (name, protocol) = (text(port, "name"), text(port, "protocol"));
        if name.is_empty() && ports.len() > 1 {
            check::required(causes, &format!("{path}.name"), "");
        } else if !name.is_empty() {
            check::dns_label(causes, &format!("{path}.name"), name);
            if !names.insert(name) {
                check::duplicate(causes, &format!("{path}.name"), name);
            }
        }
        let number = int(port, "port").unwrap_or(0);
        check::port(causes, &format!("{path}.port"), number);
        check::protocol(causes, &format!("{path}.protocol"), protocol);
        check::port_or_name(causes, &format!("{path}.targetPort"), at(port, "targetPort"));
        if has(port, "appProtocol") {
            check::qualified_name(causes, &format!("{path}.appProtocol"), text(port, "appProtocol"));
        }
        if !numbers.insert((number, protocol)) {
            causes.duplicate(&path.as_str().into(), json!({"port": number, "protocol": protocol}));
        }
        let node_port = int(port, "nodePort").unwrap_or(0);
        if node_port == 0 {
            continue;
        }
        if kind == "ClusterIP" {
            let detail = format!("may not be used when `type` is '{kind}'");
            check::forbidden(causes, &format!("{path}.nodePort"), &detail);
        }
        if !node_ports.insert((node_port, protocol)) {
            causes.duplicate(&format!("{path}.nodePort").as_str().into(), node_port);
        }
    }
}

fn check_affinity(object: &Value, causes: &mut Causes) {
    let affinity = text(object, "spec.sessionAffinity");
    check::required_one_of(causes, "spec.sessionAffinity", affinity, &["ClientIP", "None"]);
    let timeout = int(object, "spec.sessionAffinityConfig.clientIP.timeoutSeconds");
    if let Some(timeout) = timeout.filter(|t| !(1..=SESSION_AFFINITY_S_MAX).contains(t)) {
        let path = "spec.sessionAffinityConfig.clientIP.timeoutSeconds";
        let detail = format!("must be greater than 0 and less than {SESSION_AFFINITY_S_MAX}");
        check::invalid(causes, path, &timeout.into(), &detail);
    }
}

fn check_addresses(object: &Value, kind: &str, causes: &mut Causes) {
    for (index, external) in items(object, "spec.externalIPs").iter().enumerate() {
        let (path, external) = (format!("spec.externalIPs[{index}]"), external.as_str().unwrap_or(""));
        if let Some(ip) = address::check_ip(causes, &path, external) {
            address::check_routable(causes, &path, ip);
        }
    }
    if kind == "ExternalName" {
        for path in ["spec.ipFamilies", "spec.ipFamilyPolicy"].into_iter().filter(|path| !is_empty(object, path)) {
            check::forbidden(causes, path, "may not be set for ExternalName services");
        }
        return;
    }
    check_families(at(object, "spec"), causes);
}

/// The policy, the families and an address of each, without regard to the cluster.
pub(super) fn check_families(spec: &Value, causes: &mut Causes) {
    check_family_names(spec, causes);
    check_cluster_ips(spec, causes);
}

fn check_family_names(spec: &Value, causes: &mut Causes) {
    if has(spec, "ipFamilyPolicy") {
        let policies = ["PreferDualStack", "RequireDualStack", "SingleStack"];
        check::one_of(causes, "spec.ipFamilyPolicy", text(spec, "ipFamilyPolicy"), &policies);
    }
    let mut families = BTreeSet::new();
    for (index, family) in items(spec, "ipFamilies").iter().enumerate() {
        let (path, name) = (format!("spec.ipFamilies[{index}]"), family.as_str().unwrap_or(""));
        check::one_of(causes, &path, name, &["IPv4", "IPv6"]);
        if !families.insert(name) {
            check::duplicate(causes, &path, name);
        }
    }
}

/// One address of each family, in the order of `ipFamilies`; or `None`.
fn check_cluster_ips(spec: &Value, causes: &mut Causes) {
    let (path, list) = ("spec.clusterIPs", at(spec, "clusterIPs"));
    let addresses: Vec<&str> = items(spec, "clusterIPs").iter().map(|ip| ip.as_str().unwrap_or("")).collect();
    match (text(spec, "clusterIP"), addresses.first()) {
        ("", Some(_)) => check::invalid(causes, path, list, "must be empty when `clusterIP` is not specified"),
        (single, Some(first)) if single != *first => {
            check::invalid(causes, path, list, "first value must match `clusterIP`")
        }
        _ => {}
    }
    let is_headless = addresses.first() == Some(&NONE);
    if is_headless && addresses.len() > 1 {
        check::invalid(causes, path, list, "'None' must be the first and only value");
    }
    let numbered = addresses.iter().enumerate().skip(is_headless.into());
    let parsed: Vec<_> =
        numbered.map(|(index, ip)| address::check_ip(causes, &format!("{path}[{index}]"), ip)).collect();
    if addresses.len() > 2 {
        return check::invalid(causes, path, list, "may only hold up to 2 values");
    }
    let Some(parsed) = parsed.into_iter().collect::<Option<Vec<_>>>().filter(|_| !is_headless) else { return };
    if matches!(parsed[..], [first, second] if first.is_ipv4() == second.is_ipv4()) {
        check::invalid(causes, path, list, "may specify no more than one IP for each IP family");
    }
    for (index, (ip, family)) in parsed.iter().zip(items(spec, "ipFamilies")).enumerate() {
        let other = if ip.is_ipv4() { "IPv6" } else { "IPv4" };
        if family == other {
            let detail = format!("expected an {other} value as indicated by `ipFamilies[{index}]`");
            check::invalid(causes, &format!("{path}[{index}]"), &addresses[index].into(), &detail);
        }
    }
}

fn check_traffic_policies(object: &Value, kind: &str, causes: &mut Causes) {
    let external = text(object, "spec.externalTrafficPolicy");
    let reachable =
        matches!(kind, "NodePort" | "LoadBalancer") || kind == "ClusterIP" && !is_empty(object, "spec.externalIPs");
    if !external.is_empty() {
        if reachable {
            check::one_of(causes, "spec.externalTrafficPolicy", external, &["Cluster", "Local"]);
        } else {
            let detail = "may only be set for externally-accessible services";
            check::invalid(causes, "spec.externalTrafficPolicy", &external.into(), detail);
        }
    } else if reachable {
        check::required(causes, "spec.externalTrafficPolicy", "");
    }
    let internal = text(object, "spec.internalTrafficPolicy");
    if has(object, "spec.internalTrafficPolicy") {
        check::one_of(causes, "spec.internalTrafficPolicy", internal, &["Cluster", "Local"]);
    }
    if has(object, "spec.trafficDistribution") {
        let known = ["PreferClose", "PreferSameNode", "PreferSameZone"];
        check::one_of(causes, "spec.trafficDistribution", text(object, "spec.trafficDistribution"), &known);
    }
    let health = "spec.healthCheckNodePort";
    if let Some(port) = int(object, health).filter(|port| *port != 0) {
        if kind == "LoadBalancer" && external == "Local" {
            check::port(causes, health, port);
        } else {
            let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            check::invalid(causes, health, &port.into(), detail);
        }
    }
    let class = "spec.loadBalancerClass";
    match has(object, class) {
        true if kind != "LoadBalancer" => {
            check::forbidden(causes, class, ONLY_FOR_BALANCERS);
        }
        true => check::qualified_name(causes, class, text(object, class)),
        false => {}
    }
    if kind != "LoadBalancer" && has(object, "spec.allocateLoadBalancerNodePorts") {
        check::forbidden(causes, "spec.allocateLoadBalancerNodePorts", ONLY_FOR_BALANCERS);
    }
}

fn check_points(object: &Value, points: &str, causes: &mut Causes) {
    load_balancer::check(object, points, causes);
    for (index, point) in items(object, points).iter().enumerate() {
        let path = format!("{points}[{index}].ipMode");
        match (is_empty(point, "ip"), has(point, "ipMode")) {
            (true, true) => check::forbidden(causes, &path, "may not be specified when `ip` is not set"),
            (false, false) => check::required(causes, &path, "must be specified when `ip` is set"),
            (false, true) => check::one_of(causes, &path, text(point, "ipMode"), &["Proxy", "VIP"]),
            (true, false) => {}
        }
    }
}

/// The cluster address stays for as long as the service is of a type that has one.
pub fn update(new: &Value, old: &Value, causes: &mut Causes) {
    let points = "status.loadBalancer.ingress";
    if !check::same(at(new, points), at(old, points)) {
        if text(new, "spec.type") == "LoadBalancer" {
            check_points(new, points, causes);
        } else if !is_empty(new, points) {
            check::forbidden(causes, points, "may only be used when `spec.type` is 'LoadBalancer'");
        }
    }
    let class = "spec.loadBalancerClass";
    if [new, old].iter().all(|service| text(service, "spec.type") == "LoadBalancer") && at(new, class) != at(old, class)
    {
        check::invalid(causes, class, at(new, class), "may not change once set");
    }
    let health = "spec.healthCheckNodePort";
    let has_port = |service: &Value| has_health_port(at(service, "spec")) && int(service, health).unwrap_or(0) != 0;
    if has_port(new) && has_port(old) && int(new, health) != int(old, health) {
        check::forbidden(causes, health, "field is immutable");
    }
    let external = |object| text(object, "spec.type") == "ExternalName";
    if external(new) || external(old) || is_empty(old, "spec.clusterIP") {
        return;
    }
    check_kept(new, old, "spec.clusterIPs", "clusterIP", causes);
    if [new, old].iter().all(|service| text(service, "spec.clusterIP") != NONE) {
        check_kept(new, old, "spec.ipFamilies", "ipFamily", causes);
    }
}

/// A list with an item for each family may gain its second item, or lose it by becoming SingleStack.
fn check_kept(new: &Value, old: &Value, path: &str, item: &str, causes: &mut Causes) {
    let (now, before) = (items(new, path), items(old, path));
    for (index, _) in now.iter().zip(before).enumerate().take(2).filter(|(_, (now, before))| now != before) {
        check::invalid(causes, &format!("{path}[{index}]"), at(new, path), "may not change once set");
    }
    if now.len() == 1 && before.len() > 1 && text(new, "spec.ipFamilyPolicy") != "SingleStack" {
        let detail = format!("must be set to 'SingleStack' when releasing the secondary {item}");
        check::invalid(causes, "spec.ipFamilyPolicy", at(new, "spec.ipFamilyPolicy"), &detail);
    }
}

#[cfg(test)]
mod tests {
    use crate::core::service::Services;
    use crate::testing::{errors, update_errors};
    use serde_json::json;

    #[test]
    fn ports() {
        let of = |spec| errors(&Services, json!({"spec": spec}));
        assert_eq!(of(json!({})), vec!["spec.ports: Required value"]);
        assert!(of(json!({"clusterIP": "None"})).is_empty());
        assert_eq!(
            of(json!({"ports": [{"port": 80, "name": "a"}, {"port": 80, "nodePort": 30000}]})),
            vec![
                "spec.ports[1].name: Required value",
                "spec.ports[1]: Duplicate value: {\"port\":80,\"protocol\":\"TCP\"}",
                "spec.ports[1].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'",
            ]
        );
        assert_eq!(
            of(json!({"ports": [{"port": 0, "targetPort": "x"}]})),
            vec!["spec.ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive"]
        );
    }

    #[test]
    fn types() {
        let of = |spec| errors(&Services, json!({"spec": spec}));
        assert_eq!(of(json!({"type": "ExternalName"})), vec!["spec.externalName: Required value"]);
        assert!(of(json!({"type": "X", "ports": [{"port": 1}]}))[0].starts_with("spec.type: Unsupported value: \"X\""));
        assert_eq!(of(json!({"type": "NodePort", "clusterIP": "None"})).len(), 1);
    }

    #[test]
    fn affinity_at_the_limit() {
        let of = |timeout: i64| {
            let config = json!({"clientIP": {"timeoutSeconds": timeout}});
            errors(
                &Services,
                json!({"spec": {"ports": [{"port": 1}], "sessionAffinity": "ClientIP", "sessionAffinityConfig": config}}),
            )
        };
        assert!(of(86_400).is_empty() && of(1).is_empty());
        assert_eq!((of(86_401).len(), of(0).len()), (1, 1));
    }

    #[test]
    fn the_address_stays() {
        let spec =
            |address: &str| json!({"spec": {"type": "ClusterIP", "clusterIP": address, "clusterIPs": [address]}});
        assert_eq!(
            update_errors(&Services, spec("10.0.0.2"), spec("10.0.0.1")),
            vec!["spec.clusterIPs[0]: Invalid value: [\"10.0.0.2\"]: may not change once set"]
        );
        assert!(update_errors(&Services, spec("10.0.0.1"), spec("10.0.0.1")).is_empty());
    }
}
