//! The rules of a pod's status. Its addresses go into EndpointSlices and packet filters, so they have to be addresses.

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{at, items, text};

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
