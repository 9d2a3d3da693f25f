//! A user whose objects are odd in values that the API accepts, or that an older version may have stored. (21) Beside them
//! sound objects are served as if the odd ones were not there.

use std::{collections::BTreeMap, time::Duration};

use keelstone_checkers::{
    Outcome, Violation,
    objects::{Change, ENVELOPE_BYTES},
};
use keelstone_client::{
    Client, ClientError, ClientResult, DeleteOptions, DynamicApi, DynamicObject, ListOptions, Object, Patch,
    PatchOptions,
};
use keelstone_controllers::common::discovery::{self, ServedResource};
use keelstone_env::Random;
use keelstone_etcd_api::pb;
use keelstone_machinery::{
    gvk::{GroupVersionKind, GroupVersionResource},
    testing::{self, Choices},
};
use keelstone_storage::StorageConfig;
use keelstone_store_client::{EtcdKv, GrpcKv, KvError};
use keelstone_world::SeededRandom;
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::Instant};

use super::{Workload, web::count};
use crate::{constants::LIVENESS_TIME_MAX, effort::Effort, simulation::Shared, stack::Scenario};

pub const NAME: &str = "odd";
const INVARIANT: &str = "served beside odd objects (21)";
pub const NAMESPACE: &str = "odd";
/// Every odd object's name begins with this; no other object of the cluster has such a name.
const PREFIX: &str = "odd-";
/// By objects of these it is judged whether all is as it should be, so that one odd one among them harms most: they are
/// picked so many times of 100.
const JUDGED: [&str; 9] = [
    "configmaps",
    "deployments",
    "endpoints",
    "endpointslices",
    "namespaces",
    "nodes",
    "pods",
    "replicasets",
    "services",
];
const JUDGED_PERCENT: u64 = 60;
/// Times of creation that older versions took and the client's types cannot hold. Half of the stored objects get one.
const ODD_CREATIONS: [&str; 3] = ["", "0000-01-01T00:00:00Z", "9999-12-31T23:59:59Z"];
/// Objects of each kind.
const OBJECTS_EACH: u64 = 2;
/// Numbers that decide on one odd object.
const CHOICES: usize = 60;
const THINK_MS_MAX: u64 = 100;
/// Odd values that are put into a stored object at once.
const STORED_ODD_VALUES: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The fields that every version has stored as they should be, or not at all: else the object is no object of the API,
/// nobody can remove it, or a pod is gone there while it still runs somewhere.
const IDENTITY: [&str; 9] = [
    "/apiVersion",
    "/kind",
    "/metadata/name",
    "/metadata/namespace",
    "/metadata/uid",
    "/metadata/finalizers",
    "/metadata/deletionGracePeriodSeconds",
    "/spec/finalizers",
    "/spec/nodeName",
];

pub struct Odd;

impl Workload for Odd {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        let user = User {
            client: scenario.user(1),
            kv: scenario.kv(),
            random: scenario.random(NAME),
            effort: scenario.effort.clone(),
            shared: scenario.shared.clone(),
        };
        vec![tokio::spawn(user.run())]
    }
}

/// True for the change of an object that is odd, or that comes of one.
pub fn is_odd(change: &Change) -> bool {
    change.name.starts_with(PREFIX) || change.name.split_once('/').is_some_and(|(namespace, _)| namespace == NAMESPACE)
}

/// That all did not come to be as it should, while the odd objects were there.
pub fn beside_them(violation: Violation) -> Violation {
    Violation::new(INVARIANT, violation.story)
}

struct User {
    client: Client,
    kv: GrpcKv,
    random: SeededRandom,
    effort: Effort,
    shared: Shared,
}

impl User {
    async fn run(self) {
        let Some(resources) = self.served().await else { return };
        let (judged, others): (Vec<_>, Vec<_>) =
            resources.into_iter().partition(|resource| JUDGED.contains(&resource.gvr.resource.as_str()));
        while self.effort.goes_on() {
            tokio::time::sleep(Duration::from_millis(self.random.below(THINK_MS_MAX))).await;
            let among = if self.random.chance(JUDGED_PERCENT) { &judged } else { &others };
            let resource = &among[self.random.below(among.len() as u64) as usize];
            let name = format!("{PREFIX}{}", self.random.below(OBJECTS_EACH));
            let numbers: Vec<u16> = (0..CHOICES).map(|_| self.random.below(1 << 16) as u16).collect();
            let choices = Choices::new(&numbers);
            match self.random.below(10) {
                0..=2 => self.write(resource, &name, choices).await,
                3..=4 => self.write_status(resource, &name, choices).await,
                _ => self.store(resource, &name, choices).await,
            }
        }
    }

    /// The resources that the API serves, as soon as there is a namespace for their objects, and the masters' own
    /// StorageClass: they make that only in a cluster without any, so an odd one would put it off until the rest.
    async fn served(&self) -> Option<Vec<ServedResource>> {
        while self.effort.goes_on() {
            let created = create_namespace(&self.client).await;
            let classes = self.client.dynamic(&GroupVersionResource::new("storage.k8s.io", "v1", "storageclasses"));
            let there = created.is_ok() && classes.get("local").await.is_ok();
            count(&self.effort, "create odd namespace", created);
            match resources(&self.client).await {
                Ok(resources) if there => return Some(resources),
                _ => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        None
    }

    async fn write(&self, resource: &ServedResource, name: &str, mut choices: Choices<'_>) {
        self.put(resource, DynamicObject(choices.odd_object(&kind(resource), NAMESPACE, name))).await;
    }

    async fn put(&self, resource: &ServedResource, object: DynamicObject) {
        let api = api(&self.client, resource);
        let written = match api.create(&object).await {
            Err(error) if error.is_already_exists() => api.update(&object).await,
            created => created,
        };
        self.accepted(&format!("write odd {object:?}"), written);
    }

    async fn write_status(&self, resource: &ServedResource, name: &str, mut choices: Choices<'_>) {
        let mut object = choices.odd_object(&kind(resource), NAMESPACE, name);
        let patch = Patch::Merge(json!({"status": object["status"].take()}));
        let written = api(&self.client, resource).patch_status(name, &patch, &PatchOptions::default()).await;
        self.accepted(&format!("write odd status {resource:?} {patch:?}"), written);
    }

    fn accepted(&self, what: &str, written: ClientResult<DynamicObject>) {
        if written.is_ok() {
            self.shared.saw("odd_accepted");
        }
        count(&self.effort, what, written.map(drop));
    }

    /// Bends an object past the API, as if an older version had accepted it so; makes a sound one if there is none.
    async fn store(&self, resource: &ServedResource, name: &str, choices: Choices<'_>) {
        let creation = ODD_CREATIONS.get(self.random.below(2 * ODD_CREATIONS.len() as u64) as usize).copied();
        let stored = bend_stored(&self.kv, resource, name, choices, creation).await;
        let outcome = match &stored {
            Ok(true) => {
                self.shared.saw("odd_stored");
                Outcome::Written { revision: 0 }
            }
            Ok(false) => {
                let mut sound = testing::sound(&resource.kind, NAMESPACE);
                sound["apiVersion"] = kind(resource).api_version().into();
                sound["kind"] = resource.kind.clone().into();
                sound["metadata"] = json!({"name": name});
                return self.put(resource, DynamicObject(sound)).await;
            }
            Err(error) if error.outcome_unknown() => Outcome::Unknown { error: error.to_string() },
            Err(error) => Outcome::Failed { error: error.to_string() },
        };
        self.effort.count(&outcome, &format!("store odd {resource:?} {name}: {stored:?}"));
    }
}

fn kind(resource: &ServedResource) -> GroupVersionKind {
    GroupVersionKind::new(&resource.gvr.group, &resource.gvr.version, &resource.kind)
}

fn api(client: &Client, resource: &ServedResource) -> DynamicApi {
    let api = client.dynamic(&resource.gvr);
    if resource.namespaced { api.within(NAMESPACE) } else { api }
}

/// Everything that can be written and found again.
async fn resources(client: &Client) -> ClientResult<Vec<ServedResource>> {
    let served = discovery::served(client).await?;
    if let Some((group, error)) = served.failed.first() {
        return Err(ClientError::Transport(format!("{group}: {error}")));
    }
    Ok(served.resources.into_iter().filter(|resource| resource.allows(&["create", "list", "delete"])).collect())
}

fn namespaces(client: &Client) -> DynamicApi {
    client.dynamic(&GroupVersionResource::new("", "v1", "namespaces"))
}

async fn create_namespace(client: &Client) -> ClientResult<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    match namespaces(client).create(&DynamicObject(namespace)).await {
        Err(error) if error.is_already_exists() => Ok(()),
        created => created.map(drop),
    }
}

/// False if the object is not there, or was changed meanwhile.
async fn bend_stored(
    kv: &GrpcKv,
    resource: &ServedResource,
    name: &str,
    mut choices: Choices<'_>,
    creation: Option<&str>,
) -> Result<bool, KvError> {
    let object_key = if resource.namespaced { format!("{NAMESPACE}/{name}") } else { name.to_owned() };
    let key = format!("{}{object_key}", StorageConfig::new(resource.gvr.group_resource()).root());
    let range = pb::RangeRequest { key: key.clone().into(), ..Default::default() };
    let Some(found) = kv.range(range).await?.kvs.into_iter().next() else { return Ok(false) };
    let (envelope, json) = found.value.split_at(ENVELOPE_BYTES);
    let Ok(sound) = serde_json::from_slice::<Value>(json) else { return Ok(false) };
    let mut object = sound.clone();
    for _ in 0..STORED_ODD_VALUES {
        choices.bend(&kind(resource), &mut object);
    }
    put_identity_back(&sound, &mut object);
    if let Some(time) = creation {
        object["metadata"]["creationTimestamp"] = time.into();
    }
    let value = [envelope, object.to_string().as_bytes()].concat();
    let unchanged = pb::Compare {
        result: pb::compare::CompareResult::Equal.into(),
        target: pb::compare::CompareTarget::Mod.into(),
        key: key.clone().into(),
        target_union: Some(pb::compare::TargetUnion::ModRevision(found.mod_revision)),
        ..Default::default()
    };
    let put = pb::PutRequest { key: key.into(), value: value.into(), ignore_lease: true, ..Default::default() };
    let put = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
    let request = pb::TxnRequest { compare: vec![unchanged], success: vec![put], failure: Vec::new() };
    Ok(kv.txn(request).await?.succeeded)
}

fn put_identity_back(sound: &Value, object: &mut Value) {
    for path in IDENTITY {
        let Some((parent, field)) = path.rsplit_once('/') else { continue };
        let value = sound.pointer(path).cloned();
        if value.is_some() && !object.pointer(parent).is_some_and(Value::is_object) {
            object[parent.trim_start_matches('/')] = json!({});
        }
        let Some(parent) = object.pointer_mut(parent).and_then(Value::as_object_mut) else { continue };
        match value {
            Some(value) => drop(parent.insert(field.to_owned(), value)),
            None => drop(parent.remove(field)),
        }
    }
}

/// Removes every odd object, as an administrator would.
///
/// # Errors
/// The objects that cannot be removed.
pub async fn remove(scenario: &Scenario) -> Result<(), Violation> {
    let client = scenario.user(0);
    let end = Instant::now() + LIVENESS_TIME_MAX;
    loop {
        let left = match remove_once(&client).await {
            Ok(left) if left.is_empty() => return Ok(()),
            Ok(left) => format!("{left:?}"),
            Err(error) => error.to_string(),
        };
        if Instant::now() > end {
            return Err(Violation::new(INVARIANT, format!("odd objects cannot be removed: {left}")));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns what was still there, and why if the API says so.
async fn remove_once(client: &Client) -> ClientResult<BTreeMap<String, String>> {
    // First of all: then nobody makes a pod anew whose process is still being stopped.
    delete(&namespaces(client), NAMESPACE).await?;
    let mut left = BTreeMap::new();
    for resource in resources(client).await? {
        let api = api(client, &resource);
        for object in api.list_all(&ListOptions::default()).await?.items {
            let (name, plural) = (object.name(), &resource.gvr.resource);
            if !resource.namespaced && !name.starts_with(PREFIX) && (plural != "namespaces" || name != NAMESPACE) {
                continue;
            }
            let answer = remove_object(&api, &object).await;
            left.insert(format!("{plural} {name}"), answer.err().map_or_else(String::new, |error| error.to_string()));
        }
    }
    Ok(left)
}

async fn remove_object(api: &DynamicApi, object: &DynamicObject) -> ClientResult<()> {
    if ["metadata", "spec"].iter().any(|part| object.0[part]["finalizers"].is_array()) {
        // As in Kubernetes, nothing is changed while any of these is wrong.
        let mended = json!({"finalizers": null, "ownerReferences": null, "labels": null, "annotations": null});
        let patch = Patch::Merge(json!({"metadata": mended}));
        api.patch(object.name(), &patch, &PatchOptions::default()).await?;
    }
    delete(api, object.name()).await
}

async fn delete(api: &DynamicApi, name: &str) -> ClientResult<()> {
    match api.delete(name, &DeleteOptions::default().grace_period_s(0)).await {
        Err(error) if error.is_not_found() => Ok(()),
        deleted => deleted.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bent_object_keeps_what_it_is_known_by() {
        let sound =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "odd-1", "uid": "u"}, "spec": {"a": 1}});
        let mut bent = json!({"apiVersion": "", "metadata": null, "spec": {"a": -1, "finalizers": ["x"]}});
        put_identity_back(&sound, &mut bent);
        assert_eq!(
            bent,
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "odd-1", "uid": "u"}, "spec": {"a": -1}})
        );
    }

    #[test]
    fn only_odd_objects_and_what_is_in_their_namespace_are_odd() {
        let odd =
            |name: &str| is_odd(&Change { revision: 1, resource: "pods".into(), name: name.into(), object: None });
        assert!(odd("odd-1") && odd("odd/web-1") && odd("odd-1/default"));
        assert!(!odd("default/odd-1") && !odd("odder/a") && !odd("node-1"));
    }
}
