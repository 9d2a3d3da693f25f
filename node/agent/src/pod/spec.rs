//! A pod's containers, of whatever kind, by their names.

use k8s_openapi::api::core::v1::{Container, EphemeralContainer, Pod};

use super::view::is_sidecar;
use crate::constants::GRACE_S_MAX;

/// The pod's ephemeral containers, which are added to a running pod for debugging. Each runs once.
pub fn ephemerals(pod: &Pod) -> Vec<Container> {
    let all = pod.spec.iter().flat_map(|s| s.ephemeral_containers.iter().flatten());
    let plain = |ephemeral: &EphemeralContainer| {
        // An ephemeral container has the same fields as other containers, plus the target.
        let fields = serde_json::to_value(ephemeral).ok()?;
        let container = serde_json::from_value::<Container>(fields).ok()?;
        Some(Container { restart_policy: Some("Never".into()), ..container })
    };
    all.filter_map(plain).collect()
}

/// The container whose processes an ephemeral one is to see.
pub fn target<'p>(pod: &'p Pod, ephemeral: &str) -> Option<&'p str> {
    let all = pod.spec.iter().flat_map(|s| s.ephemeral_containers.iter().flatten());
    let target = all.filter(|e| e.name == ephemeral).find_map(|e| e.target_container_name.as_deref());
    target.filter(|name| !name.is_empty())
}

/// The container of this name.
pub fn container(pod: &Pod, name: &str) -> Option<Container> {
    let spec = pod.spec.as_ref()?;
    let usual = spec.init_containers.iter().flatten().chain(&spec.containers).find(|c| c.name == name);
    usual.cloned().or_else(|| ephemerals(pod).into_iter().find(|c| c.name == name))
}

/// The pod's `terminationGracePeriodSeconds`.
pub fn own_grace_s(pod: &Pod) -> u64 {
    bounded(pod.spec.as_ref().and_then(|s| s.termination_grace_period_seconds).unwrap_or(30))
}

/// A grace period as a pod asks for it, within what can be counted.
pub(super) fn bounded(grace_s: i64) -> u64 {
    u64::try_from(grace_s).unwrap_or(0).min(GRACE_S_MAX)
}

/// The place of a container among the sidecars, if it is one.
pub(super) fn sidecar_place(inits: &[Container], name: &str) -> Option<usize> {
    inits.iter().position(|c| c.name == name && is_sidecar(c))
}
