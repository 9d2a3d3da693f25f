//! What one run leaves behind.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Point;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recording {
    /// Every change of the store since the cluster's start, but for ignored resources.
    pub changes: Vec<Change>,
    /// The operator's writes that changed something.
    pub writes: Vec<Write>,
    /// The events that were due to the operator.
    pub events: Vec<Event>,
    /// The number of `changes` at the end of each step.
    pub steps: BTreeMap<usize, usize>,
    /// The resources that the operator watched before the first step.
    pub watched: BTreeSet<String>,
    pub has_lease: bool,
    /// The faults of the plan whose points the run has reached.
    pub injected: usize,
    /// What only the run itself can tell; [`crate::Baseline::judge`] adds the rest.
    pub violations: Vec<Violation>,
    pub timeline: Vec<Entry>,
    /// The end of the operator's output.
    pub log: String,
    /// From the run's start to the operator's, and to the end.
    pub setup_ms: u64,
    pub total_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    pub revision: i64,
    /// `deployments.apps default/web`.
    pub key: String,
    /// `None`: the object is gone.
    pub object: Option<Value>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Write {
    pub point: Point,
    pub key: String,
    /// The store's revisions around the request.
    pub before: i64,
    pub after: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    pub point: Point,
    pub key: String,
    pub revision: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub ms: u64,
    pub lane: Lane,
    pub text: String,
    /// The place in [`Recording::writes`] of a write that changed something.
    pub write: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lane {
    Step,
    Fault,
    Truth,
    Read,
    Write,
    /// The first refusal of a kind of request.
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// What is wrong, in words that are the same in every run.
    pub subject: String,
    pub detail: String,
}

impl Recording {
    pub(crate) fn refusals(&self) -> impl Iterator<Item = &str> {
        self.timeline.iter().filter(|entry| entry.lane == Lane::Refused).map(|entry| entry.text.as_str())
    }
}

impl Violation {
    pub fn new(subject: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { subject: subject.into(), detail: detail.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.detail)
    }
}

pub fn key(resource: &str, namespace: &str, name: &str) -> String {
    format!("{resource} {}", keelstone_client::object_key(namespace, name))
}

/// `deployments` of a key, and of `deployments.apps/status`.
pub fn plural(key: &str) -> &str {
    key.split(['.', ' ', '/']).next().unwrap_or_default()
}

/// The objects that exist after these changes.
pub fn objects(changes: &[Change]) -> BTreeMap<&str, &Value> {
    let latest: BTreeMap<_, _> = changes.iter().map(|change| (change.key.as_str(), &change.object)).collect();
    latest.into_iter().filter_map(|(key, object)| Some((key, object.as_ref()?))).collect()
}
