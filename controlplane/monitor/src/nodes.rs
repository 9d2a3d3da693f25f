//! Follows the Nodes, for the problems that their readiness does not show.

use k8s_openapi::{
    api::core::v1::{Node, NodeCondition, NodeSpec, NodeStatus},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use keelstone_client::{Client, Informer, InformerOptions, Object};
use keelstone_status::NodeFacts;

const PRESSURES: [&str; 3] = ["DiskPressure", "MemoryPressure", "PIDPressure"];

pub fn follow(client: &Client) -> Informer<Node> {
    let options = InformerOptions { stale_start: true, ..InformerOptions::default() };
    Informer::spawn(client.transforming(trim).resource(), options)
}

/// Keeps only what [`facts`] reads.
fn trim(node: &mut Node) {
    let Node { metadata: ObjectMeta { name, uid, resource_version, creation_timestamp, .. }, spec, status } =
        std::mem::take(node);
    let is_pressure = |condition: &NodeCondition| condition.status == "True" && PRESSURES.contains(&&*condition.type_);
    let conditions = status.and_then(|status| status.conditions).into_iter().flatten().filter(is_pressure);
    let mut pressures: Vec<NodeCondition> = conditions.collect();
    pressures.shrink_to_fit();
    node.metadata = ObjectMeta { name, uid, resource_version, creation_timestamp, ..ObjectMeta::default() };
    node.spec = spec.map(|spec| NodeSpec { pod_cidrs: spec.pod_cidrs, ..NodeSpec::default() });
    node.status = Some(NodeStatus { conditions: Some(pressures), ..NodeStatus::default() });
}

/// Of a Node that [`follow`] has stored.
pub fn facts(node: &Node) -> NodeFacts {
    let ranges = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    let pressures = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut facts = NodeFacts::default();
    facts.name = node.name().to_owned();
    facts.created_unix_s = node.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
    facts.pod_ranges = ranges.filter_map(|range| range.parse().ok()).collect();
    facts.pressures = pressures.map(|condition| condition.type_.clone()).collect();
    facts
}
