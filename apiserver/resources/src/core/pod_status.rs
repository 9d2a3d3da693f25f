//! The rules of a pod's status. Its addresses go into EndpointSlices and packet filters, so they have to be addresses.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::container_status;
use crate::check;
use crate::json::{at, default_if_absent, default_if_zero, has, int, is_empty, items, items_mut, text};

const EXTENDED: &str = "status.extendedResourceClaimStatus";

/// Keeps the fields that a client omits because it is older than they are. The pod would otherwise lose its devices.
pub fn keep_omitted(status: &mut Value, old: &Value) {
    default_if_zero(status, "qosClass", text(old, "qosClass"));
    for field in ["resourceClaimStatuses", "extendedResourceClaimStatus"] {
        if let Some(known) = old.get(field) {
            default_if_absent(status, field, known.clone());
        }
    }
    let keep_generation = |new: &mut Value, old: &Value| {
        if let Some(known) = int(old, "observedGeneration").filter(|known| *known != 0) {
            default_if_zero(new, "observedGeneration", known);
        }
    };
    keep_generation(status, old);
    // Conditions of one type are paired in their order.
    let mut earlier: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    items(old, "conditions").iter().rev().for_each(|one| earlier.entry(text(one, "type")).or_default().push(one));
    for condition in items_mut(status, "conditions") {
        if let Some(before) = earlier.get_mut(text(condition, "type")).and_then(Vec::pop) {
            keep_generation(condition, before);
        }
    }
}

/// Only changed parts are judged: an earlier release may have stored anything.
pub fn validate(new: &Value, old: &Value, causes: &mut Causes) {
    let changed = |path| if at(new, path) == at(old, path) { &[] } else { items(new, path) };
    for path in ["status.podIPs", "status.hostIPs"] {
        let addresses: Vec<&str> = changed(path).iter().map(|address| text(address, "ip")).collect();
        for (index, address) in addresses.iter().enumerate() {
            check::ip(causes, &format!("{path}[{index}]"), address);
        }
        let ipv6 = addresses.iter().filter(|address| address.contains(':')).count();
        if ipv6 > 1 || addresses.len() - ipv6 > 1 {
            check::invalid(causes, path, at(new, path), "may specify no more than one IP for each IP family");
        }
    }
    if !changed("status.podIPs").is_empty() && is_empty(new, "status.podIP") {
        let detail = "podIP and podIPs must either both be set or both be unset";
        check::invalid(causes, "status.podIPs", at(new, "status.podIPs"), detail);
    }
    let (host, first) = (text(new, "status.hostIP"), items(new, "status.hostIPs").first().map(|one| text(one, "ip")));
    let has_moved = host != text(old, "status.hostIP") || !changed("status.hostIPs").is_empty();
    if let Some(first) = first.filter(|first| has_moved && *first != host) {
        check::invalid(causes, "status.hostIPs[0].ip", &first.into(), "must be equal to `hostIP`");
    }
    let types: BTreeSet<&str> = items(old, "status.conditions").iter().map(|before| text(before, "type")).collect();
    for (index, condition) in changed("status.conditions").iter().enumerate() {
        let (kind, path) = (text(condition, "type"), format!("status.conditions[{index}]"));
        check::not_negative(causes, &format!("{path}.observedGeneration"), int(condition, "observedGeneration"));
        if !types.contains(kind) {
            // The capital letter is Kubernetes' own spelling of the path.
            check::qualified_name(causes, &format!("{path}.Type"), kind);
        }
    }
    let generation = "status.observedGeneration";
    check::not_negative(causes, generation, int(new, generation).filter(|now| Some(*now) != int(old, generation)));
    if !is_empty(old, "status.qosClass") {
        check::immutable(causes, "status.qosClass", at(new, "status.qosClass"), at(old, "status.qosClass"));
    }
    container_status::check(new, old, causes);
    check_nomination(new, old, causes);
    if has(new, EXTENDED) && at(new, EXTENDED) != at(old, EXTENDED) {
        check_extended_claim(new, causes);
    }
    let wanted: BTreeSet<&str> = items(new, "spec.resourceClaims").iter().map(|claim| text(claim, "name")).collect();
    let mut seen = BTreeSet::new();
    for (index, claim) in changed("status.resourceClaimStatuses").iter().enumerate() {
        let (path, name) = (format!("status.resourceClaimStatuses[{index}]"), text(claim, "name"));
        if !wanted.contains(name) {
            let detail = "must match the name of an entry in `spec.resourceClaims`";
            check::invalid(causes, &format!("{path}.name"), &name.into(), detail);
        }
        if !seen.insert(name) {
            check::duplicate(causes, &format!("{path}.name"), name);
        }
        if let Some(made) = claim["resourceClaimName"].as_str() {
            check::dns_subdomain(causes, &format!("{path}.resourceClaimName"), made);
        }
    }
}

fn check_nomination(new: &Value, old: &Value, causes: &mut Causes) {
    let path = "status.nominatedNodeName";
    if is_empty(new, path) || at(new, path) == at(old, path) {
        return;
    }
    check::dns_subdomain(causes, path, text(new, path));
    if !is_empty(old, "spec.nodeName") {
        check::forbidden(causes, path, "may not be set on pods that are already bound to a node");
    }
}

/// The claim that the scheduler made for extended resources: each of its requests stands for one of a container.
fn check_extended_claim(pod: &Value, causes: &mut Causes) {
    let (status, list) = (at(pod, EXTENDED), format!("{EXTENDED}.requestMappings"));
    let mappings = items(status, "requestMappings");
    if mappings.is_empty() {
        check::required(causes, &list, "at least one request mapping is required");
    }
    let containers = items(pod, "spec.initContainers").iter().chain(items(pod, "spec.containers"));
    let containers: BTreeMap<&str, &Value> = containers.map(|container| (text(container, "name"), container)).collect();
    let (fields, mut seen) = (["containerName", "resourceName", "requestName"], BTreeSet::new());
    for (index, mapping) in mappings.iter().enumerate() {
        let path = |field: &str| format!("{list}[{index}].{field}");
        match containers.get(text(mapping, "containerName")) {
            None => {
                let detail = "must be the name of a container or an init container of the pod";
                check::invalid(causes, &path("containerName"), at(mapping, "containerName"), detail);
            }
            Some(container) if at(container, "resources.requests").get(text(mapping, "resourceName")).is_none() => {
                let detail = "must be the name of a resource that the container requests";
                check::invalid(causes, &path("resourceName"), at(mapping, "resourceName"), detail);
            }
            Some(_) => {}
        }
        check::dns_label(causes, &format!("{EXTENDED}.requestName"), text(mapping, "requestName"));
        if !seen.insert(fields.map(|field| text(mapping, field))) {
            for field in fields {
                check::duplicate(causes, &path(field), text(mapping, field));
            }
        }
    }
    let path = format!("{EXTENDED}.resourceClaimName");
    match text(status, "resourceClaimName") {
        "" => check::required(causes, &path, ""),
        name => check::dns_subdomain(causes, &path, name),
    }
}
