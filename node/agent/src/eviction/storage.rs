//! A pod's usage of the node's disk, against its limits.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, EmptyDirVolumeSource, Pod},
    apimachinery::pkg::api::resource::Quantity,
};
use keelstone_machinery::{
    amounts::{add_to_limits, of_containers, read},
    quantity::Quantity as Amount,
};
use serde_json::json;

use crate::cgroups::amounts::{self, Side};

const RESOURCE: &str = "ephemeral-storage";

/// The disk usage of a pod, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// emptyDir volumes on disk, by name.
    pub volumes: BTreeMap<String, u64>,
    /// Own layers and logs of containers, by name.
    pub containers: BTreeMap<String, u64>,
    /// The files that the agent gives containers to write: `/etc/hosts` and termination messages.
    pub given_files: u64,
}

impl Written {
    pub fn total(&self) -> u64 {
        self.volumes.values().chain(self.containers.values()).sum::<u64>() + self.given_files
    }
}

fn is_on_disk(source: &EmptyDirVolumeSource) -> bool {
    source.medium.as_deref().unwrap_or_default().is_empty()
}

/// Whether the pod has a storage limit for which its disk usage must be measured.
pub fn is_limited(pod: &Pod) -> bool {
    let Some(spec) = &pod.spec else { return false };
    let volumes = spec.volumes.iter().flatten().filter_map(|v| v.empty_dir.as_ref());
    let mut containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    volumes.into_iter().any(|v| v.size_limit.is_some() && is_on_disk(v))
        || containers.any(|c| amounts::amount(c.resources.as_ref(), Side::Limits, RESOURCE).is_some())
}

/// Why a pod has to go, if it has written more than it may.
pub fn excess(pod: &Pod, written: &Written) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let exceeded = |limit: Option<Amount>, used: Option<&u64>| {
        limit.filter(|limit| u64::try_from(limit.units()).is_ok_and(|most| most > 0 && used > Some(&most)))
    };
    let parsed = |Quantity(text): &Quantity| Amount::parse(text).ok();
    for volume in spec.volumes.iter().flatten() {
        let limit = volume.empty_dir.as_ref().and_then(|source| parsed(source.size_limit.as_ref()?));
        if let Some(limit) = exceeded(limit, written.volumes.get(&volume.name)) {
            return Some(format!("Usage of EmptyDir volume {:?} exceeds the limit \"{limit}\". ", volume.name));
        }
    }
    if let Some(limit) = exceeded(total_limit(pod), Some(&written.total())) {
        return Some(format!("Pod ephemeral local storage usage exceeds the total limit of containers {limit}. "));
    }
    amounts::long_running(spec).find_map(|Container { name, resources, .. }| {
        let limit = parsed(resources.as_ref()?.limits.as_ref()?.get(RESOURCE)?);
        let limit = exceeded(limit, written.containers.get(name))?;
        Some(format!("Container {name} exceeded its local ephemeral storage limit \"{limit}\". "))
    })
}

/// The limits that are set, together. Unlike in a cgroup, a container without one does not lift them.
fn total_limit(pod: &Pod) -> Option<Amount> {
    let spec = json!(pod.spec);
    let mut limits = of_containers(&spec, "limits");
    add_to_limits(&mut limits, read(&spec["overhead"]));
    limits.remove(RESOURCE)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    #[test]
    fn each_limit_holds() {
        let limits = json!({"limits": {"ephemeral-storage": "100"}});
        let volumes = json!([{"name": "v", "emptyDir": {"sizeLimit": "50"}}, {"name": "free", "emptyDir": {}}]);
        let containers = json!([{"name": "a", "resources": limits}, {"name": "b", "resources": limits}]);
        let pod = |containers| -> Pod {
            serde_json::from_value(json!({"spec": {"containers": containers, "volumes": volumes}})).unwrap()
        };
        let (both, one) = (pod(containers), pod(json!([{"name": "a", "resources": limits}, {"name": "b"}])));
        let written = |volume: u64, a: u64, b: u64| Written {
            volumes: BTreeMap::from([("v".into(), volume)]),
            containers: BTreeMap::from([("a".into(), a), ("b".into(), b)]),
            given_files: 0,
        };
        assert_eq!(excess(&both, &written(50, 100, 50)), None);
        assert!(excess(&both, &written(51, 0, 0)).unwrap().contains("volume \"v\""));
        assert!(excess(&both, &written(50, 101, 0)).unwrap().contains("Container a"));
        assert!(excess(&both, &written(50, 100, 51)).unwrap().contains("limit of containers 200"));
        assert_eq!(excess(&one, &written(0, 50, 50)), None);
        assert!(excess(&one, &written(0, 50, 51)).unwrap().contains("limit of containers 100"));
        assert!(is_limited(&one) && !is_limited(&Pod::default()));
    }

    fn container(name: &str, limit: Option<u64>, is_sidecar: bool) -> Value {
        let limits = limit.map(|limit| json!({RESOURCE: limit.to_string()}));
        json!({"name": name, "restartPolicy": is_sidecar.then_some("Always"), "resources": {"limits": limits}})
    }

    #[test]
    fn sidecars_are_limited_and_init_containers_lift_no_limit() {
        let verdict = |init: Value, main: u64, written: Written| {
            let spec = json!({"initContainers": [init], "containers": [container("main", Some(main), false)]});
            excess(&serde_json::from_value(json!({"spec": spec})).unwrap(), &written)
        };
        let by_sidecar = Written { containers: [("side".into(), 20)].into(), ..Written::default() };
        assert!(verdict(container("side", Some(5), true), 100, by_sidecar).unwrap().contains("Container side"));
        let in_volume = Written { volumes: [("v".into(), 20)].into(), ..Written::default() };
        assert!(verdict(container("init", None, false), 5, in_volume).unwrap().contains("limit of containers 5"));
    }

    proptest! {
        #[test]
        fn a_pod_may_write_what_quota_counts_as_its_limit(
            inits in prop::collection::vec((prop::option::of(1..100_u64), any::<bool>()), 0..4),
            mains in prop::collection::vec(prop::option::of(1..100_u64), 1..4),
            given_files in 0..400_u64,
        ) {
            let inits: Vec<_> = inits.into_iter().map(|(limit, is_sidecar)| container("i", limit, is_sidecar)).collect();
            let mains: Vec<_> = mains.into_iter().map(|limit| container("m", limit, false)).collect();
            let pod = json!({"spec": {"initContainers": inits, "containers": mains}});
            let counted = keelstone_machinery::amounts::of_pod(&pod, "limits").remove(RESOURCE);
            let is_over = counted.is_some_and(|limit| given_files as i64 > limit.units());
            let written = Written { given_files, ..Written::default() };
            prop_assert_eq!(excess(&serde_json::from_value(pod).unwrap(), &written).is_some(), is_over);
        }
    }
}
