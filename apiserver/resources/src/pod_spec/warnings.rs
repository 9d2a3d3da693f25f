//! Warnings for pods and pod templates: settings that are accepted, but surely not meant.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::validation;
use serde_json::Value;

use super::annotations::{CONTAINER_SECCOMP, POD_SECCOMP};
use super::{app_armor, containers, overlaps};
use crate::check::Child;
use crate::json::{at, entries, has, int, is_empty, items, text};
use crate::warnings::{fractional, ip, node_label, node_selector_term};

const OLD_ANNOTATIONS: [(&str, &str); 3] = [
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    ("security.alpha.kubernetes.io/sysctls", "non-functional in v1.11+; use the \"sysctls\" field instead"),
    ("security.alpha.kubernetes.io/unsafe-sysctls", "non-functional in v1.11+; use the \"sysctls\" field instead"),
];
const OLD_VOLUMES: [(&str, &str); 9] = [
    ("photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    ("gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "deprecated in v1.22, non-functional in v1.25+"),
    ("storageos", "deprecated in v1.22, non-functional in v1.25+"),
    ("quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    ("glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    ("cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    ("rbd", "deprecated in v1.28, non-functional in v1.31+"),
];
const FIELD_INSTEAD: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";

/// Warnings of a pod, or of the template at `path`.
pub fn of(pod: &Value, path: &str) -> Vec<String> {
    let base = if path.is_empty() { String::new() } else { format!("{path}.") };
    let mut out = Vec::new();
    of_scheduling(at(pod, "spec"), &format!("{base}spec"), &mut out);
    for (annotation, why) in OLD_ANNOTATIONS {
        if at(pod, "metadata.annotations").get(annotation).is_some() {
            out.push(format!("{base}metadata.annotations[{annotation}]: {why}"));
        }
    }
    of_spec(at(pod, "spec"), &format!("{base}spec"), &mut out);
    of_annotations(pod, &base, &mut out);
    of_ports(at(pod, "spec"), &format!("{base}spec"), &mut out);
    out
}

fn of_scheduling(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (label, _) in entries(spec, "nodeSelector") {
        out.extend(node_label(label).map(|why| format!("{path}.nodeSelector[{label}]: {why}")));
    }
    let (node, required, preferred) = (
        at(spec, "affinity.nodeAffinity"),
        "requiredDuringSchedulingIgnoredDuringExecution",
        "preferredDuringSchedulingIgnoredDuringExecution",
    );
    for (index, term) in items(at(node, required), "nodeSelectorTerms").iter().enumerate() {
        let path = format!("{path}.affinity.nodeAffinity.{required}.nodeSelectorTerms[{index}]");
        node_selector_term(term, false, &path, out);
    }
    for (index, term) in items(node, preferred).iter().enumerate() {
        let path = format!("{path}.affinity.nodeAffinity.{preferred}[{index}].preference");
        node_selector_term(at(term, "preference"), true, &path, out);
    }
    let no_match = "a null labelSelector results in matching no pod";
    for (index, constraint) in items(spec, "topologySpreadConstraints").iter().enumerate() {
        let (path, key) = (format!("{path}.topologySpreadConstraints[{index}]"), text(constraint, "topologyKey"));
        out.extend(node_label(key).map(|why| format!("{path}.topologyKey: {key} is {why}")));
        if !has(constraint, "labelSelector") {
            out.push(format!("{path}.labelSelector: {no_match}"));
        }
    }
    for kind in ["podAffinity", "podAntiAffinity"].into_iter().filter(|kind| has(at(spec, "affinity"), kind)) {
        let terms = |list: &str, term: &str| {
            let of = format!("affinity.{kind}.{list}");
            let lacking = |(_, item): &(usize, &Value)| !has(item, &format!("{term}labelSelector"));
            let wrong = items(spec, &of).iter().enumerate().filter(lacking);
            wrong.map(|(index, _)| format!("{path}.{of}[{index}].{term}labelSelector: {no_match}")).collect::<Vec<_>>()
        };
        out.extend(terms(required, ""));
        out.extend(terms(preferred, "podAffinityTerm."));
    }
}

fn of_spec(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (index, volume) in items(spec, "volumes").iter().enumerate() {
        let path = format!("{path}.volumes[{index}]");
        let old = OLD_VOLUMES.iter().filter(|(kind, _)| has(volume, kind));
        // One name is written otherwise in the texts.
        let shown = |kind: &&str| if *kind == "storageos" { "storageOS".to_owned() } else { (*kind).to_owned() };
        out.extend(old.map(|(kind, why)| format!("{path}.{}: {why}", shown(kind))));
        if let claim @ Value::Object(_) = at(volume, "ephemeral.volumeClaimTemplate.spec") {
            crate::warnings::claim(claim, &format!("{path}.ephemeral.volumeClaimTemplate.spec"), out);
        }
        overlaps::of(volume, out);
    }
    for (list, key) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut seen = BTreeSet::new();
        for (index, item) in items(spec, list).iter().enumerate() {
            let name = text(item, key);
            if !seen.insert(name) {
                out.push(format!("{path}.{list}[{index}].{key}: duplicate {key} {name:?}"));
            }
        }
    }
    for (index, secret) in items(spec, "imagePullSecrets").iter().enumerate() {
        if is_empty(secret, "name") {
            out.push(format!("{path}.imagePullSecrets[{index}].name: invalid empty name \"\""));
        }
    }
    fractional(at(spec, "overhead"), &format!("{path}.overhead"), &["memory", "ephemeral-storage"], out);
    if int(spec, "terminationGracePeriodSeconds").is_some_and(|seconds| seconds < 0) {
        let why = "must be >= 0; negative values are invalid and will be treated as 1";
        out.push(format!("{path}.terminationGracePeriodSeconds: {why}"));
    }
    for (index, server) in items(spec, "dnsConfig.nameservers").iter().enumerate() {
        out.extend(ip(&format!("{path}.dnsConfig.nameservers[{index}]"), server));
    }
    for (index, alias) in items(spec, "hostAliases").iter().enumerate() {
        out.extend(ip(&format!("{path}.hostAliases[{index}].ip"), at(alias, "ip")));
    }
}

fn of_annotations(pod: &Value, base: &str, out: &mut Vec<String>) {
    let (annotations, security) = (at(pod, "metadata.annotations"), at(pod, "spec.securityContext"));
    if annotations.get(POD_SECCOMP).is_some() && !has(security, "seccompProfile") {
        out.push(format!("{base}metadata.annotations[{POD_SECCOMP}]: {FIELD_INSTEAD}"));
    }
    if !base.is_empty() {
        out.extend(app_armor::warnings(pod, base));
    }
    for (path, container) in containers(at(pod, "spec"), &format!("{base}spec")) {
        let key = format!("{CONTAINER_SECCOMP}{}", text(container, "name"));
        if annotations.get(&key).is_some() && !has(container, "securityContext.seccompProfile") {
            out.push(format!("{base}metadata.annotations[{key}]: {FIELD_INSTEAD}"));
        }
        for amount in ["memory", "ephemeral-storage"] {
            for list in ["resources.limits", "resources.requests"] {
                fractional(at(container, list), &path.child(list), &[amount], out);
            }
        }
        of_variables(container, &path, out);
    }
}

/// A variable that is given twice is lost in an apply, unless the later value is made of the former.
fn of_variables(container: &Value, path: &str, out: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    for (index, variable) in items(container, "env").iter().enumerate() {
        let (name, value) = (text(variable, "name"), text(variable, "value"));
        let reference = format!("$({name})");
        let extends = !has(variable, "valueFrom") && value != reference && value.contains(&reference);
        if !seen.insert(name) && !extends {
            let why = "which may be dropped when using apply";
            out.push(format!("{path}.env[{index}]: hides previous definition of {name:?}, {why}"));
        }
    }
}

fn of_ports(spec: &Value, path: &str, out: &mut Vec<String>) {
    // The path of the first definition of each port of a container: with a port and an address of the host, with a port of the
    // host and with or without an address, and with or without a port of the host.
    let (mut by_address, mut by_number, mut by_use) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    let all: Vec<_> = containers(spec, path).collect();
    let ports = || {
        all.iter().flat_map(|(path, container)| {
            items(container, "ports")
                .iter()
                .enumerate()
                .map(move |(index, port)| (format!("{path}.ports[{index}]"), port))
        })
    };
    for (path, port) in ports() {
        let (host, address) = (int(port, "hostPort").unwrap_or(0), text(port, "hostIP"));
        if !address.is_empty() && host == 0 {
            let (name, number) = (text(port, "name"), int(port, "containerPort").unwrap_or(0));
            let shown = format!("{{Name:{name} HostPort:0 ContainerPort:{number} Protocol:{}", text(port, "protocol"));
            out.push(format!("{path}: hostIP set without hostPort: {shown} HostIP:{address}}}"));
        }
        let own = (int(port, "containerPort"), text(port, "protocol"));
        let other_address = if host == 0 { "overlapping" } else { "dangerously ambiguous" };
        for (what, first) in [
            ("duplicate", by_address.get(&(own, host, address))),
            ("overlapping", by_use.get(&(own, host != 0))),
            (other_address, by_number.get(&(own, host, !address.is_empty()))),
        ] {
            out.extend(first.map(|first: &String| format!("{path}: {what} port definition with {first}")));
        }
        by_address.entry((own, host, address)).or_insert_with(|| path.clone());
        by_number.entry((own, host, address.is_empty())).or_insert_with(|| path.clone());
        by_use.entry((own, host == 0)).or_insert(path);
    }
    let mut names: BTreeMap<&str, String> = BTreeMap::new();
    for (path, port) in ports().filter(|(_, port)| !is_empty(port, "name")) {
        let name = text(port, "name");
        match names.get(name) {
            Some(first) => out.push(format!(
                "{path}: duplicate port name {name:?} with {first}, services and probes that select ports by name will use {first}"
            )),
            None => drop(names.insert(name, path)),
        }
    }
}

/// The warning of a name that hosts cannot have; `whose` says where it is used.
pub fn name(object: &Value, whose: &str) -> Option<String> {
    let wrong = validation::dns1123_label(text(object, "metadata.name"));
    let why = "which can result in surprising behavior; a DNS label is recommended";
    (!wrong.is_empty()).then(|| format!("metadata.name: this is used in {whose}, {why}: [{}]", wrong.join(" ")))
}

/// Warnings of the template at `path`, unless nothing that counts has changed.
pub fn changed(new: &Value, old: Option<&Value>, path: &str) -> Vec<String> {
    match old {
        Some(old) if at(new, "metadata.generation") == at(old, "metadata.generation") => Vec::new(),
        _ => of(at(new, path), path),
    }
}

/// The warnings for a workload whose pods bear its name.
pub fn workload(new: &Value, old: Option<&Value>, path: &str) -> Vec<String> {
    let name = if old.is_none() { name(new, "Pod names and hostnames") } else { None };
    name.into_iter().chain(changed(new, old, path)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_plain_pod_is_nothing_to_warn_of() {
        let pod = json!({"metadata": {"name": "a"}, "spec": {"containers": [{"name": "c", "image": "i",
            "env": [{"name": "A", "value": "1"}, {"name": "A", "value": "$(A)2"}],
            "ports": [{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 53, "protocol": "TCP"}]}]}});
        assert_eq!(of(&pod, ""), [""; 0]);
        assert_eq!(name(&pod, "x"), None);
    }

    #[test]
    fn paths_are_those_of_the_template() {
        let template = json!({"spec": {"nodeSelector": {"beta.kubernetes.io/os": "linux"}}});
        let text = "spec.template.spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use \"kubernetes.io/os\" instead";
        assert_eq!(of(&template, "spec.template"), [text]);
    }

    #[test]
    fn a_repeated_port_is_warned_of_once() {
        let ports = vec![json!({"containerPort": 80}); 1000];
        assert_eq!(of(&json!({"spec": {"containers": [{"ports": ports}]}}), "").len(), 999);
    }
}
