//! The pods' shares of the machine's processors and memory, and the order of kills when memory runs out.
//!
//! ```text
//! cgroupfs:  PARENT/kubepods/pod<uid>                 Guaranteed
//!            PARENT/kubepods/burstable/pod<uid>
//!            PARENT/kubepods/besteffort/pod<uid>
//! systemd:   kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod<uid>.slice
//! ```

pub mod amounts;
pub(crate) mod details;
pub(crate) mod disks;
mod files;
mod names;
mod node;
mod pids;
mod qos;
mod systemd;
pub mod usage;

use std::{collections::BTreeMap, io};

pub use files::{has_swap_limits, huge_page_sizes, is_unified};
use k8s_openapi::api::core::v1::{Container, Pod, PodSpec, ResourceRequirements};
use keelstone_machinery::quantity::Quantity;
pub use names::Driver;
pub(crate) use node::{enforce_allocatable, set_pods};
pub(crate) use pids::limit_pids;
pub use qos::{Qos, is_critical, oom_score_adj};

use crate::constants::{CPU_PERIOD_US, CPU_QUOTA_US_MIN};

/// The resource limits of a cgroup. 0: no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The weight against other cgroups when processors are short: 1024 for a core.
    pub cpu_shares: i64,
    /// CPU time in each period of 100 ms.
    pub cpu_quota_us: i64,
    pub memory_bytes: i64,
}

/// The limits of the class BestEffort: however many pods it has, they get only what the others leave.
const LEAST: Limits = Limits { cpu_shares: 2, cpu_quota_us: 0, memory_bytes: 0 };

/// The cgroup of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodCgroup {
    pub class: Qos,
    pub limits: Limits,
}

impl PodCgroup {
    pub fn of(pod: &Pod) -> Self {
        let spec = pod.spec.clone().unwrap_or_default();
        let limit = |resource: &str| amounts::limited(&spec, resource).unwrap_or(0);
        let class = Qos::of(pod);
        // Its overhead gives a BestEffort pod no advantage.
        let requested = if class == Qos::BestEffort { 0 } else { amounts::requested(&spec, "cpu") };
        Self {
            class,
            limits: Limits {
                cpu_shares: cpu_shares(requested),
                cpu_quota_us: cpu_quota_us(limit("cpu")),
                memory_bytes: bytes(limit("memory")),
            },
        }
    }
}

/// Makes the pod's cgroup, or changes it, and gives the class Burstable the weight of all its pods together.
///
/// # Errors
/// If the machine does not allow it.
pub fn set(driver: Driver, parent: &str, uid: &str, cgroup: &PodCgroup) -> io::Result<()> {
    let (path, class) = (driver.of_pod(parent, cgroup.class, uid), driver.of_class(parent, cgroup.class));
    set_limits(driver, &path, &cgroup.limits)?;
    match (driver, cgroup.class) {
        // Its pods are beside the other classes.
        (_, Qos::Guaranteed) => Ok(()),
        (_, Qos::BestEffort) => set_limits(driver, &class, &LEAST),
        (Driver::Cgroupfs, Qos::Burstable) => files::balance(&class),
        (Driver::Systemd, Qos::Burstable) => {
            systemd::set(&class, &Limits { cpu_shares: files::shares_of_pods(&class)?, ..Limits::default() })
        }
    }
}

fn set_limits(driver: Driver, path: &str, limits: &Limits) -> io::Result<()> {
    match driver {
        Driver::Cgroupfs => files::set(path, limits),
        Driver::Systemd => systemd::set(path, limits),
    }
}

/// Removes the cgroup that a pod has left; systemd ends whatever still runs in it. Its class is not known any more.
pub fn remove(driver: Driver, parent: &str, uid: &str) {
    for class in [Qos::Guaranteed, Qos::Burstable, Qos::BestEffort] {
        let path = driver.of_pod(parent, class, uid);
        match driver {
            Driver::Cgroupfs => files::remove(&path),
            Driver::Systemd if files::exists(&path) => systemd::remove(&path),
            Driver::Systemd => {}
        }
    }
}

/// A container's own limits. One without gets the pod's: it cannot use more anyway, and programs read them.
pub fn limits_of(spec: &PodSpec, container: &Container) -> Limits {
    let own = container.resources.as_ref();
    let limit = |resource| amounts::limit(own, spec.resources.as_ref(), resource);
    let request = amounts::amount(own, amounts::Side::Requests, "cpu").unwrap_or_else(|| limit("cpu"));
    Limits {
        cpu_shares: cpu_shares(request),
        cpu_quota_us: cpu_quota_us(limit("cpu")),
        memory_bytes: bytes(limit("memory")),
    }
}

/// The requests and limits of a pod's containers together, by which a runtime sizes a virtual machine.
pub(crate) fn of_containers(spec: &PodSpec) -> Limits {
    let limit = |resource| amounts::total(spec, amounts::Side::Limits, resource);
    Limits {
        cpu_shares: cpu_shares(amounts::total(spec, amounts::Side::Requests, "cpu")),
        cpu_quota_us: cpu_quota_us(limit("cpu")),
        memory_bytes: bytes(limit("memory")),
    }
}

/// What the sandbox itself takes, if the pod's RuntimeClass says so.
pub(crate) fn of_overhead(spec: &PodSpec) -> Option<Limits> {
    let [cpu, memory] = ["cpu", "memory"].map(|resource| amounts::overhead(spec, resource));
    let limits = Limits { cpu_shares: cpu_shares(cpu), cpu_quota_us: cpu_quota_us(cpu), memory_bytes: bytes(memory) };
    spec.overhead.is_some().then_some(limits)
}

/// Huge pages that a container may have, by their size as the runtime's contract names it (`2MB`).
pub fn huge_page_limits(spec: &PodSpec, container: &Container) -> BTreeMap<String, u64> {
    let of = |resources: Option<&ResourceRequirements>| -> Vec<(String, u64)> {
        let limits = resources.and_then(|r| r.limits.as_ref()).into_iter().flatten();
        let huge = limits.filter_map(|(name, amount)| {
            let size = Quantity::parse(name.strip_prefix("hugepages-")?).ok()?.units();
            let name = files::huge_page_name(u64::try_from(size).ok()? >> 10);
            Some((name, u64::try_from(Quantity::parse(&amount.0).ok()?.units()).ok()?))
        });
        huge.collect()
    };
    of(spec.resources.as_ref()).into_iter().chain(of(container.resources.as_ref())).collect()
}

/// At least 2, which the kernel gives to cgroups that ask for nothing.
fn cpu_shares(milli: i128) -> i64 {
    i64::try_from(milli * 1024 / 1000).unwrap_or(i64::MAX).clamp(2, 262_144)
}

fn cpu_quota_us(milli: i128) -> i64 {
    match milli {
        0 => 0,
        milli => i64::try_from(milli * i128::from(CPU_PERIOD_US) / 1000).unwrap_or(i64::MAX).max(CPU_QUOTA_US_MIN),
    }
}

/// From thousandths.
fn bytes(milli: i128) -> i64 {
    i64::try_from((milli + 999) / 1000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn overhead_adds_weight_except_to_a_best_effort_pod() {
        let shares = |requests: serde_json::Value| {
            let containers = json!([{"name": "a", "resources": {"requests": requests}}]);
            let pod = json!({"spec": {"containers": containers, "overhead": {"cpu": "1"}}});
            PodCgroup::of(&serde_json::from_value(pod).unwrap()).limits.cpu_shares
        };
        assert_eq!([shares(json!({})), shares(json!({"memory": "1Mi"}))], [2, 1024]);
    }

    #[test]
    fn amounts_become_limits() {
        let pod: Pod = serde_json::from_value(json!({"spec": {"containers": [
            {"name": "a", "resources": {"requests": {"cpu": "250m"}, "limits": {"cpu": "1m", "memory": "1Mi"}}},
            {"name": "b", "resources": {"limits": {"cpu": "2"}}},
        ], "resources": {"limits": {"memory": "3Mi"}}}}))
        .unwrap();
        let spec = pod.spec.as_ref().unwrap();
        let of = |n: usize| limits_of(spec, &spec.containers[n]);
        let limits = |cpu_shares, cpu_quota_us, memory_bytes| Limits { cpu_shares, cpu_quota_us, memory_bytes };
        assert_eq!(of(0), limits(256, 1000, 1 << 20));
        assert_eq!(of(1), limits(2048, 200_000, 3 << 20));
        let container: Container =
            serde_json::from_value(json!({"name": "c", "resources": {"limits": {"cpu": "1", "hugepages-2Mi": "4Mi"}}}))
                .unwrap();
        assert_eq!(huge_page_limits(spec, &container), BTreeMap::from([("2MB".to_owned(), 4 << 20)]));
        let whole = PodCgroup::of(&pod);
        assert_eq!(whole.limits, limits(256, 200_100, 3 << 20));
        assert_eq!((cpu_shares(0), cpu_shares(i128::MAX / 1024), cpu_quota_us(0)), (2, 262_144, 0));
    }
}
