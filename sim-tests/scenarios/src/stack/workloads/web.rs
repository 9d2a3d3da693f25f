//! The user of a Deployment and its Service: creates both, scales, updates, deletes and evicts pods.

use std::time::Duration;

use keelstone_checkers::Outcome;
use keelstone_client::{
    Client, ClientError, DeleteOptions, DynamicApi, DynamicObject, ListOptions, Object, Patch, PatchOptions,
};
use keelstone_env::Random;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_world::SeededRandom;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{Workload, configs::judge};
use crate::{effort::Effort, plan::Knobs, stack::Scenario};

pub const NAME: &str = "web";
pub const SELECTOR: &str = "app=web";
/// No other pod has this port, so it tells the endpoints of this Service from the endpoints of other Services, odd ones
/// too.
pub const PORT: u16 = 8481;
pub const SURGE: i64 = 1;
/// At most so many; with the surge they fit on the three nodes.
pub const REPLICAS_MAX: u64 = 5;
const THINK_MS_MIN: u64 = 100;
const THINK_MS_MAX: u64 = 900;

pub struct Web;

impl Workload for Web {
    fn name(&self) -> &'static str {
        super::ALWAYS
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        let (random, knobs) = (scenario.random("web"), scenario.plan.knobs.clone());
        vec![tokio::spawn(run(scenario.user(1), random, knobs, scenario.effort.clone()))]
    }
}

pub fn api(client: &Client, group: &str, resource: &str) -> DynamicApi {
    client.dynamic(&GroupVersionResource::new(group, "v1", resource)).within("default")
}

fn deployment(knobs: &Knobs) -> DynamicObject {
    let requests =
        json!({"cpu": format!("{}m", knobs.pod_cpu_millis), "memory": format!("{}Mi", knobs.pod_memory_mib)});
    DynamicObject(json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": NAME, "namespace": "default"},
        "spec": {
            "replicas": 3,
            "selector": {"matchLabels": {"app": "web"}},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": SURGE, "maxUnavailable": 1}},
            "template": {
                "metadata": {"labels": {"app": "web"}},
                "spec": {
                    "terminationGracePeriodSeconds": 1,
                    "containers": [{
                        "name": "web", "image": "web:1",
                        "ports": [{"containerPort": PORT}],
                        "resources": {"requests": requests},
                    }],
                },
            },
        },
    }))
}

fn service() -> DynamicObject {
    DynamicObject(json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"name": NAME, "namespace": "default"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": PORT}]},
    }))
}

/// Creates both, then changes them until the run has enough.
async fn run(client: Client, random: SeededRandom, knobs: Knobs, effort: Effort) {
    create(&api(&client, "apps", "deployments"), &deployment(&knobs), &effort).await;
    create(&api(&client, "", "services"), &service(), &effort).await;
    let mut step = 0;
    while effort.goes_on() {
        tokio::time::sleep(Duration::from_millis(THINK_MS_MIN + random.below(THINK_MS_MAX))).await;
        if knobs.web_steady > 1 {
            continue;
        }
        step += 1;
        let (what, answer) = match random.below(10) {
            0..=5 if knobs.web_steady > 0 => ("delete pod", delete_a_pod(&client, &random).await),
            0..=2 => ("scale", scale(&client, 1 + random.below(REPLICAS_MAX)).await),
            3 => ("update", update(&client, step).await),
            4..=6 => ("delete pod", delete_a_pod(&client, &random).await),
            _ => ("get", get(&client).await),
        };
        count(&effort, what, answer);
    }
}

pub fn count(effort: &Effort, what: &str, answer: Result<(), ClientError>) {
    let outcome = match &answer {
        Ok(()) => Outcome::Written { revision: 0 },
        Err(error) => judge(error),
    };
    effort.count(&outcome, &format!("{what}: {answer:?}"));
}

/// Tries until the object is there, also when the other users have had enough: the end of a run is judged by it.
async fn create(api: &DynamicApi, object: &DynamicObject, effort: &Effort) {
    loop {
        let answer = api.create(object).await;
        let there = answer.as_ref().err().is_none_or(ClientError::is_already_exists);
        count(effort, "create", answer.map(drop));
        if there {
            return;
        }
        tokio::time::sleep(Duration::from_millis(THINK_MS_MIN)).await;
    }
}

pub async fn scale(client: &Client, replicas: u64) -> Result<(), ClientError> {
    let patch = Patch::Merge(json!({"spec": {"replicas": replicas}}));
    let api = api(client, "apps", "deployments");
    api.patch_subresource::<Value>(NAME, "scale", &patch, &PatchOptions::default()).await.map(drop)
}

async fn update(client: &Client, step: u32) -> Result<(), ClientError> {
    let containers = json!([{"name": "web", "image": format!("web:{step}")}]);
    let patch = Patch::Strategic(json!({"spec": {"template": {"spec": {"containers": containers}}}}));
    api(client, "apps", "deployments").patch(NAME, &patch, &PatchOptions::default()).await.map(drop)
}

/// By a deletion, or by an eviction.
async fn delete_a_pod(client: &Client, random: &SeededRandom) -> Result<(), ClientError> {
    let pods = api(client, "", "pods");
    let list = pods.list(&ListOptions::cached().labels(SELECTOR)).await?;
    let living: Vec<&DynamicObject> = list.items.iter().filter(|pod| !pod.is_terminating()).collect();
    let Some(pod) = living.get(random.below(living.len() as u64) as usize) else { return Ok(()) };
    let this_one = DeleteOptions::uid(pod.uid());
    let gone = if random.chance(30) {
        pods.evict(pod.name(), &this_one).await
    } else {
        pods.delete(pod.name(), &this_one).await.map(drop)
    };
    match gone {
        Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
        other => other,
    }
}

async fn get(client: &Client) -> Result<(), ClientError> {
    api(client, "apps", "deployments").get(NAME).await.map(drop)
}
