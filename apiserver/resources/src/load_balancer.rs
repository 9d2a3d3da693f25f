//! The addresses that a load balancer reports, in the status of Services and Ingresses.

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::address;
use crate::check;
use crate::json::{items, text};

/// The rules of the addresses at `path`.
pub fn check(object: &Value, path: &str, causes: &mut Causes) {
    for (index, point) in items(object, path).iter().enumerate() {
        let (ip, host) = (text(point, "ip"), text(point, "hostname"));
        if !ip.is_empty() {
            check::ip(causes, &format!("{path}[{index}].ip"), ip);
        }
        if host.is_empty() {
            continue;
        }
        let path = format!("{path}[{index}].hostname");
        check::dns_subdomain(causes, &path, host);
        if address::parse(host).is_some() {
            check::invalid(causes, &path, &host.into(), "must be a DNS name, not an IP address");
        }
    }
}
