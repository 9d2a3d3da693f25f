//! What is compared: a pod's status, its events and what its containers see, without what is random or depends on
//! timing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use regex::Regex;
use serde_json::{Value, json};

use super::program::CONTAINERS;
use crate::{
    plain::{items, pattern_of},
    text,
};

/// What differs between any two runs, and what stands for it.
static RANDOM: LazyLock<[(Regex, &str); 8]> = LazyLock::new(|| {
    [
        (r"\d{4}-\d\d-\d\dT[\d:]+Z", "TIME"),
        (r"\d{4}-\d\d-\d\dT[\d:]+\.\d{9}Z", "EXACT_TIME"),
        (r"containerd://[0-9a-f]{64}", "CONTAINER"),
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
        (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "TOKEN"),
        // The directory with the current version of a volume's files.
        (r"\.\.\d[\d_.]*", "..VERSION"),
        (r"\bw[12]\b", "NODE"),
        // The runtime's errors name the directory in which a node has prepared a `subPath`.
        (r"/(kubelet/pods/UID/volume-subpaths/[\w-]+|pods/UID/subpaths)/", "/SUBPATHS/"),
    ]
    .map(|(pattern, mask)| (pattern_of(pattern), mask))
});

#[derive(Clone, Default, PartialEq)]
pub(super) struct State {
    pub pod: Value,
    /// Each as its type, its reason and its container.
    pub events: BTreeSet<String>,
    /// The node has reported as many events of these types as it may for one pod, and drops further ones.
    pub dropped: Vec<String>,
    /// What each running container sees.
    pub views: BTreeMap<String, Value>,
    /// What the last step has read, or why it was refused.
    pub outcome: Value,
}

impl State {
    /// The statuses of all containers, each with the field of the spec that has the container.
    pub fn containers(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        let of = |(field, statuses)| items(&self.pod["status"][statuses]).map(move |status| (field, status));
        CONTAINERS.into_iter().flat_map(of)
    }

    pub fn running(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        self.containers().filter(|(_, status)| status["state"]["running"].is_object())
    }

    /// The node is certain to do more, however long nothing has changed.
    pub fn is_busy(&self) -> bool {
        // A kubelet that waits for a volume sees a change of the pod only after two minutes.
        let is_behind = self.pod["status"]["observedGeneration"] != self.pod["metadata"]["generation"];
        let backs_off = self.containers().any(|(_, status)| status["state"]["waiting"]["reason"] == "CrashLoopBackOff");
        let has_begun = self.running().next().is_some() || self.events.iter().any(|event| event.starts_with("Warning"));
        !self.has_ended() && (is_behind || backs_off || !has_begun)
    }

    pub fn is_rejected(&self) -> bool {
        self.has_ended() && self.containers().next().is_none()
    }

    pub fn has_ended(&self) -> bool {
        self.pod["status"]["phase"] == "Succeeded" || self.pod["status"]["phase"] == "Failed"
    }

    pub fn to_value(&self) -> Value {
        let mut status = self.status_without_intended();
        let types: Vec<Value> = items(&status["conditions"]).map(|condition| condition["type"].clone()).collect();
        status["conditions"] = by(&status["conditions"], "type");
        status["conditionOrder"] = types.into();
        for (_, field) in CONTAINERS {
            status[field] = by(&status[field], "name");
        }
        // When a pod stops, the exit of its target can kill an ephemeral container before that has handled SIGTERM.
        for spec in
            items(&self.pod["spec"]["ephemeralContainers"]).filter(|spec| spec["targetContainerName"].is_string())
        {
            let name = spec["name"].as_str().unwrap_or_default();
            let code = status.pointer_mut(&format!("/ephemeralContainerStatuses/{name}/state/terminated/exitCode"));
            code.filter(|code| **code == 143).into_iter().for_each(|code| *code = 137.into());
        }
        let mut events: BTreeMap<&String, bool> = self.events.iter().map(|event| (event, true)).collect();
        // Every HTTP hook calls the container `a`, which may be stopping at the same time.
        for spec in CONTAINERS.iter().flat_map(|(field, _)| items(&self.pod["spec"][field])) {
            if spec["name"] != "a" && spec["lifecycle"]["preStop"]["httpGet"].is_object() {
                events.remove(&format!("Warning FailedPreStopHook {}", text(&spec["name"])));
            }
        }
        self.masked(&json!({"status": status, "events": events, "views": self.views, "outcome": self.outcome}))
    }

    fn masked(&self, state: &Value) -> Value {
        let mut text = state.to_string();
        for (pointer, mask) in [("/status/podIP", "POD_IP"), ("/status/hostIP", "HOST_IP")] {
            if let Some(address) = self.pod.pointer(pointer).and_then(Value::as_str) {
                text = text.replace(address, mask);
            }
        }
        for (pattern, mask) in RANDOM.iter() {
            text = pattern.replace_all(&text, *mask).into_owned();
        }
        serde_json::from_str(&text).unwrap_or(Value::String(text))
    }
}

/// A list as a map, so that a difference names its item.
fn by(list: &Value, key: &str) -> Value {
    items(list).map(|item| (item[key].as_str().unwrap_or_default(), item.clone())).collect()
}
