//! The user who creates, changes and deletes objects all the time, and the ledger of these writes.

use std::{cell::RefCell, rc::Rc, time::Duration};

use keelstone_checkers::{
    Outcome,
    epochs::Acknowledged,
    restored::{State, Write},
};
use keelstone_client::{Client, ClientResult, DeleteOptions, DynamicApi, ListOptions, Object, Patch, PatchOptions};
use keelstone_env::Random;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_world::SeededRandom;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{now, operator::Fleet};
use crate::stack::judge;

/// The name of the Deployment, and of the Service and the NetworkPolicy that select its pods.
pub const WEB: &str = "web";
/// Services and policies have this port plus the number of their write.
pub const PORTS_FROM: u16 = 20_000;
/// The label with the number of an object's last write.
const WRITE: &str = "write";
const THINK_MS_MAX: u64 = 800;
const DELETE_PERCENT: u64 = 20;

pub struct Resource {
    group: &'static str,
    plural: &'static str,
    kind: &'static str,
    names: &'static [&'static str],
    /// The field that has the content, and the content for a write's number.
    content: fn(u64) -> (&'static str, Value),
}

pub const SECRETS: Resource = Resource {
    group: "",
    plural: "secrets",
    kind: "Secret",
    names: &["a", "b", "c", "d"],
    content: |write| ("data", json!({"value": format!("{write:08}")})),
};
pub const CONFIG_MAPS: Resource = Resource { plural: "configmaps", kind: "ConfigMap", names: &["a", "b"], ..SECRETS };
pub const SERVICES: Resource = Resource {
    group: "",
    plural: "services",
    kind: "Service",
    names: &[WEB],
    content: |write| ("spec", json!({"selector": {"app": WEB}, "ports": [{"port": 80, "targetPort": port(write)}]})),
};
pub const POLICIES: Resource = Resource {
    group: "networking.k8s.io",
    plural: "networkpolicies",
    kind: "NetworkPolicy",
    names: &[WEB],
    content: |write| {
        ("spec", json!({"podSelector": {"matchLabels": {"app": WEB}}, "ingress": [{"ports": [{"port": port(write)}]}]}))
    },
};
pub const DEPLOYMENTS: Resource = Resource {
    group: "apps",
    plural: "deployments",
    kind: "Deployment",
    names: &[WEB],
    content: |write| {
        let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [{"name": WEB, "image": WEB}]});
        let template = json!({"metadata": {"labels": {"app": WEB}}, "spec": pod});
        ("spec", json!({"replicas": 1 + write % 3, "selector": {"matchLabels": {"app": WEB}}, "template": template}))
    },
};
const ALL: [Resource; 5] = [SECRETS, CONFIG_MAPS, SERVICES, POLICIES, DEPLOYMENTS];

fn port(write: u64) -> u64 {
    u64::from(PORTS_FROM) + write
}

impl Resource {
    pub fn api(&self, client: &Client) -> DynamicApi {
        client.dynamic(&GroupVersionResource::new(self.group, "v1", self.plural)).within("default")
    }

    /// Creates or changes an object. Returns its revision.
    pub async fn apply(&self, client: &Client, name: &str, labels: Value, write: u64) -> ClientResult<i64> {
        let (version, (field, content)) = (format!("{}/v1", self.group), (self.content)(write));
        let object = json!({
            "apiVersion": version.trim_start_matches('/'), "kind": self.kind,
            "metadata": {"name": name, "namespace": "default", "labels": labels},
            field: content,
        });
        let options = PatchOptions { field_manager: Some("user".to_owned()), force: true };
        let written = self.api(client).patch(name, &Patch::Apply(object), &options).await?;
        Ok(written.resource_version().parse().unwrap_or_default())
    }
}

/// The user's objects as the API has them.
pub async fn read(client: &Client) -> ClientResult<State> {
    let mut state = State::new();
    for resource in &ALL {
        for object in resource.api(client).list(&ListOptions::default().labels(WRITE)).await?.items {
            let write = object.label(WRITE).and_then(|write| write.parse().ok()).unwrap_or_default();
            state.insert(format!("{}/{}", resource.plural, object.name()), write);
        }
    }
    Ok(state)
}

/// The life of one cluster, from its founding, restore or roll-back until the next.
#[derive(Default)]
pub struct Era {
    pub base: State,
    pub writes: Vec<Write>,
}

#[derive(Default)]
pub struct Ledger {
    pub eras: Vec<Era>,
    pub acknowledged: Vec<Acknowledged>,
    pub samples: Vec<super::history::Sample>,
    /// Writes that were acknowledged, that failed, and whose outcome is unknown.
    pub counts: [usize; 3],
    pub is_resting: bool,
    pub is_writing: bool,
}

impl Ledger {
    pub fn era(&self) -> usize {
        self.eras.len().saturating_sub(1)
    }
}

/// Writes for ever, unless the ledger says to rest. After a failure the user copies a master's kubeconfig again.
pub async fn write(fleet: Fleet, ledger: Rc<RefCell<Ledger>>) {
    let random = SeededRandom::derive(fleet.site.plan.seed, "user");
    let objects: Vec<_> = ALL.iter().flat_map(|kind| kind.names.iter().map(move |name| (kind, *name))).collect();
    let mut kept = None;
    for number in 1.. {
        sleep(Duration::from_millis(random.below(THINK_MS_MAX))).await;
        if ledger.borrow().is_resting {
            kept = None;
            continue;
        }
        let Some(client) = kept.take().or_else(|| fleet.client().ok()) else { continue };
        let (resource, name) = objects[random.below(objects.len() as u64) as usize];
        let (value, sent) = ((!random.chance(DELETE_PERCENT)).then_some(number), now());
        ledger.borrow_mut().is_writing = true;
        let answer = match value {
            Some(write) => resource.apply(&client, name, json!({WRITE: write.to_string()}), write).await.map(Some),
            None => resource.api(&client).delete(name, &DeleteOptions::default()).await.map(|_| None),
        };
        let key = format!("{}/{name}", resource.plural);
        tracing::info!(key, value, ?answer, "the user writes");
        let ledger = &mut *ledger.borrow_mut();
        let (epoch, is_known) = (ledger.era(), answer.is_ok());
        ledger.is_writing = false;
        kept = answer.as_ref().err().is_none_or(|error| error.is_not_found()).then_some(client);
        match answer {
            Ok(revision) => {
                ledger.acknowledged.extend(revision.map(|revision| Acknowledged { at: now(), revision, epoch }))
            }
            Err(error) if matches!(judge(&error), Outcome::Failed { .. }) => {
                ledger.counts[1] += 1;
                continue;
            }
            Err(_) => {}
        }
        ledger.counts[if is_known { 0 } else { 2 }] += 1;
        ledger.eras[epoch].writes.push(Write { key, value, sent, acknowledged: is_known.then(now) });
    }
}
