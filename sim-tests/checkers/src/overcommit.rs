//! (15) The pods of a node never ask for more than the node has: of every resource, of places, of ports.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    Violation,
    objects::{Change, Story, is_finished, millis, text},
};

const PODS: &str = "pods";

/// The resources that a node has, or that a pod takes of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Room {
    /// Thousandths of each resource by its name; a pod takes one of `pods`.
    amounts: BTreeMap<String, i128>,
    /// Protocol and port of the node itself; a node has them all once.
    host_ports: Vec<String>,
}

impl Room {
    fn add(&mut self, quantities: &Value) {
        for (name, quantity) in quantities.as_object().into_iter().flatten() {
            *self.amounts.entry(name.clone()).or_default() += millis(quantity);
        }
    }
}

/// # Errors
/// The first node whose pods ask for more of something than it has, are too many, or take one of its ports twice.
pub fn check(changes: &[Change]) -> Result<(), Violation> {
    let mut nodes: BTreeMap<String, Room> = BTreeMap::new();
    // By name: node and request.
    let mut pods: BTreeMap<String, (String, Room)> = BTreeMap::new();
    let mut story = Story::default();
    for change in changes {
        match (change.resource.as_str(), &change.object) {
            ("nodes", Some(node)) => {
                let mut has = Room::default();
                has.add(&node["status"]["allocatable"]);
                nodes.insert(change.name.clone(), has);
            }
            ("pods", Some(pod)) if !is_finished(pod) => {
                let placed = (text(&pod["spec"]["nodeName"]).to_owned(), request(pod));
                if pods.get(&change.name) == Some(&placed) {
                    continue;
                }
                story.tell(change.revision, &format!("{} asks for {:?} on {:?}", change.name, placed.1, placed.0));
                pods.insert(change.name.clone(), placed.clone());
                check_node(&placed.0, &nodes, &pods, change.revision, &story)?;
            }
            ("pods", _) => {
                story.tell(change.revision, &format!("{} is over", change.name));
                pods.remove(&change.name);
            }
            _ => {}
        }
    }
    Ok(())
}

fn request(pod: &Value) -> Room {
    let mut room = Room::default();
    room.add(&json!({ PODS: 1 }));
    for container in pod["spec"]["containers"].as_array().into_iter().flatten() {
        room.add(&container["resources"]["requests"]);
        let ports = container["ports"].as_array().into_iter().flatten();
        let taken = ports.filter(|port| port["hostPort"].as_i64().unwrap_or(0) > 0);
        room.host_ports.extend(taken.map(|port| format!("{} {}", port["protocol"], port["hostPort"])));
    }
    room
}

fn check_node(
    node: &str,
    nodes: &BTreeMap<String, Room>,
    pods: &BTreeMap<String, (String, Room)>,
    revision: i64,
    story: &Story,
) -> Result<(), Violation> {
    let Some(has) = nodes.get(node) else { return Ok(()) };
    let asked = || pods.values().filter(|(n, _)| n == node).map(|(_, request)| request);
    let fail = |what: String| {
        let what = format!("at revision {revision} the pods of {node} {what}");
        Err(Violation::new("no node overcommitted (15)", story.after(&what)))
    };
    // Of what a node does not speak of it has enough.
    for (name, has) in &has.amounts {
        let asked: i128 = asked().filter_map(|room| room.amounts.get(name)).sum();
        if asked > *has {
            return fail(format!("ask for {asked} thousandths of {name}, it has {has}"));
        }
    }
    let mut ports: Vec<&String> = asked().flat_map(|room| &room.host_ports).collect();
    ports.sort();
    match ports.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => fail(format!("take its port {} twice", pair[0])),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::tests::{gone, set};

    fn node(allocatable: Value) -> Change {
        Change { name: "n".into(), ..set(1, "nodes", "n", json!({"status": {"allocatable": allocatable}})) }
    }

    fn pod(revision: i64, name: &str, node: &str, requests: Value) -> Change {
        let containers = json!([{"resources": {"requests": requests}}]);
        set(revision, "pods", name, json!({"spec": {"nodeName": node, "containers": containers}}))
    }

    #[test]
    fn a_node_that_has_too_much_is_told() {
        for (name, has, asked) in [("cpu", "1", "400m"), ("memory", "1Gi", "400Mi"), ("example.com/gpu", "2", "1")] {
            let pod = |revision, pod_name, node| pod(revision, pod_name, node, json!({ name: asked }));
            let log = [node(json!({ name: has })), pod(2, "a", "n"), pod(3, "b", "n"), pod(4, "c", "")];
            assert_eq!(check(&log), Ok(()));
            let left = [&log[..], &[gone(5, "pods", "a"), pod(6, "c", "n")]].concat();
            assert_eq!(check(&left), Ok(()));
            let full = [&log[..], &[pod(5, "c", "n")]].concat();
            assert!(check(&full).unwrap_err().story.contains(name));
        }
    }

    #[test]
    fn places_and_ports_of_a_node_are_counted() {
        let with_port = |revision, name: &str, port: i64| {
            let containers = json!([{"ports": [{"hostPort": port, "protocol": "TCP"}]}]);
            set(revision, "pods", name, json!({"spec": {"nodeName": "n", "containers": containers}}))
        };
        let log = [node(json!({"cpu": "9", "pods": "2"})), with_port(2, "a", 80), with_port(3, "b", 81)];
        assert_eq!(check(&log), Ok(()));
        let twice = [&log[..], &[with_port(4, "b", 80)]].concat();
        assert!(check(&twice).unwrap_err().story.contains("twice"));
        let third = [&log[..], &[with_port(4, "c", 82)]].concat();
        assert!(check(&third).unwrap_err().story.contains("thousandths of pods"));
    }
}
