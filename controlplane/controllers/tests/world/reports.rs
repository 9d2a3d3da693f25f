//! What scripts and operators look for in statuses and events, as Kubernetes' own controllers write it.

use std::time::Duration;

use keelstone_client::{DeleteOptions, DynamicObject, Patch, PatchOptions};
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    kinds::{start, template},
    support::{ENDS, World, deployment, gvr},
};

async fn create(world: &World, resource: &str, name: &str, spec: Value) -> Value {
    let object = json!({"metadata": {"name": name, "namespace": "default"}, "spec": spec});
    world.create(resource, object).await.unwrap().0
}

async fn status(world: &World, resource: &str, name: &str) -> Value {
    world.get(resource, "default", name).await.unwrap()["status"].take()
}

/// Waits for an event about the object, and gives its type and message.
async fn event(world: &World, name: &str, reason: &str) -> String {
    let find = || async {
        let mut events = world.list("events", "default").await.into_iter();
        events.find(|event| event["involvedObject"]["name"] == name && event["reason"] == reason)
    };
    world.until(reason, || async { find().await.is_some() }).await;
    let event = find().await.unwrap();
    format!("{}: {}", event["type"].as_str().unwrap(), event["message"].as_str().unwrap())
}

fn job(labels: &Value) -> Value {
    let mut spec = json!({"template": template(labels)});
    spec["template"]["spec"]["restartPolicy"] = "Never".into();
    spec
}

fn workload(app: &str) -> Value {
    json!({"selector": {"matchLabels": {"app": app}}, "template": template(&json!({"app": app}))})
}

#[tokio::test(start_paused = true)]
async fn a_status_has_only_the_zeros_that_go_writes() {
    // Without a node no pod runs.
    let world = start(&[]).await;
    let controller = json!({"replicas": 0, "template": template(&json!({"app": "c"}))});
    let cases = [
        ("jobs", job(&json!({})), &["ready", "terminating"][..]),
        ("deployments", workload("d"), &["terminatingReplicas"]),
        ("replicasets", workload("r"), &["terminatingReplicas"]),
        ("replicationcontrollers", controller, &["replicas"]),
        ("statefulsets", workload("s"), &["availableReplicas", "collisionCount"]),
        (
            "daemonsets",
            workload("a"),
            &["currentNumberScheduled", "desiredNumberScheduled", "numberMisscheduled", "numberReady"],
        ),
    ];
    for (resource, spec, _) in &cases {
        create(&world, resource, "one", spec.clone()).await;
    }
    sleep(Duration::from_secs(5)).await;
    for (resource, _, wanted) in cases {
        let status = status(&world, resource, "one").await;
        let zeros = status.as_object().unwrap().iter().filter(|(_, value)| **value == 0);
        assert_eq!(zeros.map(|(name, _)| name).collect::<Vec<_>>(), wanted, "{resource}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_webhook_is_a_replica_failure_as_long_as_it_lasts() {
    let world = start(&["w1"]).await;
    let hooks = GroupVersionResource::new("admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations");
    let hooks = world.client.dynamic(&hooks);
    let hook = json!({"metadata": {"name": "pods"}, "webhooks": [{
        "name": "pods.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "absent"}},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}]}]});
    hooks.create(&DynamicObject(hook)).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    world.create("deployments", deployment("web", 1, "v1")).await.unwrap();
    let fails = || async {
        let conditions = status(&world, "deployments", "web").await["conditions"].take();
        conditions.as_array().into_iter().flatten().any(|condition| {
            condition["type"] == "ReplicaFailure"
                && condition["message"].as_str().unwrap().contains("failed calling webhook \"pods.example.com\"")
        })
    };
    world.until("the condition", fails).await;
    for _ in 0..20 {
        sleep(Duration::from_millis(450)).await;
        assert!(fails().await);
    }
    hooks.delete("pods", &DeleteOptions::default()).await.unwrap();
    world.until("its end", || async { !fails().await }).await;
}

#[tokio::test(start_paused = true)]
async fn a_budget_says_why_it_cannot_count() {
    let world = start(&["w1"]).await;
    create(&world, "jobs", "sum", job(&json!({"app": "of-job"}))).await;
    let mut pod = template(&json!({"app": "alone"}));
    pod["metadata"] = json!({"name": "alone", "namespace": "default", "labels": {"app": "alone"}});
    world.create("pods", pod).await.unwrap();
    for (app, reason, begin) in [
        ("of-job", "CalculateExpectedPodCountFailed", "Warning: Failed to calculate the number of expected pods: "),
        ("alone", "UnmanagedPods", "Warning: "),
        ("none", "NoPods", "Normal: No matching pods found"),
    ] {
        let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": app}}});
        create(&world, "poddisruptionbudgets", app, spec).await;
        let said = event(&world, app, reason).await;
        assert!(said.starts_with(begin), "{said}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cron_job_tells_of_a_run_that_was_deleted() {
    let world = start(&["w1"]).await;
    create(&world, "cronjobs", "daily", json!({"schedule": "@daily", "jobTemplate": {"spec": job(&json!({}))}})).await;
    let last = Patch::Merge(json!({"status": {"lastScheduleTime": "2026-01-01T00:00:00Z"}}));
    let crons = world.client.dynamic(&gvr("cronjobs")).within("default");
    crons.patch_status("daily", &last, &PatchOptions::default()).await.unwrap();
    world.until("a run", || async { status(&world, "cronjobs", "daily").await["active"].is_array() }).await;
    let run = world.names("jobs", "default").await.remove(0);
    let options = DeleteOptions::default().propagation(keelstone_client::Propagation::Background);
    world.delete("jobs", "default", &run, options).await;
    assert_eq!(event(&world, "daily", "MissingJob").await, format!("Normal: Active job went missing: {run}"));
    assert!(status(&world, "cronjobs", "daily").await["active"].is_null());
}

#[tokio::test(start_paused = true)]
async fn nodes_are_registered_and_removed() {
    let world = start(&["w1"]).await;
    assert_eq!(event(&world, "w1", "RegisteredNode").await, "Normal: Node w1 event: Registered Node w1 in Controller");
    world.kill_node("w1");
    world.delete("nodes", "", "w1", DeleteOptions::default()).await;
    assert_eq!(event(&world, "w1", "RemovingNode").await, "Normal: Node w1 event: Removing Node w1 from Controller");
}

#[tokio::test(start_paused = true)]
async fn two_neighbouring_indexes_are_no_interval() {
    let world = start(&["w1"]).await;
    let mut spec = job(&json!({ENDS: "Succeeded"}));
    (spec["completionMode"], spec["completions"]) = ("Indexed".into(), 2.into());
    create(&world, "jobs", "sum", spec).await;
    world.until("the end", || async { status(&world, "jobs", "sum").await["succeeded"] == 2 }).await;
    assert_eq!(status(&world, "jobs", "sum").await["completedIndexes"], "0,1");
}

#[tokio::test(start_paused = true)]
async fn a_stateful_set_controls_its_claims_unless_another_does() {
    let world = start(&["w1"]).await;
    world.with_folders("w1").await;
    let mut spec = workload("db");
    spec["replicas"] = 3.into();
    spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}]);
    let set = create(&world, "statefulsets", "db", spec).await;
    world.until("three pods", || async { status(&world, "statefulsets", "db").await["readyReplicas"] == 3 }).await;

    let map = world.create("configmaps", json!({"metadata": {"name": "other", "namespace": "default"}})).await.unwrap();
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": map.0["metadata"]["uid"]});
    let mut controller = owner.clone();
    controller["controller"] = true.into();
    for (claim, owner) in [("data-db-1", &owner), ("data-db-2", &controller)] {
        let patch = json!({"metadata": {"ownerReferences": [owner]}});
        world.patch("persistentvolumeclaims", "default", claim, patch).await;
    }
    let policy = json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}});
    world.patch("statefulsets", "default", "db", policy).await;
    sleep(Duration::from_secs(2)).await;
    let own = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": set["metadata"]["uid"],
        "controller": true, "blockOwnerDeletion": true});
    let claims = world.list("persistentvolumeclaims", "default").await;
    let owners: Vec<_> = claims.iter().map(|claim| &claim["metadata"]["ownerReferences"]).collect();
    assert_eq!(json!(owners), json!([[own], [owner, own], [controller]]));
    assert!(event(&world, "db", "ConflictingController").await.contains("data-db-2"));

    world.delete("statefulsets", "default", "db", DeleteOptions::default()).await;
    let are_left = || async { world.names("persistentvolumeclaims", "default").await == ["data-db-1", "data-db-2"] };
    world.until("the claims of the other owner alone", are_left).await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_is_checked_against_the_schemas_of_custom_resources() {
    let world = start(&[]).await;
    let spec = json!({"type": "object", "properties": {"replicas": {"type": "integer"}}});
    let version = json!({"name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}});
    let definition = json!({"metadata": {"name": "herds.example.com"}, "spec": {"group": "example.com",
        "scope": "Namespaced", "names": {"plural": "herds", "kind": "Herd"}, "versions": [version]}});
    world.create("customresourcedefinitions", definition).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let cases = [
        ("object.spec.replicas <= params.spec.replicas && object.metadata.labels['a'] == object.kind", ""),
        ("object.spec.replicas > '1'", "found no matching overload for '_>_' applied to '(int, string)'"),
        ("params.spec.retries < 10", "undefined field 'retries'"),
    ];
    let rule =
        json!({"apiGroups": ["example.com"], "apiVersions": ["v1"], "resources": ["herds"], "operations": ["*"]});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "paramKind": {"apiVersion": "example.com/v1", "kind": "Herd"},
        "validations": cases.map(|(expression, _)| json!({"expression": expression}))});
    let policies = "validatingadmissionpolicies";
    world.create(policies, json!({"metadata": {"name": "p"}, "spec": spec})).await.unwrap();
    let checked = || async { world.get(policies, "", "p").await.unwrap()["status"]["typeChecking"].take() };
    world.until("the check", || async { checked().await.is_object() }).await;
    let warnings = checked().await["expressionWarnings"].take();
    assert_eq!(warnings.as_array().map(Vec::len), Some(2), "{warnings}");
    for (index, (_, wanted)) in cases[1..].iter().enumerate() {
        assert!(warnings[index]["warning"].as_str().unwrap().contains(wanted), "{warnings}");
    }
}
