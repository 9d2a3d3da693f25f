//! A rule must accept its intended difference, and not a fault that looks similar.

use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::{
    alike::Difference,
    controllers::{
        generate,
        program::{Dependents, Program, Step},
        state::{Names, State},
    },
};

const DELETED: Option<&str> = Some("2020-01-01T00:00:00Z");

/// The last step has changed nothing in Kubernetes.
fn explain(program: &Program, theirs: &State, differences: &[Difference]) -> Option<&'static str> {
    super::explain(&Mismatch { program, before: theirs, theirs, differences })
}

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
    assert_eq!([labeled("2", "old"), labeled("1", "old"), labeled("2", "new")].map(is_mistaken), [true, false, false]);
}

#[test]
fn a_failed_index_is_excused_only_if_kubernetes_cannot_count_a_success() {
    let explained = |phase: &str, finalizers: &[&str], places: &[&str]| {
        let pod = json!({"metadata": {"finalizers": finalizers}, "status": {"phase": phase}});
        explained("Pod", Some(&pod), places)
    };
    let tracked = &["batch.kubernetes.io/job-tracking"];
    let [indexes, count, labels] =
        ["-/Job w/0/status/failedIndexes", "/Job w/0/status/succeeded", "/Job w/0/metadata/labels"];
    assert_eq!(explained("Succeeded", tracked, &[indexes, count]), Some(REDEEMED));
    assert_eq!(
        [explained("Succeeded", tracked, &[count]), explained("Succeeded", tracked, &[indexes, labels])],
        [None; 2]
    );
    assert_eq!([explained("Failed", tracked, &[indexes]), explained("Succeeded", &[], &[indexes])], [None; 2]);
}

#[test]
fn a_budget_may_fail_only_for_a_terminating_pod_whose_replica_set_is_gone() {
    let is_lost = |(uid, deleted): (&str, Option<&str>)| {
        let owners = json!([{"kind": "ReplicaSet", "uid": uid, "controller": true}]);
        let pod = json!({"metadata": {"deletionTimestamp": deleted, "ownerReferences": owners}});
        state(&[("ReplicaSet", json!({"metadata": {"uid": "kept"}})), ("Pod", pod)]).has_terminating_pod_of_lost_set()
    };
    assert_eq!([("gone", DELETED), ("kept", DELETED), ("gone", None)].map(is_lost), [true, false, false]);
}

#[test]
fn only_a_pod_that_was_already_terminating_may_keep_its_reason_at_a_taint() {
    let pod = |deleted: Option<&str>| {
        let status = json!({"conditions": [{"type": "DisruptionTarget"}]});
        state(&[("Pod", json!({"metadata": {"deletionTimestamp": deleted}, "status": status}))])
    };
    let explained = |(deleted, ours): (Option<&str>, &str)| {
        let (at, theirs) = ("/Pod w-*/0/status/conditions/DisruptionTarget".into(), "True, DeletionByTaintManager");
        let differences = &[Difference { at, ours: Some(ours.into()), theirs: Some(theirs.into()) }];
        let program = &generate::program(1);
        super::explain(&Mismatch { program, before: &pod(deleted), theirs: &pod(DELETED), differences })
    };
    assert_eq!(
        [(DELETED, "True"), (DELETED, "False"), (None, "True")].map(explained),
        [Some(FIRST_REASON), None, None]
    );
}

#[test]
fn only_we_may_fail_to_create_the_pod_of_a_kept_claim() {
    let explained = |owner: &str, ours: Option<bool>, theirs: Option<bool>| {
        let claim = json!({"metadata": {"name": "data-w-0", "ownerReferences": [{"kind": owner}]}});
        let state = state(&[("StatefulSet", json!({"spec": {"replicas": 1}})), ("PersistentVolumeClaim", claim)]);
        let at = "/events/StatefulSet Warning FailedCreate".into();
        let program = Program { workload: json!({"kind": "StatefulSet"}), ..generate::program(1) };
        explain(&program, &state, &[Difference { at, ours: ours.map(Into::into), theirs: theirs.map(Into::into) }])
    };
    assert_eq!(explained("Pod", Some(true), None), Some(REGROWN));
    assert_eq!([explained("Pod", None, Some(true)), explained("StatefulSet", Some(true), None)], [None; 2]);
}

#[test]
fn the_owner_of_a_claim_is_excused_only_while_its_pod_or_an_earlier_one_is_missing() {
    let explained = |claim: &str| {
        let pod = |name| ("Pod", json!({"metadata": {"name": name, "ownerReferences": [{"controller": true}]}}));
        let theirs = state(&[("StatefulSet", json!({"spec": {"replicas": 3}})), pod("w-0"), pod("w-2")]);
        let at = format!("/PersistentVolumeClaim {claim}/0/metadata/owners");
        let program = Program { steps: Vec::new(), ..generate::program(1) };
        explain(&program, &theirs, &[Difference { at, ours: None, theirs: Some(true.into()) }])
    };
    assert_eq!(
        ["data-w-0", "data-w-1", "data-w-2", "data-w-3"].map(explained),
        [None, Some(CLAIMS), Some(CLAIMS), None]
    );
}

#[test]
fn a_resumed_deployment_is_excused_only_if_it_can_create_no_pod() {
    let with_reason = |reason| json!({"status": {"conditions": [{"reason": reason}]}});
    let explained = |reason, ours: &str| {
        let theirs = state(&[("Deployment", with_reason("DeploymentResumed")), ("ReplicaSet", with_reason(reason))]);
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
    assert_eq!([explained(added(), "orphan", None), explained(Step::Recreate, "foregroundDeletion", None)], [None; 2]);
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
        assert_eq!(explained(kind, workload, &[place, &format!("/{kind} w/0/metadata/labels")]), None, "{sentence}");
        assert_eq!(explained(kind, Some(&json!({})), &[place]), None, "{sentence}");
    }
}

#[test]
fn only_a_deleted_revision_of_an_emptied_template_may_get_another_name() {
    let explained = |(restarted, removed, differences): (Value, &str, &[Difference])| {
        let patch = json!({"spec": {"template": {"metadata": {"annotations": {"restarted": restarted}}}}});
        let steps = vec![Step::Patch(patch), Step::Remove { kind: removed.into(), pick: 0 }];
        explain(&Program { steps, ..generate::program(1) }, &state(&[]), differences)
    };
    let ours = |at: &str| Difference { at: at.into(), ours: Some(true.into()), theirs: None };
    let lost = Difference { at: "/ControllerRevision w-hash1".into(), ours: None, theirs: Some(true.into()) };
    let all = [lost, ours("/ControllerRevision w-hash3"), ours("/PersistentVolumeClaim data-w-1")];
    let kind = "ControllerRevision";
    assert_eq!(explained((Value::Null, kind, &all[..2])), Some(RENAMED));
    assert_eq!([("x".into(), kind, &all[..2]), (Value::Null, "Pod", &all[..2])].map(explained), [None; 2]);
    assert_eq!([&all[..1], &all[1..2], &all].map(|some| explained((Value::Null, kind, some))), [None; 3]);
}

#[test]
fn the_first_refused_pod_must_get_its_claim() {
    let set = json!({"spec": {"podManagementPolicy": "Parallel", "replicas": 3}});
    let mut theirs = state(&[("StatefulSet", set), ("Pod", json!({"metadata": {"name": "w-0"}}))]);
    assert!(!theirs.is_claim_of_later_pod("data-w-2"));
    theirs.events.insert("StatefulSet Warning FailedCreate".into());
    let excused = [0, 1, 2, 3].map(|ordinal| theirs.is_claim_of_later_pod(&format!("data-w-{ordinal}")));
    assert_eq!(excused, [false, false, true, false]);
}

#[test]
fn a_pod_is_blocked_by_an_orphan_or_before_its_start_by_a_terminating_claim() {
    let blocked = |(is_owned, phase, deleted): (bool, &str, Option<&str>)| {
        let metadata = json!({"name": "w-1", "ownerReferences": [{"controller": is_owned}]});
        let pod = ("Pod", json!({"metadata": metadata, "status": {"phase": phase}}));
        let claim = ("PersistentVolumeClaim", json!({"metadata": {"name": "data-w-1", "deletionTimestamp": deleted}}));
        state(&[("StatefulSet", json!({"spec": {"replicas": 3}})), pod, claim]).first_blocked_pod()
    };
    assert_eq!([(false, "Running", None), (true, "Pending", DELETED)].map(blocked), [Some(1); 2]);
    assert_eq!([(true, "Pending", None), (true, "Running", DELETED)].map(blocked), [None; 2]);
}

#[test]
fn only_a_parallel_set_may_pass_a_blocked_pod() {
    let explained = |(policy, at): (&str, &str)| {
        let set = json!({"spec": {"podManagementPolicy": policy, "replicas": 3}});
        let theirs = state(&[("StatefulSet", set), ("Pod", json!({"metadata": {"name": "w-1"}}))]);
        explained_after(Step::Start, &theirs, at)
    };
    let label = "/Pod w-1/0/metadata/labels/statefulset.kubernetes.io~1pod-name";
    assert_eq!([("Parallel", "/Pod w-2"), ("OrderedReady", label)].map(explained), [Some(INDEPENDENT); 2]);
    let others = ["/Pod w-0", "/Pod w-1", "/StatefulSet w/0/status/replicas"].map(|at| ("Parallel", at));
    assert_eq!(others.map(explained), [None; 3]);
    assert_eq!(explained(("OrderedReady", "/Pod w-2")), None);
    let unmanaged = ["/Pod w-2/0/metadata/owners", "/PersistentVolumeClaim data-w-2/0/spec/resources"];
    assert_eq!(unmanaged.map(|at| explained(("Parallel", at))), [None; 2]);
}

#[test]
fn only_kubernetes_may_have_another_slice_and_only_an_empty_one() {
    let (full, empty) = (json!({"spec": {"endpoints": [{}]}}), json!({}));
    let is_spare = |ours, theirs| {
        let difference = Difference { at: "/EndpointSlice w-*".into(), ours: Some(ours), theirs: Some(theirs) };
        explain(&generate::program(1), &state(&[]), &[difference]) == Some(PLACEHOLDER)
    };
    assert!(is_spare(json!([full]), json!([full, empty])));
    assert!(!is_spare(json!([full]), json!([full, full])) && !is_spare(json!([full, empty]), json!([full])));
}

/// Explains two different values at one place after `step`.
fn explained_after(step: Step, theirs: &State, at: &str) -> Option<&'static str> {
    let program = Program { steps: vec![step], ..generate::program(1) };
    explain(&program, theirs, &[Difference { at: at.into(), ours: Some("a".into()), theirs: Some("b".into()) }])
}

#[test]
fn the_condition_unused_must_follow_a_new_pod() {
    let at = "/PersistentVolumeClaim w/0/status/conditions/Unused";
    let explained = |kind| explained_after(Step::Create(json!({"kind": kind})), &state(&[]), at);
    assert_eq!(["PersistentVolume", "Pod"].map(explained), [Some(REBOUND), None]);
}

#[test]
fn another_volume_is_excused_only_if_the_reserved_one_has_more_access_modes() {
    let volume = |phase, claim, modes: usize| {
        let spec = json!({"claimRef": {"name": claim}, "accessModes": vec!["mode"; modes]});
        ("PersistentVolume", json!({"spec": spec, "status": {"phase": phase}}))
    };
    let explained = |(claim, modes)| {
        let theirs = state(&[volume("Bound", "w", 1), volume("Available", claim, modes)]);
        explained_after(Step::Recreate, &theirs, "/PersistentVolumeClaim w/0/spec/volumeName")
    };
    assert_eq!([("w", 2), ("w", 1), ("other", 2)].map(explained), [Some(RESERVED), None, None]);
}

#[test]
fn mirrored_slices_may_differ_only_if_kubernetes_lacks_an_address_of_two_families() {
    let explained = |(ip, mirrored)| {
        let endpoints = json!({"subsets": [{"addresses": [{"ip": "10.0.0.1"}, {"ip": ip}]}]});
        let metadata = json!({"ownerReferences": [{"kind": "Endpoints"}]});
        let slice = json!({"metadata": metadata, "endpoints": [{"addresses": ["10.0.0.1", mirrored]}]});
        explained_after(
            Step::Recreate,
            &state(&[("Endpoints", endpoints), ("EndpointSlice", slice)]),
            "/EndpointSlice w-*",
        )
    };
    let cases = [("fd00::1", "fd00::2"), ("fd00::1", "fd00::1"), ("10.0.0.2", "10.0.0.3")];
    assert_eq!(cases.map(explained), [Some(FAMILIES), None, None]);
}

#[test]
fn only_a_dependent_that_does_not_block_may_be_passed_over() {
    let explained = |blocks: bool, at: &str| {
        let workload = json!({"kind": "Secret", "metadata": {"name": "w"}});
        let owners = json!([{"name": "w", "blockOwnerDeletion": blocks}]);
        let dependent = json!({"metadata": {"name": "b", "ownerReferences": owners}});
        let theirs = state(&[("Secret", workload.clone()), ("Secret", dependent)]);
        let program = Program { workload, steps: vec![Step::Delete(Dependents::Foreground)], ..generate::program(1) };
        explain(&program, &theirs, &[Difference { at: at.into(), ours: None, theirs: Some(true.into()) }])
    };
    assert_eq!(explained(false, "/Secret b/0/metadata/owners"), Some(UNBLOCKED));
    assert_eq!([explained(true, "/Secret b"), explained(false, "/Secret w")], [None, None]);
}
