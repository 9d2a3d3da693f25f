//! A ReplicationController whose pods claim a device each, under an autoscaler. Its user scales it beyond the autoscaler's maximum,
//! deletes pods, and taints the device of one node.

use async_trait::async_trait;
use keelstone_checkers::{Violation, exclusive, objects::Change};
use keelstone_client::{ClientResult, DeleteOptions, Object};
use keelstone_env::Random;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object, with_pods, within},
};
use crate::stack::Scenario;

pub const NAME: &str = "devices";
const CONTROLLERS: &str = "replicationcontrollers";
const AUTOSCALERS: &str = "horizontalpodautoscalers.autoscaling";
const CLAIMS: &str = "resourceclaims.resource.k8s.io";
const RULES: &str = "devicetaintrules.resource.k8s.io";
const DRIVER: &str = "d.example.com";
const THINK_MS_MAX: u64 = 2_500;

pub struct Devices;

#[async_trait]
impl Workload for Devices {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        exclusive::DEVICES.check(&within(NAME, changes))
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        let controller = user.api(CONTROLLERS).get(NAME).await?.0;
        let (wanted, status) = (&controller["spec"]["replicas"], &controller["status"]);
        let claims = user.list(CLAIMS).await?.len();
        let counts = [&status["replicas"], &status["readyReplicas"], &json!(claims)];
        if wanted.as_u64() > Some(replicas_max(scenario)) || counts.iter().any(|count| *count != wanted) {
            return Ok(Some(format!("{wanted} pods with devices are wanted: {status}, {claims} claims")));
        }
        let rule = user.api(RULES).get_opt(NAME).await?;
        // The controller tells the end of an eviction some seconds after it.
        if let Some(rule) = rule.as_ref().filter(|rule| rule.0["status"]["conditions"][0]["status"] != "False") {
            return Ok(Some(format!("the rule that taints a device says {}", rule.0["status"])));
        }
        let tainted = rule.map(|rule| rule.0["spec"]["deviceSelector"]["pool"].clone());
        let is_sound = |claim: &Value| {
            let pool = &claim["status"]["allocation"]["devices"]["results"][0]["pool"];
            pool.is_string() && Some(pool) != tainted.as_ref()
        };
        // Hollow pods have no metrics, so the autoscaler does no more than keep its bounds.
        let has_seen = |autoscaler: &Value| autoscaler["status"]["currentReplicas"] == *wanted;
        Ok(user.unless(CLAIMS, is_sound).await?.or(user.unless(AUTOSCALERS, has_seen).await?))
    }
}

/// Each node has one device, and one of them may be tainted.
fn replicas_max(scenario: &Scenario) -> u64 {
    (scenario.workers.len() as u64 - 1).max(1)
}

async fn run(user: Tenant) {
    let (workers, most) = (&user.scenario.workers, replicas_max(&user.scenario));
    let slice = |node: &str| {
        let pool = json!({"name": node, "generation": 1, "resourceSliceCount": 1});
        object(node, json!({"driver": DRIVER, "nodeName": node, "pool": pool, "devices": [{"name": "one"}]}))
    };
    let class = json!({"selectors": [{"cel": {"expression": format!("device.driver == '{DRIVER}'")}}]});
    let template = json!({"spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": NAME}}]}}});
    let mut controller = with_pods(NAME, json!({"replicas": most}));
    controller["selector"] = json!({"app": NAME});
    controller["template"]["spec"]["resourceClaims"] = json!([{"name": "c", "resourceClaimTemplateName": NAME}]);
    let target = json!({"apiVersion": "v1", "kind": "ReplicationController", "name": NAME});
    let mut all: Vec<_> =
        workers.iter().map(|worker| ("resourceslices.resource.k8s.io", slice(&worker.node))).collect();
    all.extend([
        ("deviceclasses.resource.k8s.io", object(NAME, class)),
        ("resourceclaimtemplates.resource.k8s.io", object(NAME, template)),
        (CONTROLLERS, object(NAME, controller)),
        (AUTOSCALERS, object(NAME, json!({"scaleTargetRef": target, "maxReplicas": most}))),
    ]);
    user.move_in(all).await;
    while user.goes_on(THINK_MS_MAX).await {
        match user.random.below(4) {
            0 => user.merge(CONTROLLERS, NAME, json!({"spec": {"replicas": 1 + user.random.below(most + 2)}})).await,
            1 if workers.len() > 1 => {
                let selector = json!({"driver": DRIVER, "pool": workers[user.random.below(2) as usize].node});
                let taint = json!({"key": "example.com/broken", "effect": "NoExecute"});
                user.toggle(RULES, object(NAME, json!({"deviceSelector": selector, "taint": taint}))).await;
            }
            _ => {
                let Some(pod) = user.any("pods").await else { continue };
                user.note("devices_freed", user.api("pods").delete(pod.name(), &DeleteOptions::default()).await);
            }
        }
    }
}
