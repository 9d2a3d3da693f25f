use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    framework::{Plugin, Refusal},
    judges::Judges,
    node_info::NodeInfo,
    pod_info::PodInfo,
    preemption::victims,
    schedule::OTHER_NODE,
    shape::named_nodes,
    snapshot::Snapshot,
};

/// Every plugin's filter result and score on every node for one pod: the explanation of a decision.
#[derive(Debug, Default)]
pub struct Examination {
    /// The weighted scores of the feasible nodes, by plugin, and why the others were filtered out.
    pub nodes: BTreeMap<String, Result<BTreeMap<&'static str, i64>, Refusal>>,
    /// For an unschedulable pod: the victims of a preemption, by node.
    pub victims: BTreeMap<String, BTreeSet<String>>,
}

/// Runs all plugins on all nodes.
///
/// # Errors
/// Why the pod cannot be placed on any node.
pub fn examine(plugins: &[Box<dyn Plugin>], snapshot: &Snapshot, pod: &PodInfo) -> Result<Examination, String> {
    let pod = Arc::new(pod.clone());
    let named = named_nodes(&pod);
    let mut judges = Judges::prepare(plugins, snapshot, &pod)?;
    let (mut examination, mut feasible): (_, Vec<&NodeInfo>) = (Examination::default(), Vec::new());
    for node in snapshot.nodes() {
        let expected = snapshot.nominations().before(pod.priority(), &node.name, &pod.key);
        let is_named = named.as_ref().is_none_or(|names| names.contains(&*node.name));
        let refusal = if is_named { judges.filter_beside(node, &expected) } else { Refusal::by_node(OTHER_NODE) };
        match refusal {
            Some(refusal) => drop(examination.nodes.insert(node.name.to_string(), Err(refusal))),
            None => feasible.push(node),
        }
    }
    if feasible.is_empty() {
        let taken =
            examination.nodes.iter().filter(|(_, verdict)| verdict.as_ref().is_err_and(|refusal| refusal.by_pods));
        let taken: Vec<&str> = taken.map(|(name, _)| name.as_str()).collect();
        examination.victims = victims(&mut judges, snapshot, &pod, &taken);
    }
    for (node, scores) in feasible.iter().zip(judges.scores(&feasible, snapshot)) {
        examination.nodes.insert(node.name.to_string(), Ok(scores));
    }
    Ok(examination)
}
