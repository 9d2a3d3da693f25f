//! The problems of Nodes.

use std::collections::BTreeSet;

use ipnet::IpNet;

use crate::{Nodes, Problem, Reason, constants::NODES_NAMED_MAX};

/// What the status needs of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeFacts {
    pub name: String,
    pub created_unix_s: i64,
    pub pod_ranges: Vec<IpNet>,
    /// Its conditions that are true and make it evict or refuse pods, such as `DiskPressure`.
    pub pressures: Vec<String>,
}

pub(crate) fn problems(all: &[NodeFacts], recorded: Option<&BTreeSet<String>>) -> Vec<Problem> {
    let unrecorded = recorded.and_then(|recorded| not_recorded(all, recorded));
    [overlapping(all, recorded), unrecorded, under_pressure(all)].into_iter().flatten().collect()
}

pub(crate) fn not_ready(nodes: &Nodes) -> Option<Problem> {
    let (first, count) = (nodes.not_ready.first()?, nodes.count - nodes.ready);
    let message = format!("{count} of {} nodes not ready: {}", nodes.count, list(&nodes.not_ready, count));
    Some(problem(Reason::NodesNotReady, message, format!("`kubectl describe node {first}` shows why.")))
}

fn overlapping(all: &[NodeFacts], recorded: Option<&BTreeSet<String>>) -> Option<Problem> {
    let mut ranges: Vec<(IpNet, &NodeFacts)> =
        all.iter().flat_map(|node| node.pod_ranges.iter().map(move |range| (range.trunc(), node))).collect();
    // In this order, a range that contains others comes directly before the first of them.
    ranges.sort_by_key(|(range, _)| (range.network(), range.prefix_len()));
    let pair = ranges.windows(2).find(|pair| pair[0].0.contains(&pair[1].0) && pair[0].1.name != pair[1].1.name)?;
    let ((range, a), (other_range, b)) = (pair[0], pair[1]);
    let message = format!("the pod ranges of {} ({range}) and {} ({other_range}) overlap", a.name, b.name);
    // The record decides who owns a range; without one, the older Node does.
    let lacks = |node: &NodeFacts| recorded.is_some_and(|recorded| !recorded.contains(&node.name));
    let node = std::cmp::max_by_key(a, b, |node| (lacks(node), node.created_unix_s));
    let name = &node.name;
    // A Node's range cannot change, and a running agent registers its Node again with the range that it has.
    let fix = match recorded {
        None => format!("restart its agent with a --pod-cidr of its own, and run `kubectl delete node {name}`"),
        Some(_) if lacks(node) => format!("{}. Last, run `kubectl delete node {name}`", join_again(name)),
        Some(_) => format!("`keelstone remove {name}`, then {}", join_again(name)),
    };
    Some(problem(
        Reason::PodRangesOverlap,
        message,
        format!("Run `kubectl drain {name} --ignore-daemonsets`, then {fix}."),
    ))
}

fn not_recorded(all: &[NodeFacts], recorded: &BTreeSet<String>) -> Option<Problem> {
    let names: Vec<String> =
        all.iter().map(|node| &node.name).filter(|name| !recorded.contains(*name)).cloned().collect();
    let first = names.first()?;
    let message = format!(
        "these nodes are missing from the cluster's record, so their certificates are not renewed: {}",
        list(&names, names.len())
    );
    let advice = format!("If the machine is gone, run `kubectl delete node {first}`. Otherwise {}.", join_again(first));
    Some(problem(Reason::NodesNotRecorded, message, advice))
}

fn join_again(name: &str) -> String {
    format!("run on {name} the command that `keelstone token` prints on a master; its volumes are kept")
}

fn under_pressure(all: &[NodeFacts]) -> Option<Problem> {
    let nodes = || all.iter().filter(|node| !node.pressures.is_empty());
    let first = &nodes().next()?.name;
    let names: Vec<String> = nodes().map(|node| format!("{} ({})", node.name, node.pressures.join(", "))).collect();
    let message = format!("nodes are low on resources and are evicting pods: {}", list(&names, names.len()));
    let advice =
        format!("Free up that resource on {first}; `kubectl describe node {first}` shows its events and pods.");
    Some(problem(Reason::NodesUnderPressure, message, advice))
}

/// The first names of `count` nodes.
fn list(names: &[String], count: usize) -> String {
    let named = &names[..names.len().min(NODES_NAMED_MAX)];
    named.join(", ") + if count > named.len() { ", ..." } else { "" }
}

fn problem(reason: Reason, message: String, advice: String) -> Problem {
    Problem { reason, master: String::new(), message, advice }
}
