//! Warnings that several kinds share: addresses that are written oddly, labels of nodes that have new names, fractions
//! of bytes.

use std::net::IpAddr;

use keelstone_machinery::{quantity::Quantity, validation};
use serde_json::Value;

use crate::address::{self, Cidr};
use crate::core::service::is_headless;
use crate::json::{at, has, is_empty, items, text};

const OLD_NODE_LABELS: [(&str, &str); 8] = [
    ("beta.kubernetes.io/arch", "deprecated since v1.14; use \"kubernetes.io/arch\" instead"),
    ("beta.kubernetes.io/os", "deprecated since v1.14; use \"kubernetes.io/os\" instead"),
    (
        "failure-domain.beta.kubernetes.io/region",
        "deprecated since v1.17; use \"topology.kubernetes.io/region\" instead",
    ),
    ("failure-domain.beta.kubernetes.io/zone", "deprecated since v1.17; use \"topology.kubernetes.io/zone\" instead"),
    ("beta.kubernetes.io/instance-type", "deprecated since v1.17; use \"node.kubernetes.io/instance-type\" instead"),
    ("app.kubernetes.io/created-by", "deprecated since v1.9"),
    ("scheduler.alpha.kubernetes.io/preferAvoidPods", "deprecated since v1.22; use Taints and Tolerations instead"),
    ("node-role.kubernetes.io/master", "use \"node-role.kubernetes.io/control-plane\" instead"),
];

/// The warning for a node's label that nobody should select by any more.
pub fn node_label(label: &str) -> Option<&'static str> {
    OLD_NODE_LABELS.iter().find(|(old, _)| *old == label).map(|(_, why)| *why)
}

pub fn node_selector_term(term: &Value, with_values: bool, path: &str, out: &mut Vec<String>) {
    for (index, expression) in items(term, "matchExpressions").iter().enumerate() {
        let (path, key) = (format!("{path}.matchExpressions[{index}]"), text(expression, "key"));
        out.extend(node_label(key).map(|why| format!("{path}.key: {key} is {why}")));
        for (index, value) in items(expression, "values").iter().enumerate().filter(|_| with_values) {
            let value = value.as_str().unwrap_or_default();
            let wrong = validation::label_value(value).into_iter();
            out.extend(wrong.map(|why| format!("{path}.values[{index}]: {value} is invalid, {why}")));
        }
    }
}

/// Amounts of bytes that are no whole numbers.
pub fn fractional(amounts: &Value, path: &str, names: &[&str], out: &mut Vec<String>) {
    for name in names {
        let Some(amount) = amounts.get(name).and_then(|amount| Quantity::from_value(amount).ok()) else { continue };
        if amount.milli() != amount.rounded_up().milli() {
            let why = format!("fractional byte value \"{amount}\" is invalid, must be an integer");
            out.push(format!("{path}[{name}]: {why}"));
        }
    }
}

/// Of a claim's specification.
pub fn claim(spec: &Value, path: &str, out: &mut Vec<String>) {
    for list in ["requests", "limits"] {
        fractional(at(spec, &format!("resources.{list}")), &format!("{path}.resources.{list}"), &["storage"], out);
    }
}

/// An address that programs read in several ways.
pub fn ip(path: &str, address: &Value) -> Option<String> {
    let given = address.as_str()?;
    let (known, strict) = (address::parse(given)?, given.parse::<IpAddr>().ok());
    let canonical = known.to_canonical();
    if strict.is_none() || canonical != known {
        return Some(format!("{path}: non-standard IP address {given:?} is invalid: use \"{canonical}\""));
    }
    let is_odd = known.is_ipv6() && known.to_string() != given;
    is_odd.then(|| format!("{path}: IPv6 address {given:?} should be in RFC 5952 canonical format (\"{known}\")"))
}

/// A range of addresses that programs read in several ways.
pub fn range(path: &str, range: &Value) -> Option<String> {
    let given = range.as_str()?;
    let (cidr, (address, _)) = (Cidr::parse(given)?, given.split_once('/')?);
    let (known, first, bits, size) = (cidr.address, cidr.network(), cidr.prefix_length, cidr.address_bits());
    if first != known {
        let why = format!("is ambiguous in this context (should be \"{first}/{bits}\" or \"{known}/{size}\"?)");
        return Some(format!("{path}: CIDR value {given:?} {why}"));
    }
    if address.parse::<IpAddr>().is_err() || known.to_canonical() != known {
        return Some(format!("{path}: non-standard CIDR value {given:?} is invalid: use \"{first}/{bits}\""));
    }
    let is_odd = known.is_ipv6() && known.to_string() != address;
    let why = "should be in RFC 5952 canonical format";
    is_odd.then(|| format!("{path}: IPv6 CIDR value {given:?} {why} (\"{known}/{bits}\")"))
}

/// Of a volume.
pub fn volume(volume: &Value) -> Vec<String> {
    const ANNOTATIONS: [(&str, &str); 2] = [
        (
            "volume.beta.kubernetes.io/storage-class",
            "deprecated since v1.8; use \"storageClassName\" attribute instead",
        ),
        ("volume.beta.kubernetes.io/mount-options", "deprecated since v1.31; use \"mountOptions\" attribute instead"),
    ];
    const SOURCES: [(&str, &str); 6] = [
        ("cephfs", "cephfs: deprecated in v1.28, non-functional in v1.31+"),
        ("photonPersistentDisk", "photonPersistentDisk: deprecated in v1.11, non-functional in v1.16+"),
        ("scaleIO", "scaleIO: deprecated in v1.16, non-functional in v1.22+"),
        ("storageos", "storageOS: deprecated in v1.22, non-functional in v1.25+"),
        ("glusterfs", "glusterfs: deprecated in v1.25, non-functional in v1.26+"),
        ("rbd", "rbd: deprecated in v1.28, non-functional in v1.31+"),
    ];
    let (annotations, spec) = (at(volume, "metadata.annotations"), at(volume, "spec"));
    let given = ANNOTATIONS.iter().filter(|(annotation, _)| annotations.get(annotation).is_some());
    let mut out: Vec<String> = given.map(|(old, why)| format!("metadata.annotations[{old}]: {why}")).collect();
    if text(spec, "persistentVolumeReclaimPolicy") == "Recycle" {
        let why = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.";
        out.push(format!("spec.persistentVolumeReclaimPolicy: {why}"));
    }
    for (index, term) in items(spec, "nodeAffinity.required.nodeSelectorTerms").iter().enumerate() {
        node_selector_term(term, false, &format!("spec.nodeAffinity.required.nodeSelectorTerms[{index}]"), &mut out);
    }
    let sources = SOURCES.iter().filter(|(source, _)| has(spec, source));
    out.extend(sources.map(|(_, why)| format!("spec.{why}")));
    out
}

/// Of a Service.
pub fn service(service: &Value) -> Vec<String> {
    let mut out = Vec::new();
    let (spec, kind) = (at(service, "spec"), text(service, "spec.type"));
    let old = "service.kubernetes.io/topology-aware-hints";
    if at(service, "metadata.annotations").get(old).is_some() {
        out.push(format!("annotation {old} is deprecated, please use service.kubernetes.io/topology-mode instead"));
    }
    let is_headless = kind == "ClusterIP" && is_headless(spec);
    let has_external = !is_empty(spec, "externalIPs");
    if is_headless {
        let unused = [
            (!is_empty(spec, "loadBalancerIP"), "spec.loadBalancerIP"),
            (has_external, "spec.externalIPs"),
            (text(spec, "sessionAffinity") != "None", "spec.SessionAffinity"),
        ];
        let unused = unused.into_iter().filter(|(is_set, _)| *is_set);
        out.extend(unused.map(|(_, field)| format!("{field} is ignored for headless services")));
    }
    for list in ["clusterIPs", "externalIPs"] {
        let all = items(spec, list).iter().enumerate();
        out.extend(all.filter_map(|(index, address)| ip(&format!("spec.{list}[{index}]"), address)));
    }
    if has_external && !is_headless && kind != "ExternalName" {
        out.push("spec.externalIPs is deprecated and may no longer be implemented in some clusters".into());
    }
    out.extend(ip("spec.loadBalancerIP", at(spec, "loadBalancerIP")));
    if kind == "ExternalName" && has_external {
        out.push("spec.externalIPs is ignored when spec.type is \"ExternalName\"".into());
    }
    if kind != "ExternalName" && !is_empty(spec, "externalName") {
        out.push("spec.externalName is ignored when spec.type is not \"ExternalName\"".into());
    }
    if text(spec, "trafficDistribution") == "PreferClose" {
        out.push("spec.trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"".into());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn odd_addresses_are_named() {
        let of = |address: &str| ip("x", &json!(address)).unwrap_or_default();
        assert_eq!(of("10.0.0.1"), "");
        assert_eq!(of("fd00::1"), "");
        assert_eq!(of("10.0.0.010"), "x: non-standard IP address \"10.0.0.010\" is invalid: use \"10.0.0.10\"");
        assert_eq!(of("::ffff:1.2.3.4"), "x: non-standard IP address \"::ffff:1.2.3.4\" is invalid: use \"1.2.3.4\"");
        assert_eq!(of("FD00::1"), "x: IPv6 address \"FD00::1\" should be in RFC 5952 canonical format (\"fd00::1\")");
        assert_eq!(of("name"), "");
    }

    #[test]
    fn odd_ranges_are_named() {
        let of = |given: &str| range("x", &json!(given)).unwrap_or_default();
        assert_eq!(of("10.0.0.0/8") + &of("fd00::/8") + &of("0.0.0.0/0") + &of("::/0") + &of("10.0.0.0/33"), "");
        let text =
            "x: CIDR value \"10.0.0.1/8\" is ambiguous in this context (should be \"10.0.0.0/8\" or \"10.0.0.1/32\"?)";
        assert_eq!(of("10.0.0.1/8"), text);
    }
}
