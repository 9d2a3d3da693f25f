//! The rolling update of a DaemonSet: old pods go when few enough are unavailable, or once a new one stands beside them.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{
    api::{apps::v1::DaemonSet, core::v1::Pod},
    apimachinery::pkg::util::intstr::IntOrString,
    jiff::Timestamp,
};

use super::{
    nodes::Placement,
    plan::{NodePods, Plan},
};
use crate::common::{pods, share::share};

pub fn plan(
    set: &DaemonSet,
    by_node: &[NodePods],
    is_new: &dyn Fn(&Pod) -> bool,
    min_ready: Duration,
    now: Timestamp,
    plan: &mut Plan,
) {
    let strategy = set.spec.update_strategy.as_ref();
    if strategy.and_then(|strategy| strategy.type_.as_deref()) == Some("OnDelete") {
        return;
    }
    let by_node: Vec<&NodePods> = by_node.iter().filter(|on_node| on_node.placement == Placement::Run).collect();
    let rolling = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
    let desired = i32::try_from(by_node.len()).unwrap_or(i32::MAX);
    let bound = |value: Option<&IntOrString>, default: i32| {
        let share = share(value.unwrap_or(&IntOrString::Int(default)), desired, true);
        usize::try_from(share).unwrap_or(0)
    };
    let surge = bound(rolling.and_then(|rolling| rolling.max_surge.as_ref()), 0);
    let unavailable = bound(rolling.and_then(|rolling| rolling.max_unavailable.as_ref()), 1);
    let is_available = |pod: &Arc<Pod>| pods::available_in(pod, min_ready, now).is_some_and(|wait| wait.is_zero());
    let old = |on_node: &NodePods| on_node.pods.iter().find(|pod| !is_new(pod) && !pods::is_finished(pod)).cloned();
    let new = |on_node: &NodePods| on_node.pods.iter().find(|pod| is_new(pod) && !pods::is_finished(pod)).cloned();
    if surge == 0 {
        let missing = by_node.iter().filter(|on_node| !on_node.pods.iter().any(is_available)).count();
        // Replacing a pod that serves nobody costs nothing.
        let (useful, useless): (Vec<_>, Vec<_>) =
            by_node.iter().filter_map(|on_node| old(on_node)).partition(is_available);
        plan.delete.extend(useless);
        plan.delete.extend(useful.into_iter().take(unavailable.saturating_sub(missing)));
        return;
    }
    // A new pod that has failed keeps its node's turn until its pause is over and it is deleted.
    let is_taken = |on_node: &NodePods| {
        on_node.has_leaving || on_node.pods.iter().any(|pod| is_new(pod) && pods::is_finished(pod))
    };
    // Where the new pod serves already, the old one goes now and makes room for the next.
    let waits = |on_node: &NodePods| is_taken(on_node) || new(on_node).is_some_and(|new| !is_available(&new));
    let beside = by_node.iter().filter(|on_node| old(on_node).is_some() && waits(on_node)).count();
    let mut room = surge.saturating_sub(beside);
    for on_node in by_node {
        let Some(old) = old(on_node) else { continue };
        match new(on_node) {
            Some(new) if is_available(&new) => plan.delete.push(old),
            Some(_) => {}
            None if !is_available(&old) => plan.delete.push(old),
            None if room > 0 && !is_taken(on_node) => {
                room -= 1;
                plan.create.push(on_node.node.clone());
            }
            None => {}
        }
    }
}
