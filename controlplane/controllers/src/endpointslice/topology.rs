//! The hints of a Service with the annotation `service.kubernetes.io/topology-mode: Auto`. Each zone gets a part of the
//! ready endpoints that matches its part of the processors, which stands for its part of the traffic. Pure.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::{Endpoint, EndpointHints, ForZone},
};
use keelstone_client::Object;
use keelstone_machinery::quantity::Quantity;

use super::plan::ZONE_LABEL;
use crate::node_lifecycle::plan::{Ready, ready};

const MODE: &str = "service.kubernetes.io/topology-mode";
const OLD_MODE: &str = "service.kubernetes.io/topology-aware-hints";
const MASTER_LABELS: [&str; 2] = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];
/// No hints are given if an endpoint would get more than this part of an even load.
const LOAD_PERCENT_MAX: i128 = 120;

/// The allocatable processors of each zone, in thousandths.
pub type CpuByZone = BTreeMap<String, i128>;

pub fn is_auto(service: &Service) -> bool {
    matches!(service.annotation(OLD_MODE).or_else(|| service.annotation(MODE)), Some("Auto" | "auto"))
}

/// Counts the ready workers. `None` if one of them does not say its zone or its processors.
pub fn cpu_by_zone(nodes: &[Arc<Node>]) -> Option<CpuByZone> {
    let mut zones = CpuByZone::new();
    for node in nodes {
        if ready(node) != Ready::True || MASTER_LABELS.iter().any(|label| node.label(label).is_some()) {
            continue;
        }
        let zone = node.label(ZONE_LABEL).filter(|zone| !zone.is_empty())?;
        let cpu = node.status.as_ref()?.allocatable.as_ref()?.get("cpu")?;
        let milli = Quantity::parse(&cpu.0).ok().map(|cpu| cpu.milli()).filter(|milli| *milli > 0)?;
        *zones.entry(zone.to_owned()).or_default() += i128::from(milli);
    }
    Some(zones)
}

/// Replaces the hints of the endpoints of one address family. Either all ready endpoints get a zone, or none does.
pub fn set_hints(mut endpoints: Vec<&mut Endpoint>, cpu: &CpuByZone) {
    for endpoint in &mut endpoints {
        endpoint.hints = None;
    }
    endpoints.retain(|endpoint| endpoint.conditions.as_ref().is_some_and(|conditions| conditions.ready == Some(true)));
    let own: Option<Vec<String>> =
        endpoints.iter().map(|endpoint| endpoint.zone.clone().filter(|zone| !zone.is_empty())).collect();
    let Some(served) = own.and_then(|own| balance(own, cpu)) else { return };
    for (endpoint, name) in endpoints.into_iter().zip(served) {
        endpoint.hints = Some(EndpointHints { for_zones: Some(vec![ForZone { name }]), for_nodes: None });
    }
}

/// From the zone that each endpoint is in to the zone that it is to serve. `None` if there are not several zones, or
/// too few endpoints for them.
fn balance(mut served: Vec<String>, cpu: &CpuByZone) -> Option<Vec<String>> {
    if cpu.len() < 2 {
        return None;
    }
    // Parts of endpoints are counted in a unit that makes them whole numbers: `whole` stands for one endpoint.
    let whole: i128 = cpu.values().sum();
    let count = i128::try_from(served.len()).ok()?;
    let mut spare = count;
    let mut surplus: BTreeMap<&str, i128> = BTreeMap::new();
    for (zone, milli) in cpu {
        let fair = count * *milli;
        let least = (fair * 100 + whole * LOAD_PERCENT_MAX - 1) / (whole * LOAD_PERCENT_MAX);
        let present = i128::try_from(served.iter().filter(|own| *own == zone).count()).ok()?;
        surplus.insert(zone, present * whole - fair.max(least * whole));
        spare -= least;
    }
    if spare < 0 {
        return None;
    }
    loop {
        let (&giver, &over) = surplus.iter().max_by_key(|(_, amount)| **amount)?;
        let (&taker, &lowest) = surplus.iter().min_by_key(|(_, amount)| **amount)?;
        // An endpoint moves if one of the zones is off by a whole endpoint, and the other by at least half of one.
        if over.max(-lowest) < whole || 2 * over.min(-lowest) < whole {
            return Some(served);
        }
        let index = served.iter().position(|zone| zone == giver)?;
        taker.clone_into(&mut served[index]);
        surplus.insert(giver, over - whole);
        surplus.insert(taker, lowest + whole);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(word: &str) -> Arc<Node> {
        let parts: Vec<&str> = word.split(':').collect();
        let mut labels = json!({ZONE_LABEL: parts[0].trim_matches('-')});
        if parts.contains(&"master") {
            labels[MASTER_LABELS[0]] = json!("");
        }
        let status = if parts.contains(&"unready") { "False" } else { "True" };
        let status = json!({"allocatable": {"cpu": parts[1]}, "conditions": [{"type": "Ready", "status": status}]});
        Arc::new(serde_json::from_value(json!({"metadata": {"labels": labels}, "status": status})).unwrap())
    }

    fn endpoint(word: &str) -> Endpoint {
        let endpoint = json!({"addresses": [], "zone": word.trim_matches(['-', '!']),
            "conditions": {"ready": !word.ends_with('!')}, "hints": {"forZones": [{"name": "earlier"}]}});
        serde_json::from_value(endpoint).unwrap()
    }

    #[test]
    fn golden_cases() {
        for line in include_str!("topology_cases.txt").lines().filter(|line| line.contains("=>")) {
            let (given, wanted) = line.split_once(" => ").unwrap();
            let (nodes, endpoints) = given.split_once(';').unwrap();
            let nodes: Vec<_> = nodes.split_whitespace().map(node).collect();
            let mut endpoints: Vec<_> = endpoints.split_whitespace().map(endpoint).collect();
            set_hints(endpoints.iter_mut().collect(), &cpu_by_zone(&nodes).unwrap_or_default());
            let shown: Vec<Value> = endpoints.iter().map(|endpoint| json!(endpoint.hints)).collect();
            let zones: Vec<_> = shown.iter().map(|hint| hint["forZones"][0]["name"].as_str().unwrap_or("-")).collect();
            assert_eq!(zones.join(" "), wanted, "{line}");
        }
    }
}
