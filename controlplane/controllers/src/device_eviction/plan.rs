//! The taints of a claim's devices, and when pods have to go because of them. Pure.

use k8s_openapi::api::resource::v1::{
    DeviceRequestAllocationResult, DeviceTaint, DeviceTaintRule, DeviceToleration, ResourceClaim, ResourceSlice,
};
use keelstone_runtime::devices::{allocation, selects, tolerates};

pub const NO_EXECUTE: &str = "NoExecute";

/// When a pod has to leave a device with this taint, in Unix seconds; `None`: never.
pub fn leaves_at(taint: &DeviceTaint, tolerations: &[DeviceToleration]) -> Option<i64> {
    let added = taint.time_added.as_ref().map_or(0, |time| time.0.as_second());
    let is_for = |toleration: &&DeviceToleration| {
        toleration.effect.as_deref() == Some(NO_EXECUTE) && tolerates(toleration, taint)
    };
    let mut shortest = None;
    for toleration in tolerations.iter().filter(is_for) {
        let seconds = toleration.toleration_seconds?.max(0);
        shortest = Some(shortest.map_or(seconds, |shortest: i64| shortest.min(seconds)));
    }
    Some(added.saturating_add(shortest.unwrap_or(0)))
}

/// The devices that a claim has.
pub fn devices(claim: &ResourceClaim) -> impl Iterator<Item = &DeviceRequestAllocationResult> {
    allocation(claim)
        .and_then(|allocation| allocation.devices.as_ref())
        .into_iter()
        .flat_map(|d| d.results.iter().flatten())
}

pub fn concerns(rule: &DeviceTaintRule, device: &DeviceRequestAllocationResult) -> bool {
    selects(rule.spec.device_selector.as_ref(), &device.driver, &device.pool, &device.device)
}

/// Since when a pod with this device must be gone, in Unix seconds, and by which rules; `None`: it may stay. `slices` are those
/// of the device's pool.
pub fn evicted_at<'r>(
    device: &DeviceRequestAllocationResult,
    slices: &[impl AsRef<ResourceSlice>],
    rules: &'r [impl AsRef<DeviceTaintRule>],
) -> Option<(i64, Vec<&'r DeviceTaintRule>)> {
    let tolerations = device.tolerations.as_deref().unwrap_or_default();
    let newest = slices.iter().map(|slice| slice.as_ref().spec.pool.generation).max();
    let slices = slices.iter().map(AsRef::as_ref).filter(|slice| Some(slice.spec.pool.generation) == newest);
    let found = slices.flat_map(|slice| slice.spec.devices.iter().flatten()).find(|found| found.name == device.device);
    let own = found.into_iter().flat_map(|found| found.taints.iter().flatten()).map(|taint| (taint, None));
    let rules = rules.iter().map(AsRef::as_ref).filter(|rule| concerns(rule, device));
    let of_rules = rules.map(|rule| (&rule.spec.taint, Some(rule)));
    let mut evicted: Option<(i64, Vec<&DeviceTaintRule>)> = None;
    for (taint, rule) in own.chain(of_rules).filter(|(taint, _)| taint.effect == NO_EXECUTE) {
        if let Some(at) = leaves_at(taint, tolerations) {
            let (first, by) = evicted.get_or_insert((at, Vec::new()));
            *first = at.min(*first);
            by.extend(rule);
        }
    }
    evicted
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use serde_json::{Value, json};

    const ADDED: &str = "2026-01-01T00:00:00Z";

    fn evicted(tolerations: Value, generation: i64, rule: Value) -> Option<(i64, usize)> {
        let device = json!({"request": "r", "driver": "d", "pool": "p", "device": "one", "tolerations": tolerations});
        let slice = |name: &str, generation: i64, taints: Value| -> Arc<ResourceSlice> {
            let pool = json!({"name": "p", "generation": generation, "resourceSliceCount": 1});
            let spec = json!({"driver": "d", "pool": pool, "devices": [{"name": "one", "taints": taints}]});
            Arc::new(serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap())
        };
        let taint = json!({"key": "broken", "effect": NO_EXECUTE, "timeAdded": ADDED});
        let slices = [slice("old", 2, json!([taint])), slice("new", generation, json!([]))];
        let rule = json!({"metadata": {"name": "r", "uid": "r"}, "spec": {"deviceSelector": rule, "taint": taint}});
        let rules = [Arc::new(serde_json::from_value::<DeviceTaintRule>(rule).unwrap())];
        let added = ADDED.parse::<k8s_openapi::jiff::Timestamp>().unwrap().as_second();
        let found = evicted_at(&serde_json::from_value(device).unwrap(), &slices, &rules);
        found.map(|(at, rules)| (at - added, rules.len()))
    }

    #[test]
    fn pods_leave_tainted_devices_when_their_time_is_over() {
        let nothing = || json!({"driver": "other"});
        assert_eq!(evicted(json!([]), 1, nothing()), Some((0, 0)));
        assert_eq!(evicted(json!([]), 3, nothing()), None, "an old slice does not count");
        assert_eq!(evicted(json!([]), 3, json!({"driver": "d", "device": "one"})), Some((0, 1)));
        let tolerates =
            |seconds: Value| json!({"operator": "Exists", "effect": NO_EXECUTE, "tolerationSeconds": seconds});
        assert_eq!(evicted(json!([tolerates(json!(30)), tolerates(json!(20))]), 1, nothing()), Some((20, 0)));
        assert_eq!(evicted(json!([tolerates(Value::Null), tolerates(json!(20))]), 1, nothing()), None);
    }
}
