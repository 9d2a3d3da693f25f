//! The tests for the intended differences. Each needs its cause in Kubernetes' state or in the program, and accepts
//! only the places that this cause can change.

use std::sync::LazyLock;

use keelstone_machinery::meta;
use regex::Regex;
use serde_json::Value;

use super::theirs::ordinal_of;
use crate::{
    alike::Difference,
    controllers::{
        program::{Dependents, Program, Step},
        state::State,
    },
    plain::pattern_of,
};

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
/// The places that change when a StatefulSet creates, updates or deletes a pod.
static SET_PROGRESS: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r"^/(StatefulSet|PodDisruptionBudget) .*/status/|^/events/StatefulSet Normal "));
/// The places in its pods and claims that change when a StatefulSet creates, replaces or deletes them.
static MANAGED: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of(concat!(
        r"^/\w+ [^/]*(/0/metadata/deletionTimestamp)?$|^/PersistentVolumeClaim .*/metadata/owners",
        r"|^/Pod [^/]*/0/(spec|status|metadata/(labels|annotations))",
    ))
});
/// The places that change when a DaemonSet replaces a pod.
static REPLACEMENT: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r"^/Pod |^/(DaemonSet|PodDisruptionBudget) .*/status/|^/events/DaemonSet "));
/// A whole ControllerRevision.
static REVISION: LazyLock<Regex> = LazyLock::new(|| pattern_of(r"^/ControllerRevision [^/]*$"));
/// The places that change when a StatefulSet or a DaemonSet gets a new revision.
static ROLLOUT: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of(
        r"^/(ControllerRevision|Pod) |^/(StatefulSet|DaemonSet|PodDisruptionBudget) .*/status/|^/events/(StatefulSet|DaemonSet) ",
    )
});
/// The places that change when a Deployment loses its last ReplicaSet.
static LOST_HISTORY: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of(
        r"^/(ReplicaSet|Pod) [^/]*$|^/(Deployment|PodDisruptionBudget) .*/status/|^/events/(ReplicaSet|PodDisruptionBudget) ",
    )
});

/// The places that a Job's controller writes.
static JOB_PROGRESS: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r"^/Pod |^/(Job|PodDisruptionBudget) .*/status/|^/events/(Job|PodDisruptionBudget) "));

/// How the clusters differ after a program's last step.
pub(in crate::controllers) struct Mismatch<'a> {
    pub program: &'a Program,
    /// Kubernetes' state before the last step.
    pub before: &'a State,
    pub theirs: &'a State,
    pub differences: &'a [Difference],
}

impl Mismatch<'_> {
    fn all(&self, is_such: impl Fn(&Difference) -> bool) -> bool {
        self.differences.iter().all(is_such)
    }

    fn any(&self, is_such: impl Fn(&Difference) -> bool) -> bool {
        self.differences.iter().any(is_such)
    }

    fn is_recreated(&self) -> bool {
        self.program.steps.contains(&Step::Recreate)
    }

    /// Whether the Job has expired in our cluster, which removes its pods too.
    fn is_of_expiry(&self, one: &Difference) -> bool {
        self.program.workload["spec"]["ttlSecondsAfterFinished"] == 0
            && (one.ours.is_none() && EXPIRED.is_match(&one.at) || BUDGET.is_match(&one.at))
    }

    pub(super) fn ends_stuck_job(&self) -> bool {
        self.theirs.has_stuck_job() && self.all(|one| JOB_END.is_match(&one.at) || self.is_of_expiry(one))
    }

    pub(super) fn completes_failed_index(&self) -> bool {
        self.theirs.has_uncounted_success()
            && self.any(|one| one.at.ends_with("/failedIndexes"))
            && self.all(|one| JOB_PROGRESS.is_match(&one.at))
    }

    pub(super) fn fails_budget_earlier(&self) -> bool {
        self.theirs.has_terminating_pod_of_lost_set()
            && self.any(|one| one.at.ends_with("/hasFailed") && one.theirs.is_none())
            && self.all(|one| BUDGET.is_match(&one.at))
    }

    pub(super) fn adopts_claims_earlier(&self) -> bool {
        self.is_recreated() && self.theirs.has_waiting_set() && self.all(is_adoption)
    }

    pub(super) fn owns_claim_behind_missing_pod(&self) -> bool {
        let is_held = |one: &Difference| {
            let claim =
                one.at.strip_prefix("/PersistentVolumeClaim ").and_then(|at| at.split_once("/0/metadata/owners"));
            let ordinal =
                claim.and_then(|(name, _)| ordinal_of(name)).filter(|ordinal| self.theirs.needs_pod(*ordinal));
            ordinal.is_some_and(|ordinal| (0..=ordinal).any(|earlier| self.theirs.waits_for_pod(earlier)))
        };
        self.any(is_held) && self.all(|one| is_held(one) || one.at.starts_with("/events/") && is_adoption(one))
    }

    /// Kubernetes waits silently for such a claim. We try to create its pod, which fails if the claim is terminating.
    pub(super) fn keeps_condemned_claim(&self) -> bool {
        let is_failure =
            |one: &Difference| one.theirs.is_none() && one.at == "/events/StatefulSet Warning FailedCreate";
        self.theirs.has_condemned_claim() && self.all(|one| ADOPTION.is_match(&one.at) || is_failure(one))
    }

    pub(super) fn lacks_claims_of_later_pods(&self) -> bool {
        self.all(|one| {
            let claim = one.at.strip_prefix("/PersistentVolumeClaim ").filter(|_| one.ours.is_none());
            claim.is_some_and(|name| self.theirs.is_claim_of_later_pod(name))
        })
    }

    pub(super) fn passes_blocked_pod(&self) -> bool {
        let Some(blocked) = self.theirs.first_blocked_pod() else { return false };
        let is_passed = |one: &Difference| {
            let place = one.at.strip_prefix("/Pod ").or(one.at.strip_prefix("/PersistentVolumeClaim "));
            match place.and_then(|place| ordinal_of(place.split('/').next()?)) {
                Some(ordinal) if ordinal == blocked => one.at.ends_with("~1pod-name"),
                Some(ordinal) => ordinal > blocked && self.theirs.has_parallel_set() && MANAGED.is_match(&one.at),
                None => false,
            }
        };
        self.any(is_passed) && self.all(|one| is_passed(one) || SET_PROGRESS.is_match(&one.at))
    }

    pub(super) fn replaces_mistaken_pod(&self) -> bool {
        self.is_recreated()
            && self.theirs.has_mistaken_pod()
            && self.any(|one| one.at.ends_with("/updatedNumberScheduled"))
            && self.all(|one| REPLACEMENT.is_match(&one.at))
    }

    pub(super) fn keeps_history(&self) -> bool {
        self.theirs.has_lost_history()
            && self.any(|one| one.at.starts_with("/ReplicaSet ") && one.theirs.is_none())
            && self.all(|one| LOST_HISTORY.is_match(&one.at))
    }

    pub(super) fn reports_rollout(&self) -> bool {
        self.theirs.has_unreported_rollout() && self.all(|one| one.ours == Some("True, under way".into()))
    }

    pub(super) fn deletes_late_dependent(&self) -> bool {
        let has_missed_one = |owner: &Value| match self.program.steps.last() {
            Some(Step::CreateOwned(_) | Step::Own { .. }) => meta::finalizers(owner).contains(&"foregroundDeletion"),
            Some(Step::Delete(Dependents::Foreground)) => {
                meta::name(owner) == meta::name(&self.program.workload) && !meta::owner_references(owner).is_empty()
            }
            _ => false,
        };
        self.theirs.objects("Secret").any(has_missed_one) && self.all(is_further_deleted)
    }

    /// Kubernetes has finished deleting the dependents, and each Secret that differs is still a dependent.
    pub(super) fn deletes_unblocking_dependent(&self) -> bool {
        let name = meta::name(&self.program.workload);
        let has_finished =
            |owner: &Value| meta::name(owner) == name && !meta::finalizers(owner).contains(&"foregroundDeletion");
        let is_unblocking = |owner: &Value| owner["name"] == name && owner["blockOwnerDeletion"] != true;
        let is_dependent = |one: &Difference, secret: &Value| {
            one.at.split('/').nth(1) == Some(&format!("Secret {}", meta::name(secret)))
                && meta::owner_references(secret).iter().any(is_unblocking)
        };
        self.program.steps.last() == Some(&Step::Delete(Dependents::Foreground))
            && self.theirs.objects("Secret").any(has_finished)
            && self.all(|one| self.theirs.objects("Secret").any(|secret| is_dependent(one, secret)))
            && self.all(is_further_deleted)
    }

    /// The last step concerns no pod, so the condition can only have been outdated before it.
    pub(super) fn updates_unused(&self) -> bool {
        let changes_volume = match self.program.steps.last() {
            Some(Step::Change { kind, .. }) => kind == "PersistentVolume",
            Some(Step::Create(object)) => meta::kind(object) == "PersistentVolume",
            _ => false,
        };
        changes_volume && self.all(|one| one.at.ends_with("/Unused") && one.ours.is_some() && one.theirs.is_some())
    }

    pub(super) fn follows_reservation(&self) -> bool {
        self.theirs.has_skipped_reservation()
            && self.any(|one| one.at.ends_with("/spec/volumeName") && one.ours.is_some())
    }

    /// The condition that a program sets has no reason.
    pub(super) fn keeps_first_reason(&self) -> bool {
        self.before.has_terminating_disruption_target()
            && self.all(|one| {
                one.at.ends_with("/DisruptionTarget")
                    && one.ours == Some("True".into())
                    && one.theirs.as_ref().is_some_and(|theirs| theirs.to_string().contains("DeletionByTaintManager"))
            })
    }

    pub(super) fn lacks_spare_slice(&self) -> bool {
        self.all(|one| {
            let (Some(Value::Array(ours)), Some(Value::Array(theirs))) = (&one.ours, &one.theirs) else { return false };
            one.at.starts_with("/EndpointSlice ")
                && theirs.iter().filter(|slice| slice["spec"]["endpoints"].is_array()).eq(ours)
        })
    }

    pub(super) fn mirrors_second_family(&self) -> bool {
        self.theirs.has_unmirrored_family() && self.all(|one| one.at.starts_with("/EndpointSlice "))
    }

    pub(super) fn renames_deleted_revision(&self) -> bool {
        let steps = || self.program.steps.iter();
        let is_only_in = |side: fn(&Difference) -> bool| self.any(|one| REVISION.is_match(&one.at) && side(one));
        steps().any(empties_annotations)
            && steps().any(|step| matches!(step, Step::Remove { kind, .. } if kind == "ControllerRevision"))
            && is_only_in(|one| one.theirs.is_none())
            && is_only_in(|one| one.ours.is_none())
            && self.all(|one| ROLLOUT.is_match(&one.at))
    }

    pub(super) fn has_other_last_events(&self) -> bool {
        let is_gone = self.theirs.objects(meta::kind(&self.program.workload)).next().is_none();
        is_gone && self.all(|one| one.at.starts_with("/events/"))
    }
}

/// Whether a step removes an annotation of the template. That is how programs leave an empty value in one.
fn empties_annotations(step: &Step) -> bool {
    let Step::Patch(patch) = step else { return false };
    let annotations = patch["spec"]["template"]["metadata"]["annotations"].as_object();
    annotations.is_some_and(|annotations| annotations.values().any(Value::is_null))
}

fn is_adoption(one: &Difference) -> bool {
    one.theirs.is_none() && !one.at.contains("/owners/") && ADOPTION.is_match(&one.at)
}

/// Whether the deletion of a Secret, or of its owner, has progressed further in our cluster.
fn is_further_deleted(one: &Difference) -> bool {
    let is_of_deletion = ["deletion", "finalizers", "owners"].iter().any(|word| one.at.contains(word));
    one.at.starts_with("/Secret ") && (one.ours.is_none() || is_of_deletion)
}
