//! What is compared: a program's objects and events, without what is random or depends on timing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use keelstone_machinery::{meta, names::GENERATED_PREFIX_CHARS_MAX};
use regex::{Captures, Regex};
use serde_json::{Map, Value, json};

use super::{cluster::Cached, endpoints};
use crate::{
    events::at_limit,
    plain::{items, pattern_of},
};

/// The length of the random part of a generated name.
const SUFFIX_BYTES: usize = 5;
/// Which of these a rollout shows at rest depends on the order of the controller's last passes.
const UNDER_WAY: [&str; 3] = ["NewReplicaSetCreated", "FoundNewReplicaSet", "ReplicaSetUpdated"];
/// Other controllers write events about these kinds, at their own pace.
const WITHOUT_EVENTS: [&str; 2] = ["PersistentVolumeClaim", "Pod"];
/// Kubernetes reports these if a controller's cache lags, on a busy machine in every run.
const THEIR_RACES: [&str; 3] = [
    "CronJob Normal MissingJob",
    "PodDisruptionBudget Warning CalculateExpectedPodCountFailed",
    "StatefulSet Warning FailedUpdate",
];
/// Either side can report this before a deleted pod has been replaced, and we also for a relabeled one.
const NO_PODS: &str = "PodDisruptionBudget Normal NoPods";

/// Programs set only times in the first hour of a year.
static TIME: LazyLock<Regex> = LazyLock::new(|| pattern_of(r"\d{4}-(?:01-01T00:(\d\d:\d\d)|[\d-]+T[\d:]+)Z"));

/// The names that differ between clusters or runs, and what stands for each.
pub(super) struct Names {
    namespace: String,
    /// Also those of objects that are gone, which messages may still name.
    generated: BTreeMap<String, String>,
    /// In the order in which they were first seen.
    hashes: Vec<String>,
}

impl Names {
    pub fn new(namespace: &str) -> Self {
        Self { namespace: namespace.into(), generated: BTreeMap::new(), hashes: Vec::new() }
    }

    fn learn(&mut self, kind: &str, object: &Value) {
        // A StatefulSet that is being deleted names a revision that may not exist.
        let revision = object["status"]["updateRevision"].as_str();
        let (name, prefix) = (revision.unwrap_or(meta::name(object)), meta::generate_name(object));
        let (start, end) = name.rsplit_once('-').unwrap_or((name, ""));
        let has_hash =
            revision.is_some() || kind == "ControllerRevision" || meta::label(object, "pod-template-hash") == Some(end);
        if has_hash && !self.hashes.iter().any(|hash| hash == end) {
            self.hashes.push(end.into());
        } else if !prefix.is_empty() && name.len() == prefix.len().min(GENERATED_PREFIX_CHARS_MAX) + SUFFIX_BYTES {
            self.generated.insert(name.into(), format!("{prefix}*"));
        } else if let (Ok(minutes), "Job") = (end.parse::<u64>(), kind) {
            self.generated.insert(name.into(), format!("{start}-minute{}", minutes % 60));
        }
    }

    fn mask(&self, value: &Value) -> String {
        // In reverse, a pod's name comes before that of its Job, with which it begins.
        let mut text =
            self.generated.iter().rev().fold(value.to_string(), |text, (name, mask)| text.replace(name, mask));
        for (index, hash) in self.hashes.iter().enumerate() {
            text = text.replace(hash, &format!("hash{}", index + 1));
        }
        let time = |found: &Captures<'_>| found.get(1).map_or("time", |minutes| minutes.as_str()).to_owned();
        TIME.replace_all(&text.replace(&self.namespace, "ns"), time).into_owned()
    }
}

pub(super) struct State {
    /// Ordered by kind and by what is shown. Objects that look the same are interchangeable.
    objects: Vec<(Cached, Value)>,
    /// Each has the kind of its object, its type and its reason.
    pub events: BTreeSet<String>,
    /// The kinds and types of events of which an object has so many that a recorder drops further ones.
    limited: BTreeSet<String>,
    refusal: Option<u16>,
}

impl State {
    pub fn new(names: &mut Names, all: Vec<Cached>, refusal: Option<u16>) -> Self {
        let (events, mut objects): (Vec<_>, Vec<_>) = all.into_iter().partition(|(kind, _)| *kind == "Event");
        if objects.iter().any(|(kind, set)| *kind == "StatefulSet" && meta::deletion_timestamp(&set.0).is_some()) {
            objects.retain(|(kind, _)| *kind != "ControllerRevision");
        }
        objects.iter().for_each(|(kind, object)| names.learn(kind, &object.0));
        let mut texts: Vec<String> = objects.iter().map(|(kind, object)| names.mask(&shown(kind, &object.0))).collect();
        let nodes = objects.iter().filter(|(kind, _)| *kind == "Node");
        rank_nodes(nodes.map(|(_, node)| meta::name(&node.0).replace(&names.namespace, "ns")).collect(), &mut texts);
        let mut objects: Vec<_> = objects.into_iter().zip(texts).collect();
        objects.sort_by(|((a, _), a_text), ((b, _), b_text)| (a, a_text).cmp(&(b, b_text)));
        let read = |(object, text): (Cached, String)| (object, serde_json::from_str(&text).unwrap_or_default());
        let event = |(_, event): &Cached| {
            let words = [&event.0["involvedObject"]["kind"], &event.0["type"], &event.0["reason"]];
            let words = words.map(|word| word.as_str().unwrap_or_default());
            (!WITHOUT_EVENTS.contains(&words[0])).then(|| words.join(" "))
        };
        Self {
            objects: objects.into_iter().map(read).collect(),
            events: events.iter().filter_map(event).collect(),
            limited: at_limit(events.iter().map(|(_, event)| &event.0))
                .map(|(kind, of)| format!("{kind} {of} "))
                .collect(),
            refusal,
        }
    }

    /// Gives each state the events that only a race has given the other, and Kubernetes' those that it may have dropped.
    pub fn share_races(&mut self, theirs: &mut Self) {
        let is_limited = |event: &&String| theirs.limited.iter().any(|start| event.starts_with(start));
        theirs.events.extend(self.events.iter().filter(is_limited).cloned());
        self.events.extend(THEIR_RACES.iter().filter_map(|event| theirs.events.get(*event).cloned()));
        theirs.events.extend(self.events.get(NO_PODS).cloned());
        // While no pod has the label that budgets select, we must report it too.
        let has_pods = theirs.objects("Pod").any(|pod| meta::label(pod, "app") == Some("w"));
        self.events.extend(theirs.events.get(NO_PODS).filter(|_| has_pods).cloned());
    }

    /// The real objects of a kind.
    pub fn objects<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.objects.iter().filter(move |((of, _), _)| *of == kind).map(|((_, object), _)| &object.0)
    }

    /// The objects by kind and name, the events, and the status code if the last step was refused.
    pub fn to_value(&self) -> Value {
        let mut alike: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for ((kind, _), shown) in &self.objects {
            let mut shown = shown.clone();
            let name = shown["metadata"].as_object_mut().and_then(|metadata| metadata.remove("name"));
            alike
                .entry(format!("{kind} {}", name.unwrap_or_default().as_str().unwrap_or_default()))
                .or_default()
                .push(shown);
        }
        let mut state = json!(alike);
        state["events"] = self.events.iter().map(|event| (event.as_str(), true)).collect();
        if let Some(code) = self.refusal {
            state["refusal"] = code.into();
        }
        state
    }
}

/// The node that a DaemonSet has made this pod for.
pub(super) fn node_of(pod: &Value) -> Option<&str> {
    let required = &pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0].as_str()
}

/// Renames the nodes after what is on them, because Kubernetes updates a DaemonSet's nodes in random order.
fn rank_nodes(mut nodes: Vec<String>, texts: &mut [String]) {
    nodes.sort_by_cached_key(|node| {
        let on_node = texts.iter().filter(|text| text.contains(node));
        let mut on_node: Vec<_> = on_node.map(|text| text.replace(node, "")).collect();
        on_node.sort();
        on_node
    });
    for (rank, node) in nodes.iter().enumerate() {
        texts.iter_mut().for_each(|text| *text = text.replace(node, &format!("node{rank}")));
    }
}

/// The parts of an object that controllers decide.
fn shown(kind: &str, object: &Value) -> Value {
    let (metadata, spec) = (&object["metadata"], &object["spec"]);
    let mut status = object["status"].clone();
    let mut shown = json!({
        "metadata": only(metadata, &["name", "generateName", "labels", "annotations", "finalizers", "deletionTimestamp"]),
        "revision": object["revision"],
    });
    let owner = |owner| only(owner, &["kind", "name", "controller", "blockOwnerDeletion"]);
    shown["metadata"]["owners"] = meta::owner_references(object).iter().map(owner).collect();
    if let Some(labels) = shown["metadata"]["labels"].as_object_mut() {
        labels.retain(|key, _| !key.ends_with("controller-uid"));
    }
    // Kubernetes sets it only if the last change has a time.
    if let Some(annotations) = shown["metadata"]["annotations"].as_object_mut() {
        annotations.remove("endpoints.kubernetes.io/last-change-trigger-time");
    }
    shown["spec"] = match kind {
        "Pod" => only(spec, &["nodeName", "hostname", "subdomain", "affinity", "volumes", "activeDeadlineSeconds"]),
        "Endpoints" => endpoints::of_endpoints(object),
        "EndpointSlice" => endpoints::of_slice(object),
        "PersistentVolume" => json!({"claim": spec["claimRef"]["name"], "hasUid": spec["claimRef"]["uid"].is_string()}),
        _ => only(spec, &["replicas", "minReadySeconds", "taints", "volumeName"]),
    };
    match kind {
        "Pod" => {
            shown["spec"]["container"] = only(&spec["containers"][0], &["image", "env", "resources"]);
            shown["spec"]["initContainer"] = only(&spec["initContainers"][0], &["restartPolicy", "resources"]);
            let toleration =
                |one: &Value| only(one, &["key", "operator", "effect"]).to_string().replace(['"', '{', '}'], "");
            shown["spec"]["tolerations"] = items(&spec["tolerations"]).map(toleration).collect();
            let container = only(&status["containerStatuses"][0], &["restartCount", "state"]);
            status = json!({"phase": status["phase"], "conditions": status["conditions"], "container": container});
        }
        // Kubernetes drops it when it reuses a slice.
        "EndpointSlice" => shown["metadata"]["generateName"] = Value::Null,
        "Node" => (shown["metadata"]["annotations"], status) = (Value::Null, Value::Null),
        // It keeps the counts of the last pass that succeeded.
        "PodDisruptionBudget" if status["conditions"][0]["reason"] == "SyncFailed" => {
            status = json!({"disruptionsAllowed": status["disruptionsAllowed"], "hasFailed": true});
        }
        // It depends on whether the garbage collector has deleted that revision before the controller's last pass.
        "StatefulSet" if meta::deletion_timestamp(object).is_some() => status["currentRevision"] = Value::Null,
        "CronJob" => {
            let active = items(&status["active"]).map(|job| job["name"].to_string());
            status["active"] = active.collect::<BTreeSet<_>>().iter().map(|name| name.trim_matches('"')).collect();
        }
        _ => {}
    }
    if let Some(status) = status.as_object_mut() {
        // The number of a controller's own writes to a spec depends on timing.
        if let Some(observed) = status.remove("observedGeneration") {
            status.insert("isObserved".into(), (observed == metadata["generation"]).into());
        }
        if let Some(Value::Array(conditions)) = status.remove("conditions") {
            status.insert("conditions".into(), conditions.iter().map(condition).collect());
        }
    }
    shown["status"] = status;
    without_zeros(shown).unwrap_or_default()
}

/// A condition's type, and what it says.
fn condition(condition: &Value) -> (String, String) {
    let [of, status, reason, message] =
        ["type", "status", "reason", "message"].map(|key| condition[key].as_str().unwrap_or_default());
    // It names a pod that was never created.
    let message = if of == "ReplicaFailure" { "" } else { message };
    let since = condition["lastTransitionTime"].as_str().filter(|_| of == "Ready").unwrap_or_default();
    let words =
        if UNDER_WAY.contains(&reason) { vec![status, "under way"] } else { vec![status, reason, message, since] };
    (of.into(), words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(", "))
}

fn only(object: &Value, keys: &[&str]) -> Value {
    keys.iter().map(|key| (*key, object[key].clone())).collect()
}

/// Go omits most zero values. The depth is that of a stored object, which the API server bounds.
fn without_zeros(value: Value) -> Option<Value> {
    let value = match value {
        Value::Object(map) => Value::Object(
            map.into_iter().filter_map(|(key, value)| Some((key, without_zeros(value)?))).collect::<Map<_, _>>(),
        ),
        Value::Array(items) => items.into_iter().filter_map(without_zeros).collect(),
        scalar => scalar,
    };
    (![json!(null), json!(0), json!(false), json!(""), json!([]), json!({})].contains(&value)).then_some(value)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use keelstone_client::constants::EVENT_BURST_MAX;

    use super::*;

    /// A DaemonSet's pods on two nodes. The one on the node `updated` has the newer template.
    fn rollout(namespace: &str, [old, new]: [&str; 2], updated: usize, is_ready: bool) -> Value {
        let mut names = Names::new(namespace);
        let revision = |hash| ("ControllerRevision", json!({"metadata": {"name": format!("w-{hash}")}}));
        let mut state = |objects: Vec<(&'static str, Value)>| {
            let objects = objects.into_iter().map(|(kind, object)| (kind, Arc::new(object.into())));
            State::new(&mut names, objects.collect(), None).to_value()
        };
        state(vec![revision(old)]);
        let on_node = |index: usize| {
            let (node, hash) = (format!("{namespace}-node-{index}"), if index == updated { new } else { old });
            let pod = json!({
                "metadata": {"name": format!("w-{}", &hash[2..]), "generateName": "w-", "labels": {"hash": hash}},
                "spec": {"nodeName": node},
                "status": {"conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "False" }}]},
            });
            [("Node", json!({"metadata": {"name": node}})), ("Pod", pod)]
        };
        state([revision(new), revision(old)].into_iter().chain(on_node(0)).chain(on_node(1)).collect())
    }

    #[test]
    fn a_budget_without_pods_must_be_reported_only_at_rest() {
        for (app, is_race) in [("w", true), ("other", false)] {
            let pod = ("Pod", Arc::new(json!({"metadata": {"labels": {"app": app}}}).into()));
            let [mut ours, mut theirs] = [(); 2].map(|()| State::new(&mut Names::new("seed"), vec![pod.clone()], None));
            theirs.events.insert(NO_PODS.into());
            ours.share_races(&mut theirs);
            assert_eq!(ours.events == theirs.events, is_race);
        }
    }

    #[test]
    fn kubernetes_may_lack_events_of_a_kind_and_type_only_after_one_object_has_a_full_burst() {
        let is_excused = |(uid, count, ours_only): (&str, u32, &str)| {
            let event = |(uid, count): (&str, u32)| {
                let object = json!({"kind": "Job", "uid": uid});
                let event = json!({"involvedObject": object, "type": "Warning", "reason": "Old", "count": count});
                ("Event", Arc::new(event.into()))
            };
            let events = [("a", 1), (uid, count)].map(event).to_vec();
            let [mut ours, mut theirs] = [(); 2].map(|()| State::new(&mut Names::new("seed"), events.clone(), None));
            ours.events.insert(ours_only.into());
            ours.share_races(&mut theirs);
            ours.events == theirs.events
        };
        let (rest, new) = (EVENT_BURST_MAX - 1, "Job Warning New");
        assert!(is_excused(("a", rest, new)));
        assert_eq!([("a", rest - 1, new), ("b", rest, new), ("a", rest, "Job Normal New")].map(is_excused), [false; 3]);
    }

    #[test]
    fn random_choices_make_no_difference_and_a_status_does() {
        let first = rollout("seed-1-0", ["b7c9d4f", "x2z5k8m"], 0, true);
        assert_eq!(first, rollout("seed-1-1", ["zz77kk2", "bb44cc9"], 1, true));
        assert_ne!(first, rollout("seed-1-0", ["b7c9d4f", "x2z5k8m"], 0, false));
        assert_eq!(first["Pod w-*"].as_array().map(Vec::len), Some(2));
    }
}
