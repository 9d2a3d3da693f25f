//! The rules of a pod's status. Its addresses go into EndpointSlices and packet filters, so they have to be addresses.

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{at, has, is_empty, items, text};

const EXTENDED: &str = "status.extendedResourceClaimStatus";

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
    let (host, first) = (text(new, "status.hostIP"), items(new, "status.hostIPs").first().map(|one| text(one, "ip")));
    let has_moved = host != text(old, "status.hostIP") || !changed("status.hostIPs").is_empty();
    if let Some(first) = first.filter(|first| has_moved && *first != host) {
        check::invalid(causes, "status.hostIPs[0].ip", &first.into(), "must be equal to `hostIP`");
    }
    for (index, condition) in changed("status.conditions").iter().enumerate() {
        let kind = text(condition, "type");
        if !items(old, "status.conditions").iter().any(|before| text(before, "type") == kind) {
            // The capital letter is Kubernetes' own spelling of the path.
            check::qualified_name(causes, &format!("status.conditions[{index}].Type"), kind);
        }
    }
    check_nomination(new, old, causes);
    if has(new, EXTENDED) && at(new, EXTENDED) != at(old, EXTENDED) {
        check_extended_claim(new, causes);
    }
    let claims = changed("status.resourceClaimStatuses");
    for (index, claim) in claims.iter().enumerate() {
        let (path, name) = (format!("status.resourceClaimStatuses[{index}]"), text(claim, "name"));
        let is_named = |other: &Value| text(other, "name") == name;
        if !items(new, "spec.resourceClaims").iter().any(is_named) {
            let detail = "must match the name of an entry in `spec.resourceClaims`";
            check::invalid(causes, &format!("{path}.name"), &name.into(), detail);
        }
        if claims[..index].iter().any(is_named) {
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
    for (index, mapping) in mappings.iter().enumerate() {
        let path = |field: &str| format!("{list}[{index}].{field}");
        let mut containers = items(pod, "spec.containers").iter().chain(items(pod, "spec.initContainers"));
        match containers.find(|container| text(container, "name") == text(mapping, "containerName")) {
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
        if mappings[..index].contains(mapping) {
            for field in ["containerName", "resourceName", "requestName"] {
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
