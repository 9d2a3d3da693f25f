//! The Node's condition [`UNREACHABLE`], and the address at which a node is probed. Pure.

use std::net::{IpAddr, SocketAddr};

use k8s_openapi::{
    api::core::v1::{Node, NodeCondition, NodeStatus},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};

use crate::node_lifecycle::plan::{Ready, condition, ready};

/// The condition of a node whose machine has stopped answering. Other nodes do not have it at all.
pub const UNREACHABLE: &str = "keelstone.io/Unreachable";

/// The time of the agent's last status report.
pub(super) fn reported(node: &Node) -> Option<&Time> {
    condition(node, "Ready")?.last_heartbeat_time.as_ref()
}

/// Whether traffic is to avoid the node. The condition names the report after which the node fell silent, so the next
/// report voids it, also while a controller leads that does not know the condition.
pub(crate) fn is_unreachable(node: &Node) -> bool {
    condition(node, UNREACHABLE)
        .is_some_and(|is| is.status == "True" && is.last_heartbeat_time.as_ref() == reported(node))
}

/// Where the agent of a ready node listens; `None` if the node is not probed. A kubelet would log each probe as a failed
/// handshake, and a loopback address leads to the master's own machine.
pub(super) fn address(node: &Node) -> Option<SocketAddr> {
    let status = node.status.as_ref().filter(|_| ready(node) == Ready::True)?;
    status.node_info.as_ref().filter(|info| info.kubelet_version.contains("-keelstone"))?;
    let internal = status.addresses.as_ref()?.iter().find(|address| address.type_ == "InternalIP")?;
    let ip = internal.address.parse::<IpAddr>().ok().filter(|ip| !ip.is_loopback() && !ip.is_unspecified())?;
    let port = status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
    Some(SocketAddr::new(ip, u16::try_from(port).ok().filter(|port| *port != 0)?))
}

/// The node's status with the condition, or without it.
pub(super) fn status(node: &Node, unreachable: bool, now: Timestamp) -> NodeStatus {
    let mut status = node.status.clone().unwrap_or_default();
    let conditions = status.conditions.get_or_insert_default();
    conditions.retain(|condition| condition.type_ != UNREACHABLE);
    conditions.extend(unreachable.then(|| NodeCondition {
        type_: UNREACHABLE.to_owned(),
        status: "True".to_owned(),
        reason: Some("ProbesTimedOut".to_owned()),
        message: Some("The machine does not answer on the agent's port. Services avoid its pods.".to_owned()),
        last_heartbeat_time: reported(node).cloned(),
        last_transition_time: Some(Time(now)),
    }));
    status
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(ip: &str, port: i32, version: &str, ready: &str) -> Node {
        let mut node: Node = serde_json::from_value(json!({"status": {
            "addresses": [{"type": "Hostname", "address": "w"}, {"type": "InternalIP", "address": ip}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}, "nodeInfo": {},
            "conditions": [{"type": "Ready", "status": ready, "lastHeartbeatTime": "2026-01-01T00:00:00Z"}]}}))
        .unwrap();
        node.status.as_mut().unwrap().node_info.as_mut().unwrap().kubelet_version = version.to_owned();
        node
    }

    const AGENT: &str = "v1.37.0-keelstone.0.2.0";

    #[test]
    fn only_ready_agents_on_other_machines_are_probed() {
        assert_eq!(address(&node("fd00::1", 10250, AGENT, "True")), "[fd00::1]:10250".parse().ok());
        for unprobed in [
            node("192.0.2.1", 10250, AGENT, "Unknown"),
            node("192.0.2.1", 10250, "v1.37.0", "True"),
            node("192.0.2.1", 0, AGENT, "True"),
            node("192.0.2.1", 70_000, AGENT, "True"),
            node("127.0.0.1", 10250, AGENT, "True"),
            node("w.example", 10250, AGENT, "True"),
            Node::default(),
        ] {
            assert_eq!(address(&unprobed), None, "{unprobed:?}");
        }
    }

    #[test]
    fn the_next_report_voids_the_condition() {
        let (before, now) = (node("192.0.2.1", 10250, AGENT, "True"), "2026-01-01T00:01:00Z".parse().unwrap());
        let mut marked = Node { status: Some(status(&before, true, now)), ..before.clone() };
        assert!(is_unreachable(&marked) && !is_unreachable(&before));
        assert_eq!(Some(status(&marked, false, now)), before.status);
        marked.status.as_mut().unwrap().conditions.as_mut().unwrap()[0].last_heartbeat_time = Some(Time(now));
        assert!(!is_unreachable(&marked));
    }
}
