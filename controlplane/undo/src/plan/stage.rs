use super::Step;

/// The order of an undo's writes. Those of one stage run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// First, so that they free their quota, addresses and ports.
    Deletions,
    /// Namespaces and CRDs.
    Containers,
    /// What limits or permits the later objects, and what they refer to.
    Rules,
    /// What pods need.
    Materials,
    /// After the materials, which a quota refuses until its controller has counted, and before the pods.
    Quotas,
    Workloads,
    /// Custom objects come after the workloads, among which their operator and its webhooks may be.
    Others,
    /// These fail requests until their servers run.
    Webhooks,
    /// The deletions that would otherwise cascade to objects that stay.
    Owners,
}

impl Stage {
    pub fn of(step: &Step) -> Self {
        match step.id.group_kind() {
            _ if !step.dependents.is_empty() => Self::Owners,
            _ if step.after.is_null() => Self::Deletions,
            ("", "Namespace") | ("apiextensions.k8s.io", _) => Self::Containers,
            ("", "ServiceAccount" | "LimitRange" | "PersistentVolume")
            | ("rbac.authorization.k8s.io", "Role" | "ClusterRole")
            | ("networking.k8s.io", "NetworkPolicy" | "IngressClass")
            | ("storage.k8s.io" | "scheduling.k8s.io" | "node.k8s.io", _) => Self::Rules,
            ("", "ResourceQuota") => Self::Quotas,
            ("", "Pod" | "ReplicationController") | ("apps" | "batch", _) => Self::Workloads,
            ("" | "rbac.authorization.k8s.io" | "policy" | "resource.k8s.io", _) => Self::Materials,
            ("admissionregistration.k8s.io" | "apiregistration.k8s.io", _) => Self::Webhooks,
            _ => Self::Others,
        }
    }
}
