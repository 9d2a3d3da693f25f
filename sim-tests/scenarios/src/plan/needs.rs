//! The settings and workloads that a planted defect needs to show itself within a few seeds.

use keelstone_env::bug::Bug;

use super::knobs::{Knobs, LARGE_POD_MEMORY_MIB, LIGHT_POD_CPU_MILLIS, RETENTION_MS, SMALL_QUOTA_KIB};
use crate::{Plant, faults::Fault};

/// Whether the plan leaves out all that the defect does not need, because a whole seed of the stack is expensive.
pub fn is_cut(plant: Plant) -> bool {
    plant.is_of_controllers()
}

/// Changes the settings that the seed has drawn.
pub fn set_knobs(plant: Plant, knobs: &mut Knobs) {
    if is_cut(plant) {
        (knobs.restore, knobs.node_loss, knobs.master_loss, knobs.host_ports) = (0, 0, 0, 0);
    }
    let Some(bug) = plant.bug() else { return };
    match bug {
        Bug::RestoreRewinds => knobs.restore = 1,
        Bug::DeafMajority => (knobs.members, knobs.cut_after) = (5, 1),
        Bug::LoneWitness => knobs.cut_after = 1,
        Bug::EarlyPermission => knobs.users = 1,
        Bug::QuietForOld => knobs.retention_ms = RETENTION_MS,
        Bug::LastingAlarm => (knobs.quota_kib, knobs.cut_after) = (SMALL_QUOTA_KIB, 1),
        // These show only while the controller's cache lacks the newest write to a pod.
        Bug::HastyDaemon | Bug::ForgottenEviction | Bug::DoubleCount => knobs.stale_caches = 1,
        Bug::EarlyStandby => (knobs.stale_caches, knobs.web_steady) = (1, 0),
        // The Deployment keeps its three replicas, so that the lost node has a pod.
        Bug::SilentForGone => (knobs.node_loss, knobs.web_steady) = (1, 1),
        Bug::LastEndpointDoubted => knobs.node_loss = 1,
        // A successor mostly gets the address of a deleted pod; scaling leaves addresses that no pod has.
        Bug::LingeringEndpoint => knobs.web_steady = 0,
        // Scaling and updates bring a third pod to a node whose memory holds two.
        Bug::UncountedMemory => {
            (knobs.pod_cpu_millis, knobs.pod_memory_mib) = (LIGHT_POD_CPU_MILLIS, LARGE_POD_MEMORY_MIB);
            (knobs.node_loss, knobs.web_steady) = (1, 0);
        }
        _ => {}
    }
}

/// Leaves out the faults beside which the defect's check does not run.
pub fn cut_faults(plant: Plant, faults: &mut Vec<Fault>) {
    if plant.bug() == Some(Bug::LoneWitness) {
        faults.retain(|fault| !fault.kind.costs_a_member());
    }
}

/// The workload that has to run, whatever the seed draws.
pub fn workload(plant: Plant) -> Option<&'static str> {
    if plant == Plant::SkippedWatch {
        return Some("watches");
    }
    Some(match plant.bug()? {
        Bug::SilentWatch | Bug::SplitRevision => "watches",
        Bug::OddObjectStopsInformer => "odd",
        Bug::PresentForPast | Bug::IncompleteInstall => "past",
        Bug::ForgottenLeases => "leases",
        Bug::ImpatientLock => "mutexes",
        Bug::EarlyPermission => "users",
        Bug::QuietForOld => "retained",
        Bug::ImpatientCandidate => "elections",
        Bug::DoubleCount | Bug::RepeatedRun => "jobs",
        Bug::HastyDaemon | Bug::LingeringEndpoint => "sets",
        Bug::ForgottenEviction => "drains",
        Bug::UncountedObjects => "quotas",
        Bug::SecondAttachment => "attachments",
        Bug::OutlivedTerm | Bug::UnfencedWrite | Bug::TrustedAnnotation | Bug::EarlyStandby => "rivals",
        _ => return None,
    })
}
