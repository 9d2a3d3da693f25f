//! The parts that the users of a workload with a namespace of its own have in common.

use std::{fmt::Debug, time::Duration};

use keelstone_checkers::objects::Change;
use keelstone_client::{
    Client, ClientResult, DeleteOptions, DynamicApi, DynamicObject, ListOptions, Object, Patch, PatchOptions,
};
use keelstone_env::Random;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_world::SeededRandom;
use serde_json::{Value, json};

use crate::stack::Scenario;

const RETRY_MS_MAX: u64 = 400;
/// The resources without a namespace that tenants use.
const OF_THE_CLUSTER: [&str; 12] = [
    "certificatesigningrequests",
    "clusterroles",
    "deviceclasses",
    "devicetaintrules",
    "namespaces",
    "nodes",
    "persistentvolumes",
    "resourceslices",
    "servicecidrs",
    "storageversionmigrations",
    "validatingadmissionpolicies",
    "volumeattachments",
];

pub struct Tenant {
    pub scenario: Scenario,
    pub random: SeededRandom,
    client: Client,
    namespace: &'static str,
}

impl Tenant {
    /// The user with this number, who asks the master with this number first.
    pub fn new(scenario: &Scenario, namespace: &'static str, number: usize) -> Self {
        let random = scenario.random(&format!("{namespace}-{number}"));
        Self { scenario: scenario.clone(), random, client: scenario.user(number), namespace }
    }

    /// `resource` is `pods` or `jobs.batch`.
    pub fn api(&self, resource: &str) -> DynamicApi {
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        let namespace = if OF_THE_CLUSTER.contains(&plural) { "" } else { self.namespace };
        self.client.dynamic(&GroupVersionResource::new(group, "v1", plural)).within(namespace)
    }

    /// Thinks for a while; false once the load has ended.
    pub async fn goes_on(&self, think_ms_max: u64) -> bool {
        tokio::time::sleep(Duration::from_millis(self.random.below(think_ms_max))).await;
        self.scenario.effort.goes_on()
    }

    /// Makes the namespace and these objects, each in as many tries as it takes: the end of a run is judged by them.
    pub async fn move_in(&self, objects: Vec<(&str, DynamicObject)>) {
        for (resource, object) in [("namespaces", object(self.namespace, json!({})))].into_iter().chain(objects) {
            while let Err(error) = self.api(resource).create(&object).await {
                assert!(!error.is_invalid(), "{error}");
                if error.is_already_exists() {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(self.random.below(RETRY_MS_MAX))).await;
            }
        }
    }

    /// Creates the object, or deletes it if it is there.
    pub async fn toggle(&self, resource: &str, object: DynamicObject) {
        let api = self.api(resource);
        match api.create(&object).await {
            Err(error) if error.is_already_exists() => {
                self.note("objects_deleted", api.delete(object.name(), &DeleteOptions::default()).await);
            }
            Err(error) if error.is_invalid() => panic!("{error}"),
            created => drop(self.note("objects_created", created)),
        }
    }

    pub async fn merge(&self, resource: &str, name: &str, patch: Value) {
        self.note(
            "objects_patched",
            self.api(resource).patch(name, &Patch::Merge(patch), &PatchOptions::default()).await,
        );
    }

    pub async fn list(&self, resource: &str) -> ClientResult<Vec<DynamicObject>> {
        Ok(self.api(resource).list_all(&ListOptions::default()).await?.items)
    }

    pub async fn any(&self, resource: &str) -> Option<DynamicObject> {
        let all = self.api(resource).list(&ListOptions::cached()).await.ok()?.items;
        all.get(self.random.below(all.len() as u64) as usize).cloned()
    }

    /// The first object that is not as it should be in the end, for people.
    pub async fn unless(&self, resource: &str, is_settled: impl Fn(&Value) -> bool) -> ClientResult<Option<String>> {
        let wrong = self.list(resource).await?.into_iter().find(|object| !is_settled(&object.0));
        Ok(wrong.map(|DynamicObject(wrong)| {
            format!("{resource} {} in {}: {}", wrong["metadata"]["name"], self.namespace, wrong["status"])
        }))
    }

    /// Notes how a call ended. `what` counts among the sights of the run if it succeeded.
    pub fn note<T>(&self, what: &'static str, answer: Result<T, impl Debug>) -> Option<T> {
        self.scenario.shared.hash(&format!("{what}: {:?}", answer.as_ref().err()));
        answer.ok().inspect(|_| self.scenario.shared.saw(what))
    }
}

/// The server takes kind and namespace from the path.
pub fn object(name: &str, spec: Value) -> DynamicObject {
    DynamicObject(json!({"metadata": {"name": name}, "spec": spec}))
}

/// `spec` with a selector and a template of pods that have the label `app`.
pub fn with_pods(app: &str, mut spec: Value) -> Value {
    spec["selector"] = json!({"matchLabels": {"app": app}});
    let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [{"name": app, "image": "app:1"}]});
    spec["template"] = json!({"metadata": {"labels": {"app": app}}, "spec": pod});
    spec
}

/// The changes in a namespace, without its events.
pub fn within<'a>(namespace: &str, changes: &'a [Change]) -> Vec<&'a Change> {
    let is_own = |change: &&Change| change.name.split_once('/').is_some_and(|(of, _)| of == namespace);
    changes.iter().filter(is_own).filter(|change| change.resource != "events").collect()
}
