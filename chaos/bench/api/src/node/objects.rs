//! The objects on the master: Services whose endpoints lead nowhere, except for a few that answer.

use std::net::Ipv4Addr;

use serde_json::json;

pub const ENDPOINTS: u64 = 10;
/// The group and version of EndpointSlices.
pub const SLICES: &str = "discovery.k8s.io/v1";
pub const NAMESPACE: &str = "default";
/// Services that answer, spread over all.
const PROBES: u64 = 20;

pub fn collection(version: &str, resource: &str) -> String {
    let root = if version == "v1" { "api" } else { "apis" };
    format!("/{root}/{version}/namespaces/{NAMESPACE}/{resource}")
}

pub fn name(number: u64) -> String {
    format!("service-{number}")
}

/// The numbers of the Services that answer.
pub fn probes(services: u64) -> Vec<u64> {
    (0..PROBES).map(|probe| (2 * probe + 1) * services / (2 * PROBES)).collect()
}

pub fn node(name: &str, address: Ipv4Addr) -> String {
    json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "status": {"addresses": [{"type": "InternalIP", "address": address}]},
    })
    .to_string()
}

pub fn service(number: u64) -> String {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": name(number)},
        "spec": {"ports": [{"name": "http", "port": 80}]},
    })
    .to_string()
}

/// Endpoints at addresses of pods that nobody has.
pub fn slice(number: u64) -> String {
    let first = u32::from(Ipv4Addr::new(10, 128, 0, 0)) + u32::try_from(number * ENDPOINTS).unwrap_or(0);
    let addresses = (0..ENDPOINTS as u32).map(|endpoint| Ipv4Addr::from(first + endpoint));
    endpoints(number, addresses.collect(), 8080)
}

pub fn slice_of_one(number: u64, address: Ipv4Addr, port: u16) -> String {
    endpoints(number, vec![address], port)
}

fn endpoints(number: u64, addresses: Vec<Ipv4Addr>, port: u16) -> String {
    let endpoints = addresses.iter().map(|address| json!({"addresses": [address], "conditions": {"ready": true}}));
    json!({
        "apiVersion": SLICES, "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": name(number), "labels": {"kubernetes.io/service-name": name(number)}},
        "endpoints": endpoints.collect::<Vec<_>>(), "ports": [{"name": "http", "port": port, "protocol": "TCP"}],
    })
    .to_string()
}
