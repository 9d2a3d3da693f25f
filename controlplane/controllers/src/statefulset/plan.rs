use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::Pod},
    apimachinery::pkg::util::intstr::IntOrString,
    jiff::Timestamp,
};
use keelstone_client::Object;

use super::identity::{is_mislabeled, ordinal};
use crate::{
    common::{clock, history::REVISION_LABEL, pods, share::share},
    constants::REPLICA_BURST_MAX,
};

/// The names of the revisions that pods are made from.
#[derive(Clone, Copy, Debug)]
pub struct Revisions<'a> {
    /// The revision that all pods had before the update that is under way.
    pub current: &'a str,
    /// The revision that the pods get.
    pub update: &'a str,
}

/// One change of the set's pods.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// A pod with this number, of this revision.
    Create(i32, String),
    Delete(Arc<Pod>),
}

/// The numbers that the set's pods should have.
pub fn ordinals(set: &StatefulSet) -> Range<i32> {
    let start = set.spec.ordinals.as_ref().and_then(|ordinals| ordinals.start).unwrap_or(0).max(0);
    start..start.saturating_add(set.spec.replicas.unwrap_or(1).max(0))
}

fn is_ordered(set: &StatefulSet) -> bool {
    set.spec.pod_management_policy.as_deref() != Some("Parallel")
}

/// Whether the pod is ready for long enough, and stays.
fn is_settled(set: &StatefulSet, pod: &Pod, now: Timestamp) -> bool {
    let min_ready = clock::seconds(set.spec.min_ready_seconds.unwrap_or(0));
    !pod.is_terminating() && pods::available_in(pod, min_ready, now).is_some_and(|wait| wait.is_zero())
}

fn by_ordinal<'a>(set: &StatefulSet, all: &'a [Arc<Pod>]) -> BTreeMap<i32, &'a Arc<Pod>> {
    all.iter().filter_map(|pod| Some((ordinal(set, pod)?, pod))).collect()
}

/// The next steps. An ordered set takes one at a time, and only when all pods before it are settled; a parallel one creates and
/// removes up to [`REPLICA_BURST_MAX`] at once. Updates go from the last pod to the first in both.
pub fn steps(set: &StatefulSet, all: &[Arc<Pod>], revisions: Revisions<'_>, now: Timestamp) -> Vec<Step> {
    let wanted = ordinals(set);
    let by_ordinal = by_ordinal(set, all);
    // Not the status' count: it still has a pod that was deleted without a grace period.
    let is_current = |pod: &&&Arc<Pod>| pod.label(REVISION_LABEL) == Some(revisions.current) && !pod.is_terminating();
    let current = by_ordinal.range(wanted.clone()).map(|(_, pod)| pod).filter(is_current).count();
    let steps_max = if is_ordered(set) { 1 } else { REPLICA_BURST_MAX };
    let mut steps = Vec::new();
    for number in wanted.clone() {
        match by_ordinal.get(&number) {
            None => steps.push(Step::Create(number, revision_for(set, number, revisions, current).to_owned())),
            // It is made anew under the same name once it is gone.
            Some(pod) if pods::is_finished(pod) && !pod.is_terminating() => steps.push(Step::Delete((*pod).clone())),
            Some(pod) if is_ordered(set) && !is_settled(set, pod, now) => return steps,
            Some(_) => {}
        }
        if steps.len() == steps_max {
            return steps;
        }
    }
    let spare = || by_ordinal.iter().filter(|(number, _)| !wanted.contains(number));
    let first_unsettled = spare().find(|(_, pod)| !is_settled(set, pod, now)).map(|(number, _)| *number);
    for (number, pod) in spare().rev() {
        // An ordered set keeps its other pods while one of them is in trouble: they may be what it recovers from.
        let is_held = is_ordered(set) && !is_settled(set, pod, now) && first_unsettled != Some(*number);
        if !pod.is_terminating() && !is_held {
            steps.push(Step::Delete((*pod).clone()));
        }
        if is_ordered(set) || steps.len() == steps_max {
            return steps;
        }
    }
    if steps.is_empty() {
        steps = updates(set, &by_ordinal, revisions.update, now);
    }
    steps
}

/// The pods that the set has given up, with their numbers. An ordered set gives none up while it lacks a settled pod.
pub(super) fn given_up<'a>(set: &StatefulSet, all: &'a [Arc<Pod>], now: Timestamp) -> Vec<(i32, &'a Pod)> {
    let (wanted, numbered) = (ordinals(set), all.iter().filter_map(|pod| Some((ordinal(set, pod)?, &**pod))));
    let (kept, spare): (Vec<_>, Vec<_>) = numbered.partition(|(number, _)| wanted.contains(number));
    let settled = kept.iter().filter(|(_, pod)| is_settled(set, pod, now)).count();
    match is_ordered(set) && settled < wanted.len() {
        true => Vec::new(),
        false => spare,
    }
}

/// Up to [`REPLICA_BURST_MAX`] pods whose labels need repair, with their numbers. An ordered set stops at its first pod
/// that is missing or not settled.
pub(super) fn mislabeled<'a>(set: &StatefulSet, all: &'a [Arc<Pod>], now: Timestamp) -> Vec<(i32, &'a Pod)> {
    let wanted = ordinals(set);
    let kept = by_ordinal(set, all).into_iter().filter(|(number, _)| wanted.contains(number));
    let is_reached = |((number, pod), next): &((i32, &Arc<Pod>), i32)| {
        !is_ordered(set) || number == next && is_settled(set, pod, now)
    };
    let numbered = kept.zip(wanted.clone()).take_while(is_reached).map(|((number, pod), _)| (number, &**pod));
    numbered.filter(|(_, pod)| is_mislabeled(pod) && !pods::is_finished(pod)).take(REPLICA_BURST_MAX).collect()
}

/// The revision of a pod that is created. The partition keeps the first pods back; an ordered set that has none, not even 0,
/// keeps back as many as are still `current`.
fn revision_for<'a>(set: &StatefulSet, number: i32, revisions: Revisions<'a>, current: usize) -> &'a str {
    let strategy = set.spec.update_strategy.as_ref();
    if strategy.and_then(|strategy| strategy.type_.as_deref()) == Some("OnDelete") {
        return revisions.update;
    }
    let first = ordinals(set).start;
    let has_partition = strategy.is_some_and(|strategy| strategy.rolling_update.is_some());
    let kept =
        if has_partition || !is_ordered(set) { partition(set) } else { i32::try_from(current).unwrap_or(i32::MAX) };
    if number < first.saturating_add(kept) { revisions.current } else { revisions.update }
}

fn partition(set: &StatefulSet) -> i32 {
    let rolling = set.spec.update_strategy.as_ref().and_then(|strategy| strategy.rolling_update.as_ref());
    rolling.and_then(|rolling| rolling.partition).unwrap_or(0).max(0)
}

fn updates(set: &StatefulSet, pods: &BTreeMap<i32, &Arc<Pod>>, update: &str, now: Timestamp) -> Vec<Step> {
    let strategy = set.spec.update_strategy.as_ref();
    if strategy.and_then(|strategy| strategy.type_.as_deref()) == Some("OnDelete") {
        return Vec::new();
    }
    let wanted = ordinals(set);
    let rolling = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
    let unavailable = rolling.and_then(|rolling| rolling.max_unavailable.as_ref()).unwrap_or(&IntOrString::Int(1));
    let replicas = i32::try_from(wanted.len()).unwrap_or(i32::MAX);
    let unavailable = usize::try_from(share(unavailable, replicas, false).max(1)).unwrap_or(1);
    let unsettled = wanted.clone().filter(|number| pods.get(number).is_none_or(|pod| !is_settled(set, pod, now)));
    let mut room = unavailable.saturating_sub(unsettled.count());
    let from = wanted.start.saturating_add(partition(set));
    let mut steps = Vec::new();
    for pod in wanted.rev().take_while(|number| *number >= from).filter_map(|number| pods.get(&number)) {
        let is_old = pod.label(REVISION_LABEL) != Some(update);
        match (is_old && !pod.is_terminating(), is_settled(set, pod, now)) {
            // A pod that never gets ready must not keep its own update from it.
            (true, false) => steps.push(Step::Delete((*pod).clone())),
            (true, true) if room > 0 => {
                room -= 1;
                steps.push(Step::Delete((*pod).clone()));
            }
            _ => {}
        }
        if steps.len() == REPLICA_BURST_MAX {
            return steps;
        }
    }
    steps
}

/// When a pod becomes available by time alone.
pub fn next(set: &StatefulSet, all: &[Arc<Pod>], now: Timestamp) -> Option<Duration> {
    let min_ready = clock::seconds(set.spec.min_ready_seconds.unwrap_or(0));
    let waits = all.iter().filter_map(|pod| pods::available_in(pod, min_ready, now));
    waits.filter(|wait| !wait.is_zero()).min()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    pub fn set(replicas: i32, more: Value) -> StatefulSet {
        let mut spec = json!({"replicas": replicas, "selector": {}, "template": {}, "serviceName": "db"});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(json!({"metadata": {"name": "db", "namespace": "n", "uid": "u"}, "spec": spec})).unwrap()
    }

    pub fn pod(number: i32, revision: &str, ready: bool) -> Arc<Pod> {
        let ready = if ready { "True" } else { "False" };
        Arc::new(
            serde_json::from_value(json!({
                "metadata": {"name": format!("db-{number}"), "uid": format!("{number}{revision}"),
                    "labels": {REVISION_LABEL: revision}},
                "status": {"phase": "Running", "conditions": [
                    {"type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T00:00:00Z"}]},
            }))
            .unwrap(),
        )
    }

    fn now() -> Timestamp {
        "2026-01-01T01:00:00Z".parse().unwrap()
    }

    fn decide(set: &StatefulSet, pods: &[Arc<Pod>]) -> Vec<String> {
        let steps = steps(set, pods, Revisions { current: "old", update: "new" }, now());
        let text = |step| match step {
            Step::Create(number, revision) => format!("+{number} {revision}"),
            Step::Delete(pod) => format!("-{}", pod.name()),
        };
        steps.into_iter().map(text).collect()
    }

    #[test]
    fn pods_come_and_go_one_after_the_other() {
        let ordered = set(3, json!({}));
        assert_eq!(decide(&ordered, &[]), ["+0 new"]);
        assert_eq!(decide(&ordered, &[pod(0, "new", false)]), [""; 0]);
        assert_eq!(decide(&ordered, &[pod(0, "new", true)]), ["+1 new"]);
        let four = [pod(0, "new", true), pod(1, "new", true), pod(2, "new", true), pod(3, "new", true)];
        assert_eq!(decide(&set(2, json!({})), &four), ["-db-3"]);
        let troubled = [pod(0, "new", true), pod(1, "new", false), pod(2, "new", false)];
        assert_eq!(
            decide(&set(1, json!({})), &troubled),
            [""; 0],
            "the last pod stays while the one before it is in trouble"
        );
        assert_eq!(decide(&set(1, json!({})), &troubled[..2]), ["-db-1"], "nothing is before it");
        let parallel = json!({"podManagementPolicy": "Parallel"});
        assert_eq!(decide(&set(3, parallel.clone()), &[]), ["+0 new", "+1 new", "+2 new"]);
        assert_eq!(decide(&set(2, parallel), &four), ["-db-3", "-db-2"]);
    }

    #[test]
    fn a_pod_that_went_before_the_status_noticed_comes_back_updated() {
        for strategy in [json!({"type": "RollingUpdate"}), json!({"rollingUpdate": {"partition": 0}})] {
            let mut set = set(3, json!({"updateStrategy": strategy}));
            set.status = serde_json::from_value(json!({"replicas": 3, "currentReplicas": 3})).unwrap();
            assert_eq!(decide(&set, &[pod(0, "old", true), pod(1, "old", true)]), ["+2 new"]);
        }
    }

    #[test]
    fn an_update_goes_from_the_last_to_the_first() {
        let set = set(3, json!({}));
        let pods = |new: &[i32], ready: bool| {
            (0..3)
                .map(|i| if new.contains(&i) { pod(i, "new", ready) } else { pod(i, "old", true) })
                .collect::<Vec<_>>()
        };
        assert_eq!(decide(&set, &pods(&[], true)), ["-db-2"]);
        assert_eq!(decide(&set, &pods(&[2], false)), [""; 0]);
        assert_eq!(decide(&set, &pods(&[2], true)), ["-db-1"]);
        let part =
            self::set(3, json!({"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}}));
        assert_eq!(decide(&part, &pods(&[2], true)), [""; 0]);
        assert_eq!(decide(&part, &[pod(0, "old", true)]), ["+1 old"], "the partition keeps it back");
    }

    #[test]
    fn a_broken_first_pod_of_a_parallel_set_gets_its_update() {
        let set = set(3, json!({"podManagementPolicy": "Parallel"}));
        let pods = [pod(0, "old", false), pod(1, "old", true), pod(2, "old", true)];
        assert_eq!(decide(&set, &pods), ["-db-0"]);
        assert_eq!(decide(&set, &pods[1..]), ["+0 new"]);
    }

    #[test]
    fn labels_are_repaired_in_order_and_in_bursts() {
        let repaired = |set: &StatefulSet, pods: &[Arc<Pod>]| -> Vec<i32> {
            mislabeled(set, pods, now()).into_iter().map(|(number, _)| number).collect()
        };
        let parallel = |replicas| set(replicas, json!({"podManagementPolicy": "Parallel"}));
        let pods = [pod(0, "new", true), pod(1, "new", false), pod(2, "new", true)];
        assert_eq!(repaired(&set(3, json!({})), &pods), [0]);
        assert_eq!(repaired(&set(3, json!({})), &pods[2..]), [0; 0]);
        assert_eq!(repaired(&parallel(2), &pods), [0, 1]);
        let many: Vec<_> = (0..).take(REPLICA_BURST_MAX + 1).map(|number| pod(number, "new", true)).collect();
        assert_eq!(repaired(&parallel(i32::MAX), &many).len(), REPLICA_BURST_MAX);
    }

    #[test]
    fn half_of_three_pods_is_one() {
        let set = set(3, json!({"updateStrategy": {"rollingUpdate": {"partition": 0, "maxUnavailable": "50%"}}}));
        assert_eq!(decide(&set, &[pod(0, "old", true), pod(1, "old", true), pod(2, "old", true)]), ["-db-2"]);
    }

    #[test]
    fn a_plan_has_at_most_one_burst_of_steps() {
        for replicas in [i32::try_from(REPLICA_BURST_MAX).unwrap(), 100_000, i32::MAX] {
            let parallel = set(replicas, json!({"podManagementPolicy": "Parallel"}));
            assert_eq!(decide(&parallel, &[]).len(), REPLICA_BURST_MAX);
        }
    }

    proptest! {
        /// Whatever is there, applying the steps again and again ends with the wanted pods, all updated.
        #[test]
        fn it_settles(replicas in 0..6i32, present in proptest::collection::btree_map(0..8i32, any::<bool>(), 0..8),
            parallel in any::<bool>())
        {
            let policy = if parallel { "Parallel" } else { "OrderedReady" };
            let set = set(replicas, json!({"podManagementPolicy": policy}));
            let mut pods: Vec<_> =
                present.into_iter().map(|(i, new)| pod(i, if new { "new" } else { "old" }, true)).collect();
            for _ in 0..100 {
                let steps = steps(&set, &pods, Revisions { current: "new", update: "new" }, now());
                if steps.is_empty() {
                    break;
                }
                for step in steps {
                    match step {
                        Step::Create(number, revision) => {
                            prop_assert!(pods.iter().all(|pod| ordinal(&set, pod) != Some(number)), "two of one identity");
                            pods.push(pod(number, &revision, true));
                        }
                        Step::Delete(gone) => pods.retain(|pod| pod.uid() != gone.uid()),
                    }
                }
            }
            let mut left: Vec<_> = pods.iter().map(|pod| (ordinal(&set, pod).unwrap(), pod.label(REVISION_LABEL))).collect();
            left.sort_unstable();
            prop_assert_eq!(left, (0..replicas).map(|i| (i, Some("new"))).collect::<Vec<_>>());
        }
    }
}
