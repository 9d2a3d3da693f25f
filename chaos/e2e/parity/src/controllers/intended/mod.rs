//! The intended differences of the controllers, and how to recognize them.

mod mismatch;
#[cfg(test)]
mod tests;
mod theirs;

pub(super) use mismatch::Mismatch;

const HASHES: &str = "Template hashes differ, and so do the names of ReplicaSets and ControllerRevisions.";
const MESSAGES: &str =
    "The wording of events differs, and that of the conditions `ReplicaFailure` and `DisruptionAllowed`.";
const TAINTS: &str = "A DaemonSet's status follows a node's new taint immediately.";
const BUDGETS: &str = "A PodDisruptionBudget stops counting a pod as soon as the pod loses its label.";
const OWNERLESS: &str = "A PodDisruptionBudget may report earlier that the ReplicaSet of a terminating pod is gone.";
const FIRST_REASON: &str = "A terminating pod keeps its condition `DisruptionTarget` when its node gets a taint.";
const REVISIONS: &str = "A StatefulSet that is being deleted gets no new ControllerRevision.";
const RENAMED: &str =
    "A deleted ControllerRevision gets another name if the template has returned to it by an empty value.";
const ORPHANS: &str = "A StatefulSet creates a pod as soon as an orphan with the same name is gone.";
const INDEPENDENT: &str = "A StatefulSet goes on while one of its pods waits for an orphan or a terminating claim.";
const SUSPENDED: &str = "A suspended Job finishes if its last pods decide its result.";
const REDEEMED: &str = "A pod that succeeds for a failed index completes that index.";
const CLAIMS: &str = "A StatefulSet adopts claims before their pods are available.";
const PAUSED: &str = "A paused Deployment keeps a ReplicaSet that it has just scaled up.";
const RESUMED: &str = "A resumed Deployment is `Progressing` as soon as it creates a ReplicaSet.";
const LATE: &str =
    "A deletion in the foreground also deletes the dependents that are added while it waits, or form a cycle.";
const UNBLOCKED: &str = "A deletion in the foreground always reaches the dependents that do not block it.";
const ADOPTED: &str =
    "A DaemonSet replaces adopted pods that have another template but the same `pod-template-generation`.";
const REGROWN: &str =
    "A StatefulSet with `whenScaled: Delete` keeps a claim if it scales up before that claim is deleted.";
const REBOUND: &str = "The condition `Unused` of a lost claim is updated as soon as the claim is bound again.";
const BATCHES: &str = "While the pods of a `Parallel` StatefulSet are refused, fewer of them may get their claims.";
const RESERVED: &str = "A claim gets the volume that is reserved for it, even if a free one has fewer access modes.";
const PLACEHOLDER: &str = "A Service that has endpoints keeps no empty EndpointSlice of the same family.";
const FAMILIES: &str = "Manually created Endpoints that get other ports and a second family are mirrored immediately.";

/// All that the comparison overlooks, in the words of docs/concepts/controllers.md. A test keeps the two the same.
pub const INTENDED: [&str; 24] = [
    HASHES,
    MESSAGES,
    TAINTS,
    BUDGETS,
    OWNERLESS,
    FIRST_REASON,
    REVISIONS,
    RENAMED,
    ORPHANS,
    INDEPENDENT,
    SUSPENDED,
    REDEEMED,
    CLAIMS,
    PAUSED,
    RESUMED,
    LATE,
    UNBLOCKED,
    ADOPTED,
    REGROWN,
    REBOUND,
    BATCHES,
    RESERVED,
    PLACEHOLDER,
    FAMILIES,
];

const LAST_EVENTS: &str = "The last events of a deleted workload race with the garbage collector.";

type Test = fn(&Mismatch<'_>) -> bool;

/// The differences that end a program. Masks and generators deal with the others.
const RECOGNIZED: &[(Test, &str)] = &[
    (|m| m.ends_stuck_job(), SUSPENDED),
    (|m| m.completes_failed_index(), REDEEMED),
    (|m| m.fails_budget_earlier(), OWNERLESS),
    (|m| m.adopts_claims_earlier() || m.owns_claim_behind_missing_pod(), CLAIMS),
    (|m| m.keeps_condemned_claim(), REGROWN),
    (|m| m.lacks_claims_of_later_pods(), BATCHES),
    (|m| m.passes_blocked_pod(), INDEPENDENT),
    (|m| m.replaces_mistaken_pod(), ADOPTED),
    (|m| m.renames_deleted_revision(), RENAMED),
    (|m| m.keeps_history(), PAUSED),
    (|m| m.reports_rollout(), RESUMED),
    (|m| m.deletes_late_dependent(), LATE),
    (|m| m.deletes_unblocking_dependent(), UNBLOCKED),
    (|m| m.updates_unused(), REBOUND),
    (|m| m.follows_reservation(), RESERVED),
    (|m| m.keeps_first_reason(), FIRST_REASON),
    (|m| m.lacks_spare_slice(), PLACEHOLDER),
    (|m| m.mirrors_second_family(), FAMILIES),
    (|m| m.has_other_last_events(), LAST_EVENTS),
];

/// The intended difference that explains why two states differ.
pub(super) fn explain(mismatch: &Mismatch<'_>) -> Option<&'static str> {
    RECOGNIZED.iter().find(|(applies, _)| applies(mismatch)).map(|(_, sentence)| *sentence)
}
