//! Decisions of Kubernetes' own scheduler on generated clusters (`tests/upstream`), and ours on the same.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::{
    apps::v1::{ReplicaSet, StatefulSet},
    core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, ReplicationController, Service},
    policy::v1::PodDisruptionBudget,
    storage::v1::{CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment},
};
use keelstone_client::Object;
use keelstone_scheduler::{Decision, Objects, PodInfo, Preemption, Profile, Snapshot, examine, schedule};
use serde::Deserialize;

#[derive(Deserialize)]
struct Case {
    seed: u64,
    cluster: Cluster,
    asked: Vec<Answer>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Cluster {
    nodes: Vec<Arc<Node>>,
    pods: Vec<Arc<Pod>>,
    namespaces: Vec<Namespace>,
    services: Vec<Arc<Service>>,
    replica_sets: Vec<Arc<ReplicaSet>>,
    stateful_sets: Vec<Arc<StatefulSet>>,
    replication_controllers: Vec<Arc<ReplicationController>>,
    claims: Vec<Arc<PersistentVolumeClaim>>,
    volumes: Vec<Arc<PersistentVolume>>,
    classes: Vec<Arc<StorageClass>>,
    budgets: Vec<Arc<PodDisruptionBudget>>,
    drivers: Vec<Arc<CSIDriver>>,
    csi_nodes: Vec<Arc<CSINode>>,
    capacities: Vec<Arc<CSIStorageCapacity>>,
    attachments: Vec<Arc<VolumeAttachment>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    pod: Arc<Pod>,
    #[serde(default)]
    nowhere: String,
    #[serde(default)]
    refused: BTreeMap<String, Refused>,
    #[serde(default)]
    scores: BTreeMap<String, BTreeMap<String, i64>>,
    #[serde(default)]
    victims: BTreeMap<String, BTreeSet<String>>,
    #[serde(default)]
    chosen: BTreeSet<String>,
}

#[derive(Debug, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Refused {
    reasons: BTreeSet<String>,
    #[serde(default)]
    by_pods: bool,
}

fn set<T: Object>(objects: &mut Objects<T>, all: &[Arc<T>]) {
    all.iter().for_each(|object| objects.set(object.clone()));
}

impl Cluster {
    fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for namespace in &self.namespaces {
            snapshot.set_namespace(namespace.name(), namespace.metadata.labels.clone().unwrap_or_default());
        }
        self.nodes.iter().for_each(|node| snapshot.set_node(node.clone()));
        self.pods.iter().for_each(|pod| snapshot.set_pod(pod.clone()));
        set(&mut snapshot.owners.services, &self.services);
        set(&mut snapshot.owners.replica_sets, &self.replica_sets);
        set(&mut snapshot.owners.stateful_sets, &self.stateful_sets);
        set(&mut snapshot.owners.controllers, &self.replication_controllers);
        set(&mut snapshot.storage.claims, &self.claims);
        set(&mut snapshot.storage.volumes, &self.volumes);
        set(&mut snapshot.storage.classes, &self.classes);
        set(&mut snapshot.budgets, &self.budgets);
        set(&mut snapshot.drivers.about, &self.drivers);
        set(&mut snapshot.drivers.nodes, &self.csi_nodes);
        set(&mut snapshot.drivers.rooms, &self.capacities);
        set(&mut snapshot.drivers.attachments, &self.attachments);
        snapshot
    }
}

/// All ways in which our answer is another one.
fn differences(profile: &Profile, snapshot: &Snapshot, theirs: &Answer) -> Vec<String> {
    let ours = match examine(&profile.plugins(), snapshot, &PodInfo::new(theirs.pod.clone())) {
        Ok(ours) => ours,
        Err(reason) if reason == theirs.nowhere => return Vec::new(),
        Err(reason) => return vec![format!("nowhere: {:?}, ours: {reason:?}", theirs.nowhere)],
    };
    if !theirs.nowhere.is_empty() {
        return vec![format!("nowhere: {:?}, ours goes on", theirs.nowhere)];
    }
    let mut differences = Vec::new();
    for (name, verdict) in &ours.nodes {
        let refused = verdict.as_ref().err().map(|refusal| Refused {
            reasons: refusal.reasons.iter().map(ToString::to_string).collect(),
            by_pods: refusal.by_pods,
        });
        if refused.as_ref() != theirs.refused.get(name) {
            differences.push(format!("{name}: {:?}, ours: {refused:?}", theirs.refused.get(name)));
        }
    }
    if !differences.is_empty() {
        return differences;
    }
    for (name, verdict) in ours.nodes.iter().filter(|_| theirs.scores.len() > 1) {
        let Ok(scores) = verdict else { continue };
        let scores: BTreeMap<String, i64> =
            scores.iter().filter(|(_, score)| **score != 0).map(|(name, score)| ((*name).to_owned(), *score)).collect();
        let of_node = &theirs.scores[name];
        for plugin in scores.keys().chain(of_node.keys()).collect::<BTreeSet<_>>() {
            if scores.get(plugin) != of_node.get(plugin) {
                differences.push(format!("{name} {plugin}: {:?}, ours: {:?}", of_node.get(plugin), scores.get(plugin)));
            }
        }
    }
    // For Kubernetes a pod that is ending already leaves its domain once more when it is evicted.
    let is_ending = |key: &String| snapshot.pod(key).is_some_and(|pod| pod.pod.is_terminating());
    if theirs.victims.values().flatten().any(is_ending) {
        return differences;
    }
    if ours.victims != theirs.victims {
        differences.push(format!("victims: {:?}, ours: {:?}", theirs.victims, ours.victims));
    }
    let total = |node: &String| theirs.scores.get(node).map(|scores| scores.values().sum::<i64>());
    match schedule(&profile.plugins(), snapshot, &PodInfo::new(theirs.pod.clone())) {
        Decision::Node(node) if total(&node) == theirs.scores.keys().filter_map(total).max() => {}
        Decision::Nowhere(_, Preemption::Evict { node, .. }) if theirs.chosen.contains(&node) => {}
        Decision::Nowhere(..) if theirs.scores.is_empty() && theirs.chosen.is_empty() => {}
        other => differences
            .push(format!("the best by their scores is another, evictions {:?}, ours: {other:?}", theirs.chosen)),
    }
    differences
}

#[test]
fn decisions_are_those_of_kubernetes() {
    let path = std::env::var("SCHEDULER_CASES").unwrap_or_else(|_| "tests/upstream/cases.jsonl".into());
    compare(&path, &[Profile::named("default-scheduler")]);
}

#[test]
fn decisions_on_the_volumes_of_drivers_are_those_of_kubernetes() {
    compare("tests/upstream/volumes.jsonl", &[Profile::named("default-scheduler")]);
}

#[test]
fn decisions_of_other_profiles_are_those_of_kubernetes() {
    compare("tests/upstream/profiles.jsonl", &Profile::read(include_bytes!("../upstream/profiles.yaml")).unwrap());
}

#[allow(clippy::disallowed_methods, reason = "the cases are a file, and another one may be named")]
fn compare(path: &str, profiles: &[Profile]) {
    let text = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let (mut differing, mut asked) = (Vec::new(), 0);
    for line in text.lines() {
        let case: Case = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        let snapshot = case.cluster.snapshot();
        for answer in &case.asked {
            asked += 1;
            for difference in differences(&profiles[case.seed as usize % profiles.len()], &snapshot, answer) {
                differing.push(format!("seed {}, pod {}: {difference}", case.seed, answer.pod.name()));
            }
        }
    }
    assert!(asked > 0, "{path} has no cases");
    assert!(differing.is_empty(), "{} differences for {asked} pods:\n{}", differing.len(), differing.join("\n"));
}
