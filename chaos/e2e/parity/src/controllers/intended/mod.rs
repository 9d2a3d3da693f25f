//! The intended differences of the controllers, and how to recognize them.

#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use keelstone_machinery::meta;
use regex::Regex;
use serde_json::{json, Value};

use super::{
    program::{Dependents, Program, Step},
    state::State,
};
use crate::{alike::Difference, plain::pattern_of};

const HASHES: &str = "Template hashes differ, and so do the names of ReplicaSets and ControllerRevisions.";
const MESSAGES: &str =
    "The wording of events differs, and that of the conditions `ReplicaFailure` and `DisruptionAllowed`.";
const TAINTS: &str = "A DaemonSet's status follows a node's new taint immediately.";
const BUDGETS: &str = "A PodDisruptionBudget stops counting a pod as soon as the pod loses its label.";
const OWNERLESS: &str = "A PodDisruptionBudget may report earlier that the ReplicaSet of a terminating pod is gone.";
const FIRST_REASON: &str = "A terminating pod keeps its condition `DisruptionTarget` when its node gets a taint.";
const REVISIONS: &str = "A StatefulSet that is being deleted gets no new ControllerRevision.";
const ORPHANS: &str = "A StatefulSet creates a pod as soon as an orphan with the same name is gone.";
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
pub const INTENDED: [&str; 22] = [
    HASHES,
    MESSAGES,
    TAINTS,
    BUDGETS,
    OWNERLESS,
    FIRST_REASON,
    REVISIONS,
    ORPHANS,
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
/// The places that change when a Job finishes.
static JOB_END: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of(r"^/Job .*/status/(startTime|completionTime|conditions/(Complete|Failed))$|^/events/Job ")
});
/// The objects that are removed when a finished Job's time to live expires.
static EXPIRED: LazyLock<Regex> = LazyLock::new(|| pattern_of(r"^/(Job|Pod) [^/]*$"));
/// The places that change when a budget loses pods.
static BUDGET: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r"^/PodDisruptionBudget .*/status/|^/events/PodDisruptionBudget "));
/// The places that change when a StatefulSet adopts a claim.
static ADOPTION: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of(r"^/PersistentVolumeClaim .*/metadata/owners|^/events/StatefulSet Normal SuccessfulUpdate$")
});
/// The places that change when a DaemonSet replaces a pod.
static REPLACEMENT: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r"^/Pod |^/(DaemonSet|PodDisruptionBudget) .*/status/|^/events/DaemonSet "));
/// The places that change when a Deployment loses its last ReplicaSet.
static LOST_HISTORY: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of(
        r"^/(ReplicaSet|Pod) [^/]*$|^/(Deployment|PodDisruptionBudget) .*/status/|^/events/(ReplicaSet|PodDisruptionBudget) ",
    )
});

/// The intended difference that explains the differences after a program's last step, given Kubernetes' state.
pub(super) fn explain(program: &Program, theirs: &State, differences: &[Difference]) -> Option<&'static str> {
    let all = |is_such: fn(&Difference) -> bool| differences.iter().all(is_such);
    let is_recreated = program.steps.iter().any(|step| matches!(step, Step::Recreate));
    let is_gone = theirs.objects(meta::kind(&program.workload)).next().is_none();
    let is_kept = |one: &Difference| one.at.starts_with("/ReplicaSet ") && one.theirs.is_none();
    let expires = program.workload["spec"]["ttlSecondsAfterFinished"] == 0;
    let is_of_expiry = |one: &Difference| one.ours.is_none() && EXPIRED.is_match(&one.at) || BUDGET.is_match(&one.at);
    let is_of_end = |one: &Difference| JOB_END.is_match(&one.at) || expires && is_of_expiry(one);
    let is_adoption =
        |one: &Difference| one.theirs.is_none() && !one.at.contains("/owners/") && ADOPTION.is_match(&one.at);
    let is_updated_count = |one: &Difference| one.at.ends_with("/updatedNumberScheduled");
    let is_early_failure = |one: &Difference| one.at.ends_with("/hasFailed") && one.theirs.is_none();
    let is_other_volume = |one: &Difference| one.at.ends_with("/spec/volumeName") && one.ours.is_some();
    let is_early_claim = |one: &Difference| {
        let claim = one.at.strip_prefix("/PersistentVolumeClaim ").filter(|_| one.ours.is_none());
        claim.is_some_and(|name| theirs.is_claim_of_later_pod(name))
    };
    let is_held_claim = |one: &Difference| {
        let claim = one.at.strip_prefix("/PersistentVolumeClaim ").and_then(|at| at.split_once("/0/metadata/owners"));
        let ordinal = claim.and_then(|(name, _)| ordinal_of(name)).filter(|ordinal| theirs.needs_pod(*ordinal));
        ordinal.is_some_and(|ordinal| (0..=ordinal).any(|earlier| theirs.waits_for_pod(earlier)))
    };
    let is_our_update = |one: &Difference| one.at.starts_with("/events/") && is_adoption(one);
    // Kubernetes waits for such a claim without a word. We try to create its pod, which fails if the claim is terminating.
    let is_of_kept_claim = |one: &Difference| {
        ADOPTION.is_match(&one.at) || one.theirs.is_none() && one.at == "/events/StatefulSet Warning FailedCreate"
    };
    if theirs.has_stuck_job() && differences.iter().all(is_of_end) {
        Some(SUSPENDED)
    } else if theirs.has_uncounted_success() && differences.iter().any(|one| one.at.ends_with("/failedIndexes")) {
        Some(REDEEMED)
    } else if theirs.has_pod_of_lost_set()
        && differences.iter().any(is_early_failure)
        && all(|one| BUDGET.is_match(&one.at))
    {
        Some(OWNERLESS)
    } else if is_recreated && theirs.has_waiting_set() && all(is_adoption)
        || differences.iter().any(is_held_claim)
            && differences.iter().all(|one| is_held_claim(one) || is_our_update(one))
    {
        Some(CLAIMS)
    } else if theirs.has_condemned_claim() && differences.iter().all(is_of_kept_claim) {
        Some(REGROWN)
    } else if differences.iter().all(is_early_claim) {
        Some(BATCHES)
    } else if is_recreated
        && theirs.has_mistaken_pod()
        && differences.iter().any(is_updated_count)
        && all(|one| REPLACEMENT.is_match(&one.at))
    {
        Some(ADOPTED)
    } else if theirs.has_lost_history() && differences.iter().any(is_kept) && all(|one| LOST_HISTORY.is_match(&one.at))
    {
        Some(PAUSED)
    } else if theirs.has_unreported_rollout() && all(|one| one.ours == Some("True, under way".into())) {
        Some(RESUMED)
    } else if has_missed_dependent(program, theirs) && all(is_further_deleted) {
        Some(LATE)
    } else if was_passed_over(program, theirs, differences) && all(is_further_deleted) {
        Some(UNBLOCKED)
    } else if changes_volume(program)
        && all(|one| one.at.ends_with("/Unused") && one.ours.is_some() && one.theirs.is_some())
    {
        Some(REBOUND)
    } else if theirs.has_skipped_reservation() && differences.iter().any(is_other_volume) {
        Some(RESERVED)
    } else if all(is_replaced_disruption) {
        Some(FIRST_REASON)
    } else if all(is_spare_slice) {
        Some(PLACEHOLDER)
    } else if theirs.has_unmirrored_family() && all(|one| one.at.starts_with("/EndpointSlice ")) {
        Some(FAMILIES)
    } else {
        (is_gone && all(|one| one.at.starts_with("/events/"))).then_some(LAST_EVENTS)
    }
}

/// The case of [`FIRST_REASON`]. The condition that a program sets has no reason.
fn is_replaced_disruption(one: &Difference) -> bool {
    one.at.ends_with("/DisruptionTarget")
        && one.ours == Some("True".into())
        && one.theirs.as_ref().is_some_and(|theirs| theirs.to_string().contains("DeletionByTaintManager"))
}

fn is_spare_slice(one: &Difference) -> bool {
    let (Some(Value::Array(ours)), Some(Value::Array(theirs))) = (&one.ours, &one.theirs) else { return false };
    one.at.starts_with("/EndpointSlice ")
        && theirs.iter().filter(|slice| slice["spec"]["endpoints"].is_array()).eq(ours)
}

/// Whether the deletion of a Secret, or of its owner, has progressed further in our cluster.
fn is_further_deleted(one: &Difference) -> bool {
    let is_of_deletion = ["deletion", "finalizers", "owners"].iter().any(|word| one.at.contains(word));
    one.at.starts_with("/Secret ") && (one.ours.is_none() || is_of_deletion)
}

/// The case of [`REBOUND`]: the last step concerns no pod, so the condition can only have been outdated before it.
fn changes_volume(program: &Program) -> bool {
    match program.steps.last() {
        Some(Step::Change { kind, .. }) => kind == "PersistentVolume",
        Some(Step::Create(object)) => meta::kind(object) == "PersistentVolume",
        _ => false,
    }
}

/// The cases of [`LATE`].
fn has_missed_dependent(program: &Program, theirs: &State) -> bool {
    theirs.objects("Secret").any(|owner| match program.steps.last() {
        Some(Step::CreateOwned(_) | Step::Own { .. }) => meta::finalizers(owner).contains(&"foregroundDeletion"),
        Some(Step::Delete(Dependents::Foreground)) => {
            meta::name(owner) == meta::name(&program.workload) && !meta::owner_references(owner).is_empty()
        }
        _ => false,
    })
}

/// The case of [`UNBLOCKED`]: Kubernetes has ended the deletion of the dependents, and each Secret that differs is still one.
fn was_passed_over(program: &Program, theirs: &State, differences: &[Difference]) -> bool {
    let name = meta::name(&program.workload);
    let has_ended =
        |owner: &Value| meta::name(owner) == name && !meta::finalizers(owner).contains(&"foregroundDeletion");
    let is_unblocking = |owner: &Value| owner["name"] == name && owner["blockOwnerDeletion"] != true;
    let is_dependent = |one: &Difference, secret: &Value| {
        one.at.split('/').nth(1) == Some(&format!("Secret {}", meta::name(secret)))
            && meta::owner_references(secret).iter().any(is_unblocking)
    };
    matches!(program.steps.last(), Some(Step::Delete(Dependents::Foreground)))
        && theirs.objects("Secret").any(has_ended)
        && differences.iter().all(|one| theirs.objects("Secret").any(|secret| is_dependent(one, secret)))
}

impl State {
    /// The case of [`SUSPENDED`]: kube-apiserver refuses to finish a Job that has no start time.
    fn has_stuck_job(&self) -> bool {
        let is_decided =
            |condition: &Value| condition["type"] == "SuccessCriteriaMet" || condition["type"] == "FailureTarget";
        let mut unstarted =
            self.objects("Job").map(|job| &job["status"]).filter(|status| status["startTime"].is_null());
        unstarted.any(|status| status["conditions"].as_array().is_some_and(|all| all.iter().any(is_decided)))
    }

    /// The case of [`REDEEMED`]: kube-apiserver refuses a status in which an index has both failed and completed.
    fn has_uncounted_success(&self) -> bool {
        let is_tracked = |pod: &Value| meta::finalizers(pod).contains(&"batch.kubernetes.io/job-tracking");
        self.objects("Pod").any(|pod| pod["status"]["phase"] == "Succeeded" && is_tracked(pod))
    }

    /// The case of [`OWNERLESS`]: the last change of a pod and the deletion of its ReplicaSet come moments apart.
    fn has_pod_of_lost_set(&self) -> bool {
        let is_lost = |owner: &Value| {
            owner["kind"] == "ReplicaSet" && self.objects("ReplicaSet").all(|set| owner["uid"] != meta::uid(set))
        };
        self.objects("Pod").filter_map(meta::controller_of).any(is_lost)
    }

    /// The case of [`CLAIMS`]: Kubernetes stops at the first pod that is not available.
    fn has_waiting_set(&self) -> bool {
        self.objects("StatefulSet").any(|set| {
            set["spec"]["podManagementPolicy"] == "OrderedReady"
                && set["status"]["availableReplicas"].as_i64() < set["spec"]["replicas"].as_i64()
        })
    }

    /// Another case of [`CLAIMS`]: the StatefulSet needs this pod, and cannot create it or adopt it. Kubernetes then
    /// may not reach the later ones.
    fn waits_for_pod(&self, ordinal: i64) -> bool {
        let is_own = |pod: &Value| ordinal_of(meta::name(pod)) == Some(ordinal) && meta::controller_of(pod).is_some();
        self.needs_pod(ordinal) && !self.objects("Pod").any(is_own)
    }

    /// The case of [`PAUSED`]: Kubernetes cleans up the history by the sizes that it had before the scaling.
    fn has_lost_history(&self) -> bool {
        let keeps_none = |one: &Value| one["spec"]["paused"] == true && one["spec"]["revisionHistoryLimit"] == 0;
        self.objects("Deployment").any(keeps_none) && self.objects("ReplicaSet").next().is_none()
    }

    /// The case of [`RESUMED`]: Kubernetes' second write of the status conflicts with its first, and no pod causes a third.
    fn has_unreported_rollout(&self) -> bool {
        let has_reason = |kind, reason: &str| {
            let mut conditions = self.objects(kind).filter_map(|one| one["status"]["conditions"].as_array()).flatten();
            conditions.any(|condition| condition["reason"] == reason)
        };
        has_reason("Deployment", "DeploymentResumed") && has_reason("ReplicaSet", "FailedCreate")
    }

    /// The case of [`ADOPTED`]: a DaemonSet that is created again counts its templates from 1.
    fn has_mistaken_pod(&self) -> bool {
        let newest = self.objects("ControllerRevision").max_by_key(|one| one["revision"].as_i64());
        self.objects("DaemonSet").zip(newest).any(|(set, newest)| {
            let [generation, hash] = ["pod-template-generation", "controller-revision-hash"];
            self.objects("Pod").any(|pod| {
                meta::label(pod, generation) == meta::annotation(set, "deprecated.daemonset.template.generation")
                    && meta::label(pod, hash) != meta::label(newest, hash)
            })
        })
    }

    /// The case of [`REGROWN`]: a claim is still to be deleted with a pod that the StatefulSet needs again.
    fn has_condemned_claim(&self) -> bool {
        let is_of_pod = |claim: &&Value| claim["metadata"]["ownerReferences"][0]["kind"] == "Pod";
        let claims = self.objects("PersistentVolumeClaim").filter(is_of_pod);
        claims.filter_map(|claim| ordinal_of(meta::name(claim))).any(|ordinal| self.needs_pod(ordinal))
    }

    /// The case of [`BATCHES`]: the claim is for a missing pod other than the first one.
    fn is_claim_of_later_pod(&self, name: &str) -> bool {
        let is_missing = |ordinal| {
            self.needs_pod(ordinal) && self.objects("Pod").all(|pod| ordinal_of(meta::name(pod)) != Some(ordinal))
        };
        self.events.contains("StatefulSet Warning FailedCreate")
            && self.objects("StatefulSet").any(|set| set["spec"]["podManagementPolicy"] == "Parallel")
            && ordinal_of(name).is_some_and(|ordinal| is_missing(ordinal) && (0..ordinal).any(is_missing))
    }

    fn needs_pod(&self, ordinal: i64) -> bool {
        self.objects("StatefulSet").any(|set| {
            let [start, count] = [&set["spec"]["ordinals"]["start"], &set["spec"]["replicas"]]
                .map(|number| number.as_i64().unwrap_or(0));
            (start..start + count).contains(&ordinal)
        })
    }

    /// The case of [`FAMILIES`]: Kubernetes confuses the new slice with the one that it reuses, and fails to create it.
    fn has_unmirrored_family(&self) -> bool {
        let is_mirror = |slice: &&Value| slice["metadata"]["ownerReferences"][0]["kind"] == "Endpoints";
        let mirrored = json!(self.objects("EndpointSlice").filter(is_mirror).collect::<Vec<_>>()).to_string();
        self.objects("Endpoints").any(|endpoints| {
            let subsets = endpoints["subsets"].to_string();
            let ips: Vec<&str> = subsets.split(r#""ip":"#).skip(1).filter_map(|rest| rest.split('"').nth(1)).collect();
            ["10.", "fd00:"].iter().all(|start| ips.iter().any(|ip| ip.starts_with(start)))
                && ips.iter().any(|ip| !mirrored.contains(&format!("{ip:?}")))
        })
    }

    /// The case of [`RESERVED`].
    fn has_skipped_reservation(&self) -> bool {
        let modes = |phase: &str| {
            let is_such = |one: &&Value| one["spec"]["claimRef"]["name"] == "w" && one["status"]["phase"] == phase;
            self.objects("PersistentVolume")
                .filter(is_such)
                .filter_map(|one| one["spec"]["accessModes"].as_array())
                .map(Vec::len)
                .max()
        };
        modes("Available").zip(modes("Bound")).is_some_and(|(reserved, bound)| reserved > bound)
    }
}

fn ordinal_of(name: &str) -> Option<i64> {
    name.rsplit_once('-')?.1.parse().ok()
}
