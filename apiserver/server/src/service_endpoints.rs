//! Resolves a Service to its ready endpoints, for proxies, webhooks and aggregated APIs.

use std::{net::IpAddr, sync::Arc};

use keelstone_access::{Listed, Lister};
use keelstone_machinery::field::quoted;
use serde_json::Value;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The endpoints that count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whose {
    /// The endpoints that are pods of the Service's namespace. Any other endpoint may lead anywhere.
    Pods,
    /// All endpoints.
    Anybody,
}

/// A client that may use a pod must not reach servers that listen on this machine alone.
pub fn is_proxyable(address: &str) -> bool {
    match address.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(v4)) => {
            !(v4.is_loopback() || v4.is_link_local() || v4.is_multicast() || v4.is_unspecified() || v4.is_broadcast())
        }
        Ok(IpAddr::V6(v6)) => {
            !(v6.is_loopback() || v6.is_unicast_link_local() || v6.is_multicast() || v6.is_unspecified())
        }
        Err(_) => false,
    }
}

pub fn port_of(value: &Value) -> Option<u16> {
    value.as_u64().and_then(|port| u16::try_from(port).ok())
}

/// The name of a Service's port, by which its endpoints know it.
///
/// # Errors
/// A text that names the Service.
pub fn port_name(service: &Value, number: u64) -> Result<String, String> {
    let mut ports = service["spec"]["ports"].as_array().into_iter().flatten();
    let found = ports.find(|port| port["port"].as_u64() == Some(number));
    let name = || quoted(service["metadata"]["name"].as_str().unwrap_or_default());
    let found = found.ok_or_else(|| format!("no service port {number} found for service {}", name()))?;
    Ok(found["name"].as_str().unwrap_or_default().to_owned())
}

pub fn no_endpoints(service: &str) -> String {
    format!("no endpoints available for service {}", quoted(service))
}

/// Whether the Service has EndpointSlices.
pub fn has_slices(lister: &Arc<dyn Lister>, namespace: &str, service: &str) -> bool {
    let slices = lister.list("discovery.k8s.io", "endpointslices", Some(namespace));
    slices.iter().any(|slice| slice["metadata"]["labels"][SERVICE_LABEL] == service)
}

/// Addresses of a Service's ready endpoints, with the port of this name.
pub fn endpoints(
    lister: &Arc<dyn Lister>,
    namespace: &str,
    service: &str,
    port: &str,
    whose: Whose,
) -> Vec<(String, u16)> {
    let slices = lister.list("discovery.k8s.io", "endpointslices", Some(namespace));
    let is_pods = |endpoint: &Value, address: &str| {
        let target = &endpoint["targetRef"];
        let name = target["name"].as_str().filter(|_| target["kind"] == "Pod" && target["namespace"] == namespace);
        name.and_then(|name| lister.get("", "pods", namespace, name)).is_some_and(|pod| has_address(&pod, address))
    };
    let mut found = Vec::new();
    for slice in slices.iter().filter(|slice| slice["metadata"]["labels"][SERVICE_LABEL] == service) {
        let mut ports = slice["ports"].as_array().into_iter().flatten();
        let Some(port) = ports.find(|p| p["name"].as_str().unwrap_or_default() == port) else { continue };
        let Some(port) = port_of(&port["port"]) else { continue };
        for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
            let address = endpoint["addresses"][0].as_str().unwrap_or_default();
            let is_ready = endpoint["conditions"]["ready"] != false && is_proxyable(address);
            if is_ready && (whose == Whose::Anybody || is_pods(endpoint, address)) {
                found.push((address.to_owned(), port));
            }
        }
    }
    found
}

fn has_address(pod: &Listed, address: &str) -> bool {
    pod["status"]["podIPs"].as_array().into_iter().flatten().any(|entry| entry["ip"] == address)
}

#[cfg(test)]
mod tests {
    use keelstone_access::FixedLister;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_addresses_that_others_reach_too_are_allowed() {
        for allowed in ["10.0.0.1", "192.168.1.1", "fd00::1", "2001:db8::1"] {
            assert!(is_proxyable(allowed), "{allowed}");
        }
        for refused in
            ["", "name", "127.0.0.1", "0.0.0.0", "169.254.1.1", "224.0.0.1", "::1", "::ffff:127.0.0.1", "fe80::1"]
        {
            assert!(!is_proxyable(refused), "{refused}");
        }
    }

    #[test]
    fn services_lead_to_what_is_ready() {
        let mut fixed = FixedLister::default();
        for (name, address) in [("a", "10.0.0.1"), ("b", "10.0.0.2"), ("c", "10.0.0.3")] {
            let metadata = json!({"namespace": "x", "name": name});
            fixed.add("", "pods", json!({"metadata": metadata, "status": {"podIPs": [{"ip": address}]}}));
        }
        let endpoint = |pod: &str, address: &str, ready: Value| {
            json!({"addresses": [address], "conditions": {"ready": ready},
                   "targetRef": {"kind": "Pod", "namespace": "x", "name": pod}})
        };
        let mut slice = |name: &str, service: &str, endpoints: Value| {
            let metadata = json!({"namespace": "x", "name": name, "labels": {SERVICE_LABEL: service}});
            let ports = json!([{"name": "http", "port": 8080}, {"port": 9090}]);
            fixed.add(
                "discovery.k8s.io",
                "endpointslices",
                json!({"metadata": metadata, "ports": ports, "endpoints": endpoints}),
            );
        };
        slice("1", "other", json!([endpoint("a", "10.0.0.1", json!(true))]));
        slice(
            "2",
            "web",
            json!([
                endpoint("a", "10.0.0.1", json!(true)), endpoint("b", "10.0.0.2", json!(false)),
                endpoint("c", "10.0.0.3", Value::Null), endpoint("a", "10.9.9.9", json!(true)),
                endpoint("gone", "10.0.0.4", json!(true)), {"addresses": ["10.0.0.5"]}, {"addresses": ["127.0.0.1"]},
            ]),
        );
        let lister: Arc<dyn Lister> = Arc::new(fixed);
        let found = |port, whose| {
            let found = endpoints(&lister, "x", "web", port, whose).into_iter();
            found.map(|(address, port)| format!("{address}:{port}")).collect::<Vec<_>>()
        };
        assert_eq!(found("http", Whose::Pods), ["10.0.0.1:8080", "10.0.0.3:8080"]);
        assert_eq!(found("http", Whose::Anybody).len(), 5);
        assert_eq!(found("", Whose::Pods)[0], "10.0.0.1:9090");
        assert_eq!(found("none", Whose::Anybody), [""; 0]);
    }

    #[test]
    fn ports_are_found_by_their_number() {
        let service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 443}, {"name": "m", "port": 80}]}});
        assert_eq!(port_name(&service, 443), Ok(String::new()));
        assert_eq!(port_name(&service, 80), Ok("m".to_owned()));
        assert_eq!(port_name(&service, 1), Err("no service port 1 found for service \"s\"".to_owned()));
    }
}
