//! Classes of service, and the kernel's order when memory runs out.

use k8s_openapi::api::core::v1::{Container, Pod, PodSpec, ResourceRequirements};

use super::amounts::{Side, amount, is_sidecar, sum};

/// From here on a pod is critical for its cluster.
const CRITICAL_PRIORITY: i32 = 2_000_000_000;
const NODE_CRITICAL: &str = "system-node-critical";
const GUARANTEED_SCORE: i64 = -997;
const BEST_EFFORT_SCORE: i64 = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Qos {
    Guaranteed,
    Burstable,
    #[default]
    BestEffort,
}

impl Qos {
    /// A pod's QoS class as the API server has noted it; for a pod that is not from there it is computed.
    pub fn of(pod: &Pod) -> Self {
        match pod.status.as_ref().and_then(|s| s.qos_class.as_deref()) {
            Some("Guaranteed") => Self::Guaranteed,
            Some("Burstable") => Self::Burstable,
            Some("BestEffort") => Self::BestEffort,
            _ => pod.spec.as_ref().map(Self::of_spec).unwrap_or_default(),
        }
    }

    fn of_spec(spec: &PodSpec) -> Self {
        let whole = spec.resources.as_ref().filter(|r| asks(Some(r)));
        let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
        let all: Vec<Option<&ResourceRequirements>> = match whole {
            Some(whole) => vec![Some(whole)],
            None => containers.map(|c| c.resources.as_ref()).collect(),
        };
        let is_fixed = |resources: &Option<&ResourceRequirements>| {
            ["cpu", "memory"].into_iter().all(|resource| {
                let limit = amount(*resources, Side::Limits, resource).filter(|a| *a > 0);
                limit.is_some_and(|l| amount(*resources, Side::Requests, resource).is_none_or(|r| r == l))
            })
        };
        match (all.iter().any(|r| asks(*r)), all.iter().all(is_fixed)) {
            (false, _) => Self::BestEffort,
            (true, true) => Self::Guaranteed,
            (true, false) => Self::Burstable,
        }
    }
}

/// Something of processors or memory is asked for or limited.
fn asks(resources: Option<&ResourceRequirements>) -> bool {
    let sides = [Side::Requests, Side::Limits].into_iter();
    sides.flat_map(|s| ["cpu", "memory"].map(|r| amount(resources, s, r))).flatten().any(|a| a > 0)
}

/// Pods that the cluster cannot be without: never evicted.
pub fn is_critical(pod: &Pod) -> bool {
    pod.spec.as_ref().and_then(|s| s.priority).is_some_and(|p| p >= CRITICAL_PRIORITY)
}

/// How early the kernel ends the container's processes when memory runs out, from -1000 (never) to 1000 (first). A
/// container that keeps within what it asked for comes after one that does not.
pub fn oom_score_adj(pod: &Pod, container: &Container, node_bytes: u64) -> i64 {
    let Some(spec) = &pod.spec else { return BEST_EFFORT_SCORE };
    if is_critical(pod) && spec.priority_class_name.as_deref() == Some(NODE_CRITICAL) {
        return GUARANTEED_SCORE;
    }
    match Qos::of(pod) {
        Qos::Guaranteed => return GUARANTEED_SCORE,
        Qos::BestEffort => return BEST_EFFORT_SCORE,
        Qos::Burstable => {}
    }
    let request = |c: &Container| amount(c.resources.as_ref(), Side::Requests, "memory").unwrap_or(0);
    // The memory that the pod requests beyond its containers' requests is shared among them.
    let whole = amount(spec.resources.as_ref(), Side::Requests, "memory").unwrap_or(0);
    let count = spec.containers.len() + spec.init_containers.iter().flatten().count();
    let spare = (whole - sum(spec, Side::Requests, "memory")).max(0) / i128::try_from(count.max(1)).unwrap_or(1);
    let mut own = request(container);
    if is_sidecar(container) {
        // A sidecar outlives the containers that need it.
        own = own.max(spec.containers.iter().map(request).min().unwrap_or(0));
    }
    let score = 1000 - (own + spare) / i128::from(node_bytes.max(1));
    i64::try_from(score).unwrap_or(0).clamp(1000 + GUARANTEED_SCORE, BEST_EFFORT_SCORE - 1)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NODE: u64 = 1000 << 20;

    fn pod(containers: Value, extra: Value) -> Pod {
        let mut spec = json!({"containers": containers});
        spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        serde_json::from_value(json!({"spec": spec})).unwrap()
    }

    fn container(requests: Value, limits: Value) -> Value {
        json!({"name": "c", "resources": {"requests": requests, "limits": limits}})
    }

    #[test]
    fn the_class_follows_requests_and_limits() {
        let both = json!({"cpu": "1", "memory": "1Mi"});
        let fixed = container(json!({}), both.clone());
        let of = |containers: Value| Qos::of(&pod(containers, json!({})));
        assert_eq!(of(json!([{"name": "c"}])), Qos::BestEffort);
        assert_eq!(of(json!([fixed])), Qos::Guaranteed);
        assert_eq!(of(json!([fixed, {"name": "c"}])), Qos::Burstable);
        assert_eq!(of(json!([container(json!({"cpu": "1m"}), both.clone())])), Qos::Burstable);
        assert_eq!(of(json!([container(json!({"cpu": "0"}), json!({}))])), Qos::BestEffort);
        let whole = json!({"resources": {"limits": both}});
        assert_eq!(Qos::of(&pod(json!([{"name": "c"}]), whole)), Qos::Guaranteed);
    }

    #[test]
    fn who_asked_for_less_is_ended_first() {
        let asks = |memory: &str| container(json!({"memory": memory}), json!({}));
        let score = |pod: &Pod| oom_score_adj(pod, &pod.spec.as_ref().unwrap().containers[0], NODE);
        let of = |memory: &str| score(&pod(json!([asks(memory)]), json!({})));
        assert_eq!([of("1Ki"), of("100Mi"), of("999Mi"), of("2000Mi")], [999, 900, 3, 3]);
        assert_eq!(score(&pod(json!([{"name": "c"}]), json!({}))), 1000);
        let critical = json!({"priority": 2_000_001_000, "priorityClassName": NODE_CRITICAL});
        assert_eq!(score(&pod(json!([asks("1Ki")]), critical)), -997);
        let whole = json!({"resources": {"requests": {"memory": "300Mi"}}});
        assert_eq!(score(&pod(json!([asks("100Mi"), {"name": "d"}]), whole)), 800);
        let with_init = json!({"resources": {"requests": {"memory": "400Mi"}}, "initContainers": [asks("200Mi")]});
        assert_eq!(score(&pod(json!([asks("100Mi")]), with_init)), 800);
        let sidecar = json!({"name": "s", "restartPolicy": "Always"});
        let with_sidecar = pod(json!([asks("200Mi")]), json!({"initContainers": [sidecar]}));
        let sidecar = &with_sidecar.spec.as_ref().unwrap().init_containers.as_ref().unwrap()[0];
        assert_eq!(oom_score_adj(&with_sidecar, sidecar, NODE), 800);
    }
}
