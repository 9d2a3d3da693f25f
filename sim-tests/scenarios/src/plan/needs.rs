//! The settings and workloads that a planted defect needs to show itself within a few seeds.

use keelstone_env::bug::Bug;
use keelstone_mvcc::Defect;
use keelstone_runtime::Defect as ControllerDefect;

use super::knobs::{Knobs, LARGE_POD_MEMORY_MIB, LIGHT_POD_CPU_MILLIS, RETENTION_MS, SMALL_QUOTA_KIB};
use crate::Plant;

/// Whether the plan leaves out all that the defect does not need, because a whole seed of the stack is expensive.
pub fn is_cut(plant: Plant) -> bool {
    matches!(plant, Plant::OfControllers(_) | Plant::InventedContainer)
}

/// Changes the settings that the seed has drawn.
pub fn set_knobs(plant: Plant, knobs: &mut Knobs) {
    if is_cut(plant) {
        (knobs.restore, knobs.node_loss, knobs.host_ports) = (0, 0, 0);
    }
    match plant {
        Plant::Known(Bug::RestoreRewinds) => knobs.restore = 1,
        Plant::Overlooked(Defect::DeafMajority) => (knobs.members, knobs.cut_after) = (5, 1),
        Plant::Overlooked(Defect::EarlyPermission) => knobs.users = 1,
        Plant::Overlooked(Defect::QuietForOld) => knobs.retention_ms = RETENTION_MS,
        Plant::Overlooked(Defect::LastingAlarm) => (knobs.quota_kib, knobs.cut_after) = (SMALL_QUOTA_KIB, 1),
        // These show only while the controller's cache lacks the newest write to a pod.
        Plant::OfControllers(
            ControllerDefect::HastyDaemon | ControllerDefect::ForgottenEviction | ControllerDefect::DoubleCount,
        ) => knobs.stale_caches = 1,
        // The Deployment keeps its three replicas, so that the lost node has a pod.
        Plant::OfControllers(ControllerDefect::SilentForGone) => (knobs.node_loss, knobs.web_steady) = (1, 1),
        // A successor mostly gets the address of a deleted pod; scaling leaves addresses that no pod has.
        Plant::OfControllers(ControllerDefect::LingeringEndpoint) => knobs.web_steady = 0,
        // Scaling and updates bring a third pod to a node whose memory holds two.
        Plant::OfControllers(ControllerDefect::UncountedMemory) => {
            (knobs.pod_cpu_millis, knobs.pod_memory_mib) = (LIGHT_POD_CPU_MILLIS, LARGE_POD_MEMORY_MIB);
            (knobs.node_loss, knobs.web_steady) = (1, 0);
        }
        _ => {}
    }
}

/// The workload that has to run, whatever the seed draws.
pub fn workload(plant: Plant) -> Option<&'static str> {
    Some(match plant {
        Plant::SkippedWatch | Plant::Overlooked(Defect::SilentWatch | Defect::SplitRevision) => "watches",
        Plant::Known(Bug::OddObjectStopsInformer) => "odd",
        Plant::Overlooked(Defect::PresentForPast | Defect::IncompleteInstall) => "past",
        Plant::Overlooked(Defect::ForgottenLeases) => "leases",
        Plant::Overlooked(Defect::ImpatientLock) => "mutexes",
        Plant::Overlooked(Defect::EarlyPermission) => "users",
        Plant::Overlooked(Defect::QuietForOld) => "retained",
        Plant::Overlooked(Defect::ImpatientCandidate) => "elections",
        Plant::OfControllers(ControllerDefect::DoubleCount | ControllerDefect::RepeatedRun) => "jobs",
        Plant::OfControllers(ControllerDefect::HastyDaemon | ControllerDefect::LingeringEndpoint) => "sets",
        Plant::OfControllers(ControllerDefect::ForgottenEviction) => "drains",
        Plant::OfControllers(ControllerDefect::UncountedObjects) => "quotas",
        Plant::OfControllers(ControllerDefect::SecondAttachment) => "attachments",
        _ => return None,
    })
}
