//! The rolling update of a DaemonSet: old pods go when few enough are unavailable, or once a new one runs next to them.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, RollingUpdateDaemonSet},
        core::v1::Pod,
    },
    apimachinery::pkg::util::intstr::IntOrString,
    jiff::Timestamp,
};

use super::{
    nodes::Placement,
    plan::{NodePods, Plan},
};
use crate::common::{pods, share::share};

fn limits(set: &DaemonSet) -> Option<&RollingUpdateDaemonSet> {
    set.spec.update_strategy.as_ref()?.rolling_update.as_ref().filter(|_| !is_on_delete(set))
}

fn is_on_delete(set: &DaemonSet) -> bool {
    set.spec.update_strategy.as_ref().and_then(|strategy| strategy.type_.as_deref()) == Some("OnDelete")
}

fn amount(limit: &IntOrString, desired: usize) -> usize {
    usize::try_from(share(limit, i32::try_from(desired).unwrap_or(i32::MAX), true)).unwrap_or(0)
}

/// On how many of the `desired` nodes a new pod may start next to the old one.
pub fn surge(set: &DaemonSet, desired: usize) -> usize {
    limits(set).and_then(|limits| limits.max_surge.as_ref()).map_or(0, |limit| amount(limit, desired))
}

pub fn plan(
    set: &DaemonSet,
    by_node: &[NodePods],
    is_new: &dyn Fn(&Pod) -> bool,
    min_ready: Duration,
    now: Timestamp,
    plan: &mut Plan,
) {
    if is_on_delete(set) {
        return;
    }
    let desired = by_node.iter().filter(|on_node| on_node.placement == Placement::Run).count();
    // A pod that may stay on a node that takes no new one is updated too: it goes.
    let by_node = || by_node.iter().filter(|on_node| on_node.placement == Placement::Run || !on_node.is_empty());
    let is_available = |pod: &Arc<Pod>| pods::available_in(pod, min_ready, now).is_some_and(|wait| wait.is_zero());
    let old = |on_node: &NodePods| on_node.pods.iter().find(|pod| !is_new(pod) && !pods::is_finished(pod)).cloned();
    let new = |on_node: &NodePods| on_node.pods.iter().find(|pod| is_new(pod)).cloned();
    let serving = by_node().filter(|on_node| on_node.pods.iter().any(is_available)).count();
    let surge = surge(set, desired);
    if surge == 0 {
        let allowed = limits(set).and_then(|limits| limits.max_unavailable.as_ref());
        let room = allowed.map_or(1, |limit| amount(limit, desired)).saturating_sub(by_node().count() - serving);
        // A second pod on a node is being deleted, and the next plan sees which one is left.
        let single = by_node().filter(|on_node| on_node.pods.len() == 1);
        // Replacing a pod that serves nobody costs nothing.
        let (useful, useless): (Vec<_>, Vec<_>) = single.filter_map(old).partition(is_available);
        plan.delete.extend(useless.into_iter().chain(useful.into_iter().take(room)));
        return;
    }
    // A new pod that has failed keeps its node's turn until its pause is over and it is deleted.
    let is_surging = |on_node: &&NodePods| {
        old(on_node).is_some_and(|old| pods::is_ready(&old)) && new(on_node).is_some_and(|new| !is_available(&new))
    };
    let (mut room, mut spare) =
        (surge.saturating_sub(by_node().filter(is_surging).count()), serving.saturating_sub(desired));
    let take = |left: &mut usize| std::mem::replace(left, left.saturating_sub(1)) > 0;
    for on_node in by_node() {
        let Some(old) = old(on_node) else { continue };
        match (new(on_node), on_node.placement) {
            (Some(new), _) if is_available(&new) || !pods::is_ready(&old) => plan.delete.push(old),
            (None, Placement::Run) if !is_available(&old) || take(&mut room) => plan.create.push(on_node.node.clone()),
            (None, Placement::Keep) if !is_available(&old) || take(&mut spare) => plan.delete.push(old),
            _ => {}
        }
    }
}
