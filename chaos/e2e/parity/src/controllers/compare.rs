//! Runs a program in both clusters, up to the first difference.

use std::{io, sync::LazyLock};

use async_trait::async_trait;
use futures::future::try_join;
use keelstone_client::ClientResult;
use keelstone_machinery::meta;
use regex::Regex;

use super::{
    cluster::Cluster,
    generate,
    program::{Dependents, Program, Step},
    recorded::Recorded,
    rest::rest,
    run::Run,
    state::{State, ADOPTED, BATCHES, CLAIMS, LATE, PAUSED, REBOUND, REGROWN, RESUMED, SUSPENDED},
};
use crate::{
    alike::Difference,
    generate::{pointers, remove},
    level::{Finding, Level, Verdict},
    plain::pattern_of,
    steps::{self, Runs},
};

/// Controllers race with one another and make random choices, so a difference counts only if this many runs show it.
const RUNS: usize = 5;
/// Kubernetes picks a DaemonSet's next nodes at random, and with three nodes makes our choice only in one run of three.
const DAEMON_SET_RUNS: usize = 20;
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

pub struct Clusters {
    ours: Cluster,
    theirs: Cluster,
    runs: Runs,
}

impl Clusters {
    pub fn new(ours: Cluster, theirs: Cluster, ignored: Option<Regex>) -> Self {
        Self { ours, theirs, runs: Runs::new(ignored) }
    }

    async fn compare(&self, program: &Program, namespace: &str) -> ClientResult<Verdict<Program>> {
        let begin = |cluster| Run::begin(cluster, program, namespace);
        let (ours, theirs) = try_join(begin(&self.ours), begin(&self.theirs)).await?;
        let mut runs = [ours, theirs.with_pokes()];
        let mut taken = 0;
        let differences = loop {
            let compare = |[ours, theirs]: &mut [Run<'_>; 2]| {
                let [mut ours, mut theirs] = [ours.state(), theirs.state()];
                ours.share_races(&mut theirs);
                self.runs.differences(&ours.to_value(), &theirs.to_value())
            };
            let differences = rest(&mut runs, compare).await;
            if !differences.is_empty() || taken == program.steps.len() {
                break differences;
            }
            let [ours, theirs] = &mut runs;
            try_join(ours.take(taken), theirs.take(taken)).await?;
            taken += 1;
        };
        let [ours, mut theirs] = runs;
        let state = theirs.state();
        try_join(ours.end(), theirs.end()).await?;
        let Some(first) = differences.first() else { return Ok(Verdict::Same(state.events.into_iter().collect())) };
        let program = Program { steps: program.steps[..taken].to_vec(), ..program.clone() };
        if let Some(intended) = explain(&program, &state, &differences) {
            return Ok(Verdict::Ended(intended));
        }
        let signature = format!("{}: {}", meta::kind(&program.workload), first.summary());
        let recorded = Recorded { program: program.clone(), state: state.to_value() }.to_string();
        Ok(Verdict::Different(Finding { program, signature, recorded, differences }))
    }
}

/// The intended difference that explains the differences after a program's last step, given Kubernetes' state.
fn explain(program: &Program, theirs: &State, differences: &[Difference]) -> Option<&'static str> {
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
    let is_early_claim = |one: &Difference| {
        let claim = one.at.strip_prefix("/PersistentVolumeClaim ").filter(|_| one.ours.is_none());
        claim.is_some_and(|name| theirs.is_claim_of_later_pod(name))
    };
    if theirs.has_stuck_job() && differences.iter().all(is_of_end) {
        Some(SUSPENDED)
    } else if is_recreated && theirs.has_waiting_set() && all(is_adoption) {
        Some(CLAIMS)
    } else if theirs.has_condemned_claim() && all(|one| ADOPTION.is_match(&one.at)) {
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
    } else if changes_volume(program)
        && all(|one| one.at.ends_with("/Unused") && one.ours.is_some() && one.theirs.is_some())
    {
        Some(REBOUND)
    } else {
        (is_gone && all(|one| one.at.starts_with("/events/"))).then_some(LAST_EVENTS)
    }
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

#[async_trait(?Send)]
impl Level for Clusters {
    type Program = Program;
    const EXTENSION: &str = "yaml";

    fn program(&self, seed: u64) -> Program {
        generate::program(seed)
    }

    /// First without a step, then without a part of the workload's spec.
    fn smaller(program: &Program) -> impl Iterator<Item = Program> {
        let without_step = (0..program.steps.len()).map(|index| {
            let mut program = program.clone();
            program.steps.remove(index);
            program
        });
        let is_option = |pointer: &String| {
            pointer.strip_prefix("/spec/").is_some_and(|key| !key.contains('/') && !generate::REQUIRED.contains(&key))
        };
        let without_option = pointers(&program.workload).into_iter().filter(is_option).map(|pointer| {
            let mut program = program.clone();
            remove(&mut program.workload, &pointer);
            program
        });
        without_step.chain(without_option)
    }

    async fn run(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        let namespace = self.runs.name(name);
        self.compare(program, &namespace).await.map_err(steps::failure)
    }

    async fn check(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        let runs = if meta::kind(&program.workload) == "DaemonSet" { DAEMON_SET_RUNS } else { RUNS };
        steps::check(self, program, name, runs).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{json, Value};

    use super::*;
    use crate::controllers::state::Names;

    /// Explains values that only we have at `places`, or lack if a place starts with `-`, after a workload was created
    /// again.
    fn explained(kind: &'static str, workload: Option<&Value>, places: &[&str]) -> Option<&'static str> {
        let created = json!({"kind": kind, "spec": workload.map(|workload| &workload["spec"])});
        let program = Program { workload: created, steps: vec![Step::Recreate], ..generate::program(1) };
        let theirs = state(workload.map(|object| (kind, object.clone())).as_slice());
        let difference = |at: &&str| match at.strip_prefix('-') {
            Some(at) => Difference { at: at.into(), ours: None, theirs: Some(true.into()) },
            None => Difference { at: (*at).into(), ours: Some(true.into()), theirs: None },
        };
        let differences: Vec<_> = places.iter().map(difference).collect();
        explain(&program, &theirs, &differences)
    }

    fn state(objects: &[(&'static str, Value)]) -> State {
        let objects = objects.iter().map(|(kind, object)| (*kind, Arc::new(object.clone().into()))).collect();
        State::new(&mut Names::new("seed-1-0"), objects, None)
    }

    #[test]
    fn neither_an_ordinary_scale_down_nor_an_ordinary_rollout_is_excused() {
        let is_condemned = |replicas: u32| {
            let claim = json!({"metadata": {"name": "data-w-1", "ownerReferences": [{"kind": "Pod"}]}});
            state(&[("StatefulSet", json!({"spec": {"replicas": replicas}})), ("PersistentVolumeClaim", claim)])
                .has_condemned_claim()
        };
        assert!(is_condemned(2) && !is_condemned(1));
        let labeled = |generation, hash| json!({"metadata": {"labels": {"pod-template-generation": generation, "controller-revision-hash": hash}}});
        let is_mistaken = |pod| {
            let set = json!({"metadata": {"annotations": {"deprecated.daemonset.template.generation": "2"}}});
            state(&[("DaemonSet", set), ("ControllerRevision", labeled("2", "new")), ("Pod", pod)]).has_mistaken_pod()
        };
        assert_eq!(
            [labeled("2", "old"), labeled("1", "old"), labeled("2", "new")].map(is_mistaken),
            [true, false, false]
        );
    }

    #[test]
    fn a_resumed_deployment_is_excused_only_if_it_can_create_no_pod() {
        let with_reason = |reason| json!({"status": {"conditions": [{"reason": reason}]}});
        let explained = |reason, ours: &str| {
            let theirs =
                state(&[("Deployment", with_reason("DeploymentResumed")), ("ReplicaSet", with_reason(reason))]);
            explain(
                &generate::program(1),
                &theirs,
                &[Difference { at: "/Deployment w".into(), ours: Some(ours.into()), theirs: None }],
            )
        };
        assert_eq!(explained("FailedCreate", "True, under way"), Some(RESUMED));
        assert_eq!([explained("FailedCreate", "False"), explained("", "True, under way")], [None; 2]);
    }

    #[test]
    fn only_a_dependent_that_is_added_to_a_waiting_owner_may_be_deleted_earlier() {
        let explained = |step, finalizer, ours| {
            let theirs = state(&[("Secret", json!({"metadata": {"name": "w", "finalizers": [finalizer]}}))]);
            let program = Program { steps: vec![step], ..generate::program(1) };
            explain(&program, &theirs, &[Difference { at: "/Secret a".into(), ours, theirs: Some(true.into()) }])
        };
        let added = || Step::CreateOwned(Value::Null);
        assert_eq!(explained(added(), "foregroundDeletion", None), Some(LATE));
        assert_eq!(explained(added(), "foregroundDeletion", Some(false.into())), None);
        assert_eq!(
            [explained(added(), "orphan", None), explained(Step::Recreate, "foregroundDeletion", None)],
            [None; 2]
        );
    }

    #[test]
    fn an_intended_difference_needs_its_state_and_hides_no_other() {
        let stuck = json!({"status": {"conditions": [{"type": "FailureTarget"}]}});
        let expiring = json!({"spec": {"ttlSecondsAfterFinished": 0}, "status": stuck["status"]});
        assert_eq!(explained("Job", Some(&stuck), &["-/Job w"]), None);
        assert_eq!(explained("Job", Some(&expiring), &["/Job w"]), None);
        let waiting = json!({"spec": {"podManagementPolicy": "OrderedReady", "replicas": 1}});
        let paused = json!({"spec": {"paused": true, "revisionHistoryLimit": 0}});
        for (kind, workload, place, sentence) in [
            ("Job", Some(&stuck), "/Job w/0/status/conditions/Failed", SUSPENDED),
            ("Job", Some(&expiring), "-/Job w", SUSPENDED),
            ("StatefulSet", Some(&waiting), "/PersistentVolumeClaim data-w-0/0/metadata/owners", CLAIMS),
            ("Deployment", Some(&paused), "/ReplicaSet w-hash1", PAUSED),
            ("Job", None, "/events/Job Normal SuccessfulCreate", LAST_EVENTS),
        ] {
            assert_eq!(explained(kind, workload, &[place]), Some(sentence));
            assert_eq!(
                explained(kind, workload, &[place, &format!("/{kind} w/0/metadata/labels")]),
                None,
                "{sentence}"
            );
            assert_eq!(explained(kind, Some(&json!({})), &[place]), None, "{sentence}");
        }
    }
}
