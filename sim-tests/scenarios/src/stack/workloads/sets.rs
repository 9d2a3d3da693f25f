//! A user of a StatefulSet with volumes and of a DaemonSet, who scales and updates them and deletes their pods. `machines.rs` looks
//! for two pods of one name (13), `node_services.rs` asks for the pods' addresses.

use async_trait::async_trait;
use keelstone_checkers::{Violation, daemons, exclusive, objects::Change};
use keelstone_client::{ClientResult, DeleteOptions, Object};
use keelstone_env::Random;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object, with_pods, within},
};
use crate::stack::Scenario;

pub const NAME: &str = "sets";
/// Of the StatefulSet and of its Service.
pub const DATABASE: &str = "db";
pub const REPLICAS_MAX: u64 = 3;
const DAEMON: &str = "daemon";
const THINK_MS_MAX: u64 = 2_500;

pub struct Sets;

#[async_trait]
impl Workload for Sets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        let own = within(NAME, changes);
        daemons::check(&own).and(exclusive::VOLUMES.check(&own))
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        let has = |set: &Value, counts: [&str; 3], wanted: &Value| {
            set["status"]["observedGeneration"] == set["metadata"]["generation"]
                && counts.iter().all(|count| set["status"][count] == *wanted)
        };
        // With a node's clock that is ahead, a ready pod becomes available only many seconds later.
        let is_whole =
            |set: &Value| has(set, ["replicas", "availableReplicas", "updatedReplicas"], &set["spec"]["replicas"]);
        let is_everywhere = |set: &Value| {
            has(
                set,
                ["currentNumberScheduled", "numberReady", "updatedNumberScheduled"],
                &json!(scenario.workers.len()),
            )
        };
        Ok(user.unless("statefulsets.apps", is_whole).await?.or(user.unless("daemonsets.apps", is_everywhere).await?))
    }
}

async fn run(user: Tenant) {
    let (size, modes) = (json!({"storage": "1Gi"}), json!(["ReadWriteOnce"]));
    let volume =
        json!({"storageClassName": NAME, "accessModes": modes, "capacity": size, "hostPath": {"path": "/data"}});
    let claim =
        object("data", json!({"storageClassName": NAME, "accessModes": modes, "resources": {"requests": size}}));
    let policy = if user.random.chance(50) { "Parallel" } else { "OrderedReady" };
    let set =
        json!({"replicas": 2, "serviceName": DATABASE, "podManagementPolicy": policy, "volumeClaimTemplates": [claim]});
    let mut set = with_pods(DATABASE, set);
    set["minReadySeconds"] = user.random.below(2).into();
    // Not on odd nodes: one that cannot be tainted would keep a pod that never runs, and so hold up every rollout.
    let workers: Vec<_> = user.scenario.workers.iter().map(|worker| &worker.node).collect();
    let on_workers =
        json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": workers}]});
    let mut daemon = with_pods(DAEMON, json!({}));
    daemon["template"]["spec"]["affinity"]["nodeAffinity"] =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [on_workers]}});
    let mut all: Vec<_> =
        (0..REPLICAS_MAX).map(|i| ("persistentvolumes", object(&format!("v{i}"), volume.clone()))).collect();
    all.extend([
        ("services", object(DATABASE, json!({"clusterIP": "None", "selector": {"app": DATABASE}}))),
        ("statefulsets.apps", object(DATABASE, set)),
        ("daemonsets.apps", object(DAEMON, daemon)),
    ]);
    user.move_in(all).await;
    while user.goes_on(THINK_MS_MAX).await {
        let update = json!({"template": {"metadata": {"labels": {"version": user.random.below(3).to_string()}}}});
        let (resource, name, spec) = match user.random.below(5) {
            0 => ("statefulsets.apps", DATABASE, json!({"replicas": 1 + user.random.below(REPLICAS_MAX)})),
            1 => ("statefulsets.apps", DATABASE, update),
            2 => ("daemonsets.apps", DAEMON, update),
            _ => {
                let Some(pod) = user.any("pods").await else { continue };
                user.note("sets_disturbed", user.api("pods").delete(pod.name(), &DeleteOptions::default()).await);
                continue;
            }
        };
        user.merge(resource, name, json!({"spec": spec})).await;
    }
}
