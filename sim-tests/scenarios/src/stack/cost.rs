//! The work of the whole cluster for a minute at rest and for one pod, held against a budget. It runs in place of all
//! workloads, for the case `speed/cost.txt`.

use std::time::Duration;

use keelstone_checkers::Violation;
use keelstone_client::{ClientError, DynamicObject};
use keelstone_env::Cost;
use serde_json::json;
use tokio::time::sleep;

use super::{Scenario, workloads::web};

pub const NAME: &str = "cost";
const PODS: u32 = 100;
/// Until all nodes have registered and the first leaders act.
const START_TIME: Duration = Duration::from_secs(25);
const MINUTE: Duration = Duration::from_secs(60);
/// The pods run after this time, and their Events are written. One period of the nodes' Leases.
const PODS_TIME: Duration = Duration::from_secs(10);
/// A count may differ from its budget by this share. One that falls further has to lower its budget, or has lost its counter.
const TOLERANCE: f64 = 0.08;

/// For a minute at rest, and for one pod of a Deployment.
const BUDGETS: [(Cost, f64, f64); 7] = [
    (Cost::Requests, 680.0, 7.6),
    (Cost::StoreWrites, 111.0, 5.5),
    (Cost::StoreWriteBytes, 63_000.0, 12_100.0),
    (Cost::StoreReads, 204.0, 3.1),
    (Cost::ServerDecodes, 333.0, 14.2),
    (Cost::ClientDecodes, 333.0, 16.6),
    (Cost::DecodedBytes, 367_000.0, 70_000.0),
];

pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let totals = || BUDGETS.map(|(cost, ..)| cost.total() as f64);
    sleep(START_TIME).await;
    let started = totals();
    sleep(MINUTE).await;
    let rested = totals();
    run_pods(scenario).await?;
    let (ended, mut misses) = (totals(), Vec::new());
    for (row, (cost, rest_budget, pod_budget)) in BUDGETS.into_iter().enumerate() {
        let rest = rested[row] - started[row];
        let pod = (ended[row] - rested[row] - rest * PODS_TIME.div_duration_f64(MINUTE)) / f64::from(PODS);
        for (what, count, budget) in [("a minute at rest", rest, rest_budget), ("a pod", pod, pod_budget)] {
            if (count / budget - 1.0).abs() > TOLERANCE {
                misses.push(format!("{cost:?} for {what}: {count:.1}, with a budget of {budget}"));
            }
        }
    }
    misses.is_empty().then_some(()).ok_or_else(|| Violation::new(NAME, misses.join("\n")))
}

async fn run_pods(scenario: &Scenario) -> Result<(), Violation> {
    let failed = |error: ClientError| Violation::new(NAME, error.to_string());
    let (api, labels) = (web::api(&scenario.user(0), "apps", "deployments"), json!({"app": NAME}));
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": NAME},
        "spec": {
            "replicas": PODS, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app:1"}]}},
        },
    });
    api.create(&DynamicObject(deployment)).await.map_err(failed)?;
    sleep(PODS_TIME).await;
    match &api.get(NAME).await.map_err(failed)?.0["status"]["readyReplicas"] {
        ready if *ready == PODS => Ok(()),
        ready => Err(Violation::new(NAME, format!("{ready} of {PODS} pods are ready after {PODS_TIME:?}"))),
    }
}
