//! How much a pod asks for, and may have at most, of one resource. All amounts are thousandths.

use k8s_openapi::api::core::v1::{Container, PodSpec, ResourceRequirements};
use keelstone_machinery::{amounts::peak, quantity::Quantity};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Requests,
    Limits,
}

/// The amount at that path; `None` if the spec has none.
pub fn amount(resources: Option<&ResourceRequirements>, side: Side, resource: &str) -> Option<i128> {
    let list = match side {
        Side::Requests => resources?.requests.as_ref()?,
        Side::Limits => resources?.limits.as_ref()?,
    };
    Quantity::parse(&list.get(resource)?.0).ok().map(|q| i128::from(q.milli()))
}

/// A container's own limit, or else its pod's. Zero means no limit.
pub(crate) fn limit(own: Option<&ResourceRequirements>, of_pod: Option<&ResourceRequirements>, resource: &str) -> i128 {
    [own, of_pod].into_iter().filter_map(|of| amount(of, Side::Limits, resource)).find(|limit| *limit > 0).unwrap_or(0)
}

/// Resources that a pod can have as a whole.
pub(crate) fn is_of_pods(resource: &str) -> bool {
    matches!(resource, "cpu" | "memory") || resource.starts_with("hugepages-")
}

fn of_pod(spec: &PodSpec, side: Side, resource: &str) -> Option<i128> {
    amount(spec.resources.as_ref(), side, resource).filter(|_| is_of_pods(resource))
}

/// The overhead of the pod beside its containers.
pub(super) fn overhead(spec: &PodSpec, resource: &str) -> i128 {
    let overhead = spec.overhead.as_ref().and_then(|o| o.get(resource));
    overhead.and_then(|q| Quantity::parse(&q.0).ok()).map_or(0, |q| i128::from(q.milli()))
}

pub fn is_sidecar(init: &Container) -> bool {
    init.restart_policy.as_deref() == Some("Always")
}

/// The most that the containers need at one time. A container without an amount counts as 0.
pub(super) fn sum(spec: &PodSpec, side: Side, resource: &str) -> i128 {
    let of = |container: &Container| amount(container.resources.as_ref(), side, resource).unwrap_or(0);
    let inits = spec.init_containers.iter().flatten().map(|init| (of(init), is_sidecar(init)));
    peak(spec.containers.iter().map(of), inits, |sum, more| *sum += more, |most, other| *most = *other.max(most))
}

/// The containers that run for as long as the pod does: the main containers and the sidecars.
pub(crate) fn long_running(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    spec.containers.iter().chain(spec.init_containers.iter().flatten().filter(|init| is_sidecar(init)))
}

/// The pod's own amount, or else that of its containers together; without the overhead.
pub(super) fn total(spec: &PodSpec, side: Side, resource: &str) -> i128 {
    of_pod(spec, side, resource).unwrap_or_else(|| sum(spec, side, resource))
}

pub fn requested(spec: &PodSpec, resource: &str) -> i128 {
    total(spec, Side::Requests, resource) + overhead(spec, resource)
}

/// The limit of the pod's cgroup; `None` if some container may have all.
pub fn limited(spec: &PodSpec, resource: &str) -> Option<i128> {
    let mut all = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let is_limited = |c: &Container| amount(c.resources.as_ref(), Side::Limits, resource).is_some_and(|a| a > 0);
    let whole = of_pod(spec, Side::Limits, resource).filter(|amount| *amount > 0);
    let limit = whole.or_else(|| all.all(is_limited).then(|| sum(spec, Side::Limits, resource)))?;
    Some(limit + overhead(spec, resource))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn spec(containers: &[&str], inits: Value, extra: Value) -> PodSpec {
        let container =
            |cpu: &&str| json!({"name": "c", "resources": {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}});
        let containers: Vec<Value> = containers.iter().map(container).collect();
        let mut spec = json!({"containers": containers, "initContainers": inits});
        spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn a_pod_asks_for_the_most_that_runs_at_one_time() {
        let init = |cpu: &str, sidecar: bool| {
            let policy = sidecar.then_some("Always");
            json!({"name": "i", "restartPolicy": policy, "resources": {"requests": {"cpu": cpu}}})
        };
        let none = json!({});
        let cpu = |spec: &PodSpec| requested(spec, "cpu");
        assert_eq!(cpu(&spec(&["1", "2"], json!([]), none.clone())), 3000);
        assert_eq!(cpu(&spec(&["1"], json!([init("3", false), init("2", false)]), none.clone())), 3000);
        assert_eq!(cpu(&spec(&["1"], json!([init("3", true), init("2", false)]), none.clone())), 5000);
        assert_eq!(cpu(&spec(&["4"], json!([init("2", false), init("3", true)]), none.clone())), 7000);
        assert_eq!(cpu(&spec(&["1"], json!([]), json!({"overhead": {"cpu": "100m"}}))), 1100);
        let whole = json!({"resources": {"requests": {"cpu": "9", "ephemeral-storage": "5"}}});
        let whole = spec(&["1"], json!([]), whole);
        assert_eq!((cpu(&whole), requested(&whole, "ephemeral-storage")), (9000, 0));
    }

    #[test]
    fn a_pod_is_limited_if_each_container_is() {
        let none = json!({});
        let cpu = |spec: &PodSpec| limited(spec, "cpu");
        assert_eq!(cpu(&spec(&["1", "2"], json!([]), none.clone())), Some(3000));
        assert_eq!(cpu(&spec(&["1", "0"], json!([]), none.clone())), None);
        assert_eq!(cpu(&spec(&["1"], json!([{"name": "i"}]), none)), None);
        let extra = json!({"resources": {"limits": {"cpu": "4"}}, "overhead": {"cpu": "1"}});
        assert_eq!(cpu(&spec(&["1", "0"], json!([]), extra)), Some(5000));
    }
}
