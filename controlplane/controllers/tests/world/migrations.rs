//! Migrations of storage that do not get through at their first attempt.

use std::time::Duration;

use keelstone_client::{Patch, PatchOptions};
use keelstone_controllers::ControllersConfig;
use serde_json::json;

use crate::support::{World, gvr};

const MIGRATIONS: &str = "storageversionmigrations";

/// A cluster with a Secret and a migration of Secrets, whose controllers do not run yet.
async fn start() -> World {
    let world = World::start().await;
    world.create("secrets", json!({"metadata": {"name": "s", "namespace": "default"}})).await.unwrap();
    let migration = json!({"metadata": {"name": "m"}, "spec": {"resource": {"group": "", "resource": "secrets"}}});
    world.create(MIGRATIONS, migration).await.unwrap();
    world
}

async fn has(world: &World, kind: &str) -> bool {
    let migration = world.get(MIGRATIONS, "", "m").await.unwrap();
    migration["status"]["conditions"].as_array().into_iter().flatten().any(|condition| condition["type"] == kind)
}

#[tokio::test(start_paused = true)]
async fn a_migration_that_an_earlier_leader_began_succeeds() {
    let world = start().await;
    let begun = Patch::Merge(json!({"status": {"resourceVersion": "1"}}));
    world.client.dynamic(&gvr(MIGRATIONS)).patch_status("m", &begun, &PatchOptions::default()).await.unwrap();
    world.controllers(ControllersConfig::default());
    world.until("the migration succeeds", || has(&world, "Succeeded")).await;
}

#[tokio::test(start_paused = true)]
async fn a_migration_fails_when_admission_refuses_an_object() {
    let world = start().await;
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["secrets"]});
    let policy = json!({"metadata": {"name": "p"}, "spec": {"matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "false", "reason": "RequestEntityTooLarge"}]}});
    world.create("validatingadmissionpolicies", policy).await.unwrap();
    let binding = json!({"metadata": {"name": "p"}, "spec": {"policyName": "p", "validationActions": ["Deny"]}});
    world.create("validatingadmissionpolicybindings", binding).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    world.controllers(ControllersConfig::default());
    world.until("the migration fails", || has(&world, "Failed")).await;
}
