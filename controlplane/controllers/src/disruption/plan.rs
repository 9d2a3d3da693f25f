use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        core::v1::Pod,
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus},
    },
    apimachinery::pkg::{
        apis::meta::v1::{Condition, Time},
        util::intstr::IntOrString,
    },
    jiff::Timestamp,
};
use keelstone_client::Object;
use keelstone_env::bug::{self, Bug};

use crate::{
    common::{clock, pods, share::share},
    constants::DISRUPTED_S_MAX,
};

const ALLOWED: &str = "DisruptionAllowed";

/// The status that a budget is to have. `pods` are the pods that it selects; `scale` is how many their controllers
/// want, or why that is not known.
pub fn status(
    budget: &PodDisruptionBudget,
    pods: &[Arc<Pod>],
    scale: Result<i32, String>,
    now: Timestamp,
) -> PodDisruptionBudgetStatus {
    let old = budget.status.clone().unwrap_or_default();
    let generation = budget.metadata.generation;
    let condition = |reason: &str, is_allowed: bool, message: &str| {
        let status = if is_allowed { "True" } else { "False" };
        let before = old.conditions.iter().flatten().find(|c| c.type_ == ALLOWED && c.status == status);
        let condition = Condition {
            type_: ALLOWED.into(),
            status: status.into(),
            reason: reason.into(),
            message: message.into(),
            observed_generation: generation,
            last_transition_time: before.map_or(Time(now), |before| before.last_transition_time.clone()),
        };
        let others = old.conditions.iter().flatten().filter(|c| c.type_ != ALLOWED).cloned();
        Some(others.chain([condition]).collect())
    };
    let going = going(&old, pods, now);
    let (expected, desired) = match bounds(budget, pods, scale) {
        Ok(bounds) => bounds,
        Err(error) => {
            let conditions = condition("SyncFailed", false, &error);
            return PodDisruptionBudgetStatus {
                disruptions_allowed: Some(0),
                disrupted_pods: (!going.is_empty()).then_some(going),
                conditions,
                observed_generation: generation,
                ..old
            };
        }
    };
    let is_healthy = |pod: &&Arc<Pod>| pods::is_ready(pod) && !pod.is_terminating() && !going.contains_key(pod.name());
    let healthy = i32::try_from(pods.iter().filter(is_healthy).count()).unwrap_or(i32::MAX);
    let allowed = if expected > 0 { healthy.saturating_sub(desired).max(0) } else { 0 };
    let reason = if allowed > 0 { "SufficientPods" } else { "InsufficientPods" };
    PodDisruptionBudgetStatus {
        current_healthy: Some(healthy),
        desired_healthy: Some(desired),
        expected_pods: Some(expected),
        disruptions_allowed: Some(allowed),
        disrupted_pods: (!going.is_empty()).then_some(going),
        conditions: condition(reason, allowed > 0, ""),
        observed_generation: generation,
    }
}

/// Pods whose eviction was granted and that are not seen to go yet. What has not gone after a while stays.
fn going(status: &PodDisruptionBudgetStatus, pods: &[Arc<Pod>], now: Timestamp) -> BTreeMap<String, Time> {
    let is_going = |(name, since): &(&String, &Time)| {
        let pod = pods.iter().find(|pod| pod.name() == *name);
        pod.is_some_and(|pod| !pod.is_terminating())
            && left(since, now).is_some()
            && !bug::planted(Bug::ForgottenEviction)
    };
    let all = status.disrupted_pods.iter().flatten().filter(is_going);
    all.map(|(name, since)| (name.clone(), since.clone())).collect()
}

fn left(since: &Time, now: Timestamp) -> Option<Duration> {
    let longest = Duration::from_secs(DISRUPTED_S_MAX);
    longest.checked_sub(clock::between(since.0, now)).filter(|left| !left.is_zero())
}

/// When a pod that did not go counts again.
pub fn next(status: &PodDisruptionBudgetStatus, now: Timestamp) -> Option<Duration> {
    status.disrupted_pods.iter().flatten().filter_map(|(_, since)| left(since, now)).min()
}

/// Whether the budget goes by the number of pods that their controllers want.
pub fn needs_scale(budget: &PodDisruptionBudget) -> bool {
    let is_share = |least: &Option<IntOrString>| matches!(least, Some(IntOrString::String(_)));
    budget.spec.as_ref().is_some_and(|spec| spec.max_unavailable.is_some() || is_share(&spec.min_available))
}

/// How many pods there are to be, and how many of them healthy.
fn bounds(budget: &PodDisruptionBudget, pods: &[Arc<Pod>], scale: Result<i32, String>) -> Result<(i32, i32), String> {
    let spec = budget.spec.clone().unwrap_or_default();
    match (spec.max_unavailable, spec.min_available) {
        (Some(most), _) => {
            let expected = scale?;
            Ok((expected, expected.saturating_sub(share(&most, expected, true)).max(0)))
        }
        (None, Some(IntOrString::Int(least))) => Ok((i32::try_from(pods.len()).unwrap_or(i32::MAX), least)),
        (None, Some(least)) => {
            let expected = scale?;
            Ok((expected, share(&least, expected, true)))
        }
        // As in Kubernetes, such a budget expects no pods, and so allows no eviction.
        (None, None) => Ok((0, 0)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(name: &str, ready: &str) -> Arc<Pod> {
        let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
        Arc::new(serde_json::from_value(json!({"metadata": {"name": name}, "status": status})).unwrap())
    }

    fn now() -> Timestamp {
        "2026-01-01T00:01:00Z".parse().unwrap()
    }

    fn of(spec: Value, disrupted: Value, scale: Result<i32, String>) -> PodDisruptionBudgetStatus {
        let zero = json!({"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0});
        let mut budget = json!({"metadata": {"name": "b", "generation": 3}, "spec": spec, "status": zero});
        budget["status"]["disruptedPods"] = disrupted;
        let pods = [pod("a", "True"), pod("b", "True"), pod("c", "False")];
        status(&serde_json::from_value(budget).unwrap(), &pods, scale, now())
    }

    #[test]
    fn what_may_go() {
        let allowed = |spec| of(spec, Value::Null, Ok(3)).disruptions_allowed.unwrap();
        assert_eq!(allowed(json!({"minAvailable": 1})), 1);
        assert_eq!(allowed(json!({"minAvailable": 2})), 0);
        assert_eq!(allowed(json!({"minAvailable": "50%"})), 0);
        assert_eq!(allowed(json!({"maxUnavailable": 1})), 0, "one is unavailable already");
        assert_eq!(allowed(json!({"maxUnavailable": "50%"})), 1);
        let unknown = of(json!({"maxUnavailable": 1}), Value::Null, Err("why".into()));
        assert_eq!((unknown.disruptions_allowed.unwrap(), unknown.conditions.unwrap()[0].message.as_str()), (0, "why"));
    }

    #[test]
    fn a_granted_eviction_counts_until_the_pod_is_gone_or_has_stayed() {
        let spec = || json!({"minAvailable": 1});
        let recent = of(spec(), json!({"a": "2026-01-01T00:00:30Z"}), Ok(3));
        assert_eq!(recent.disruptions_allowed, Some(0));
        assert_eq!(next(&recent, now()), Some(Duration::from_secs(90)));
        let old = of(spec(), json!({"a": "2025-12-31T00:00:00Z", "gone": "2026-01-01T00:00:59Z"}), Ok(3));
        assert_eq!((old.disruptions_allowed, old.disrupted_pods), (Some(1), None));
    }
}
