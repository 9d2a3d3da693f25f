//! Users at all masters who evict pods under one disruption budget, as several `kubectl drain` at once do.

use std::time::Duration;

use async_trait::async_trait;
use keelstone_checkers::{Violation, budget, objects::Change};
use keelstone_client::{ClientResult, DeleteOptions, Object};
use serde_json::json;
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object, with_pods, within},
};
use crate::stack::{MASTERS, Scenario};

pub const NAME: &str = "drains";
const BUDGETS: &str = "poddisruptionbudgets.policy";
const MIN_AVAILABLE: usize = 2;
/// No other pod takes this port of a node.
const HOST_PORT: u16 = 8482;
const THINK_MS_MAX: u64 = 1_000;
/// The client would repeat a refused eviction for much longer.
const PATIENCE: Duration = Duration::from_secs(2);

pub struct Drains;

#[async_trait]
impl Workload for Drains {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        (0..MASTERS).map(|number| tokio::spawn(run(Tenant::new(scenario, NAME, number)))).collect()
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        budget::check(&within(NAME, changes), MIN_AVAILABLE)
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        // An eviction that broke off holds its part of the budget for two minutes, unless its pod goes.
        for budget in user.list(BUDGETS).await? {
            for (pod, _) in budget.0["status"]["disruptedPods"].as_object().into_iter().flatten() {
                user.api("pods").delete(pod, &DeleteOptions::default()).await?;
            }
        }
        let has_pods = !user.list("replicasets.apps").await?.is_empty();
        user.unless(BUDGETS, |budget| {
            budget["status"]["disruptionsAllowed"] == u64::from(has_pods) && budget["status"]["disruptedPods"].is_null()
        })
        .await
    }
}

async fn run(user: Tenant) {
    let budget = object(NAME, json!({"minAvailable": MIN_AVAILABLE, "selector": {"matchLabels": {"app": NAME}}}));
    let mut spec = with_pods(NAME, json!({"replicas": MIN_AVAILABLE + 1}));
    // With a pod on each node, the successor of an evicted pod has to wait until that pod has given its port back.
    if user.scenario.plan.knobs.host_ports > 0 && user.scenario.workers.len() > MIN_AVAILABLE {
        let ports = json!([{"containerPort": HOST_PORT, "hostPort": HOST_PORT}]);
        spec["template"]["spec"]["containers"][0]["ports"] = ports;
    }
    let set = object(NAME, spec);
    user.move_in(vec![(BUDGETS, budget), ("replicasets.apps", set)]).await;
    while user.goes_on(THINK_MS_MAX).await {
        let Some(pod) = user.any("pods").await else { continue };
        if let Ok(answer) =
            tokio::time::timeout(PATIENCE, user.api("pods").evict(pod.name(), &DeleteOptions::default())).await
        {
            user.note("evictions_granted", answer);
        }
    }
}
