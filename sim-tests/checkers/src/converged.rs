//! (25) Once faults end, agents, proxies, DNS servers and informers do what the API holds.

use std::{collections::BTreeSet, fmt::Debug};

use crate::Violation;

pub const INVARIANT: &str = "nodes converge (25)";

/// What the API holds of one Deployment, and of the Service and the NetworkPolicy that select its pods.
#[derive(Clone, Debug, Default)]
pub struct Api {
    pub replicas: usize,
    pub pods: Vec<Pod>,
    pub service: Option<Service>,
    /// The one port that the policy opens.
    pub policy_port: Option<u16>,
}

#[derive(Clone, Debug)]
pub struct Pod {
    pub uid: String,
    pub node: String,
    pub address: String,
    pub is_ready: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub address: String,
    pub target_port: u16,
}

/// What a node does, seen without asking its agent.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub name: String,
    /// The uid and address of each pod that runs.
    pub pods: BTreeSet<(String, String)>,
    /// Where the packet filter sends the Service's connections.
    pub endpoints: BTreeSet<(String, u16)>,
    /// The ports that the packet filter's policies open.
    pub policy_ports: BTreeSet<u16>,
    /// The DNS server's answer for the Service.
    pub resolved: BTreeSet<String>,
    /// The Service in an informer's cache.
    pub cached: Option<Service>,
}

/// # Errors
/// The first difference.
pub fn check(api: &Api, nodes: &[Node]) -> Result<(), Violation> {
    let ready = api.pods.iter().filter(|pod| pod.is_ready && nodes.iter().any(|node| node.name == pod.node));
    let addresses: BTreeSet<&String> = ready.map(|pod| &pod.address).collect();
    if (api.pods.len(), addresses.len()) != (api.replicas, api.replicas) {
        let story = format!("{} ready pods with addresses of their own are wanted: {:?}", api.replicas, api.pods);
        return Err(Violation::new(INVARIANT, story));
    }
    let service = api.service.as_ref();
    let endpoints = service.iter().flat_map(|service| addresses.iter().map(|ip| ((*ip).clone(), service.target_port)));
    let endpoints: BTreeSet<_> = endpoints.collect();
    for node in nodes {
        let own = api.pods.iter().filter(|pod| pod.node == node.name);
        let pods: BTreeSet<_> = own.map(|pod| (pod.uid.clone(), pod.address.clone())).collect();
        same(node, "the agent runs", &node.pods, &pods)?;
        same(node, "the proxy leads to", &node.endpoints, &endpoints)?;
        let ports = api.policy_port.into_iter().filter(|_| !pods.is_empty()).collect();
        same(node, "the policies open", &node.policy_ports, &ports)?;
        same(node, "DNS answers", &node.resolved, &service.iter().map(|service| service.address.clone()).collect())?;
        same(node, "an informer has", &node.cached, &api.service)?;
    }
    Ok(())
}

fn same<T: PartialEq + Debug>(node: &Node, what: &str, found: &T, wanted: &T) -> Result<(), Violation> {
    match found == wanted {
        true => Ok(()),
        false => Err(Violation::new(INVARIANT, format!("on {} {what} {found:?}, not {wanted:?}", node.name))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_a_node_is_compared() {
        let (service, ip) = (Service { address: "10.96.0.5".into(), target_port: 81 }, || "10.88.1.2".to_owned());
        let pod = Pod { uid: "u".into(), node: "w".into(), address: ip(), is_ready: true };
        let api = Api { replicas: 1, pods: vec![pod], service: Some(service.clone()), policy_port: Some(82) };
        let node = Node {
            name: "w".into(),
            pods: [("u".into(), ip())].into(),
            endpoints: [(ip(), 81)].into(),
            policy_ports: [82].into(),
            resolved: [service.address.clone()].into(),
            cached: Some(service),
        };
        assert_eq!(check(&api, std::slice::from_ref(&node)), Ok(()));
        let changes: [fn(&mut Api, &mut Node); 7] = [
            |api, _| api.replicas = 2,
            |api, _| api.pods[0].is_ready = false,
            |_, node| node.pods.clear(),
            |_, node| node.endpoints.extend([("10.88.1.3".into(), 81)]),
            |api, _| api.policy_port = None,
            |_, node| node.resolved.clear(),
            |_, node| node.cached = None,
        ];
        for change in changes {
            let (mut api, mut node) = (api.clone(), node.clone());
            change(&mut api, &mut node);
            assert!(check(&api, &[node]).is_err(), "{api:?}");
        }
    }
}
