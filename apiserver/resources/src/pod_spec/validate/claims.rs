//! The rules of claims for devices: the pod's claims, and which of them a container uses.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check::{self, Child};
use crate::json::{has, items, text};
use crate::pod_spec::containers;

pub fn check(spec: &Value, path: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, claim) in items(spec, "resourceClaims").iter().enumerate() {
        check_claim(claim, &format!("{path}.resourceClaims[{index}]"), &mut names, causes);
    }
    for (path, container) in containers(spec, path) {
        check_uses(container, &path.child("resources.claims"), &names, causes);
    }
    check_uses(spec, &path.child("resources.claims"), &names, causes);
}

fn check_claim<'a>(claim: &'a Value, path: &str, names: &mut BTreeSet<&'a str>, causes: &mut Causes) {
    let name = text(claim, "name");
    if name.is_empty() {
        check::required(causes, &path.child("name"), "");
    } else if names.insert(name) {
        check::dns_label(causes, &path.child("name"), name);
    } else {
        check::duplicate(causes, &path.child("name"), name);
    }
    let sources = ["resourceClaimName", "resourceClaimTemplateName"];
    match sources.iter().filter(|source| has(claim, source)).count() {
        0 => {
            let detail = "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`";
            check::invalid(causes, path, claim, detail);
        }
        1 => {}
        _ => {
            let detail = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified";
            check::invalid(causes, path, claim, detail);
        }
    }
    for source in sources.iter().filter(|source| has(claim, source)) {
        check::dns_subdomain(causes, &path.child(source), text(claim, source));
    }
}

/// Checks the claims that are used, whole or one request of them; `owner` has the field `resources`.
fn check_uses(owner: &Value, path: &str, names: &BTreeSet<&str>, causes: &mut Causes) {
    let mut used: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (index, claim) in items(owner, "resources.claims").iter().enumerate() {
        let (name, request, path) = (text(claim, "name"), text(claim, "request"), format!("{path}[{index}]"));
        if name.is_empty() {
            check::required(causes, &path, "");
            continue;
        }
        if !request.is_empty() {
            check::dns_label(causes, &path.child("request"), request);
        }
        // The empty request is the whole claim.
        let requests = used.entry(name).or_default();
        let overlaps = requests.contains("") || request.is_empty() && !requests.is_empty();
        if !requests.insert(request) || overlaps {
            check::duplicate(causes, &path, name);
        }
        if !names.contains(name) {
            check::not_found(causes, &path, name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::errors;
    use serde_json::json;

    #[test]
    fn a_container_uses_claims_of_its_pod() {
        let uses = |name: &str| {
            errors(|s| {
                s["resourceClaims"] = json!([{"name": "gpu", "resourceClaimTemplateName": "t"}]);
                s["containers"][0]["resources"] = json!({"claims": [{"name": name}]});
            })
        };
        assert!(uses("gpu").is_empty());
        assert_eq!(uses("cpu"), ["spec.containers[0].resources.claims[0]: Not found: \"cpu\""]);
        assert_eq!(errors(|s| s["resourceClaims"] = json!([{"name": "a"}, {}])).len(), 3);
    }
}
