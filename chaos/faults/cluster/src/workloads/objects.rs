//! ConfigMaps as registers: create, update and patch with optimistic concurrency, delete, consistent reads, and reads that
//! ask for whatever a cache has (resourceVersion=0).

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use async_trait::async_trait;
use http::Method;
use keelstone_chaos_bed::Outcome as Made;
use keelstone_chaos_store::{
    Class, Cluster, Line,
    workloads::{Actor, Workload, typed},
};
use keelstone_checkers::{Call, Event, History, Operation, Outcome, Violation, durability, linearizability, reads};
use keelstone_consistency::config_maps::{compare_and_set, outcome, read_path};
use rand::Rng;
use serde_json::{Value, json};

use super::{make_namespace, stored};
use crate::{
    api::{Api, class},
    http_client::Sent,
};

/// The kind of the lines of reads that ask for whatever a cache has.
pub const CACHED: &str = "cached";
const NAMESPACE: &str = "objects";
/// Where they lie in the store.
const PREFIX: &str = "/registry/core/configmaps/objects/";
/// Clients meet on so many keys at a time.
const SLOTS: u64 = 4;
/// Then a slot takes a new key: the search for an order is exponential in what is unknown of one key.
const TURNS_PER_KEY: u64 = 60;

#[derive(Debug)]
pub struct Objects {
    api: Arc<Api>,
    turns: AtomicU64,
}

fn collection() -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/configmaps")
}

impl Objects {
    pub fn new(api: Arc<Api>) -> Self {
        Self { api, turns: AtomicU64::new(0) }
    }

    /// A list of the one object, because a list tells the revision that it was read at. Returns the object's revision, 0 if
    /// there is none.
    async fn read(&self, actor: &Actor, key: &str, cached: bool) -> Option<i64> {
        let start_us = actor.now_us();
        let sent = self.api.send(actor, Method::GET, &read_path(&collection(), key, cached), None).await;
        let call = Call::Read { key: key.into() };
        let outcome = outcome(&call, sent);
        let mod_revision = if let Outcome::Read { mod_revision, .. } = outcome { Some(mod_revision) } else { None };
        let class = if mod_revision.is_some() { Class::Ok } else { Class::Failed };
        record(actor, if cached { CACHED } else { "read" }, start_us, class, call, outcome);
        mod_revision
    }

    /// A create, or an update of what was read.
    async fn compare_and_set(&self, actor: &Actor, key: &str, expected: i64, value: String) {
        let (method, path, object) = compare_and_set(&collection(), key, expected, &value);
        let kind = if expected == 0 { "create" } else { "update" };
        let start_us = actor.now_us();
        let sent = self.api.send(actor, method, &path, Some(&object)).await;
        record_write(actor, kind, start_us, Call::CompareAndSet { key: key.into(), expected, value }, sent);
    }

    /// A patch without a precondition.
    async fn patch(&self, actor: &Actor, key: &str, value: String) {
        let start_us = actor.now_us();
        let body = json!({"data": {"value": value}});
        let sent = self.api.send(actor, Method::PATCH, &format!("{}/{key}", collection()), Some(&body)).await;
        record_write(actor, "patch", start_us, Call::Write { key: key.into(), value }, sent);
    }

    async fn delete(&self, actor: &Actor, key: &str) {
        let start_us = actor.now_us();
        let sent = self.api.send(actor, Method::DELETE, &format!("{}/{key}", collection()), None).await;
        record_write(actor, "delete", start_us, Call::Delete { key: key.into() }, sent);
    }
}

fn record_write(actor: &Actor, kind: &str, start_us: u64, call: Call, sent: Sent) {
    let (class, outcome) = (class(&sent), outcome(&call, sent));
    record(actor, kind, start_us, class, call, outcome);
}

fn record(actor: &Actor, kind: &str, start_us: u64, class: Class, call: Call, outcome: Outcome) {
    let writes = !call.is_read();
    let operation = Operation { client: actor.number, start_us, end_us: actor.now_us(), call, outcome };
    actor.record(start_us, kind, class, writes, &operation);
}

#[async_trait]
impl Workload for Objects {
    fn name(&self) -> &'static str {
        "objects"
    }

    fn clients(&self, hosts: u32) -> u32 {
        2 * hosts
    }

    async fn prepare(&self, _cluster: &Cluster) -> Made<()> {
        make_namespace(&self.api, NAMESPACE).await
    }

    async fn turn(&self, actor: &mut Actor) {
        let turn = self.turns.fetch_add(1, Ordering::Relaxed);
        let key = format!("o{}-{}", actor.rng.random_range(0..SLOTS), turn / (TURNS_PER_KEY * SLOTS));
        let value = format!("{:x}", actor.unique());
        match actor.rng.random_range(0..12) {
            0..3 => drop(self.read(actor, &key, false).await),
            3 => drop(self.read(actor, &key, true).await),
            4 | 5 => self.patch(actor, &key, value).await,
            6 => self.delete(actor, &key).await,
            _ => {
                if let Some(expected) = self.read(actor, &key, false).await {
                    self.compare_and_set(actor, &key, expected, value).await;
                }
            }
        }
    }

    fn check(&self, lines: &[&Line], log: &[Event]) -> Result<(), Violation> {
        let own = values(log);
        let operations = typed(lines, &["read", "create", "update", "patch", "delete"])?;
        let history = History { operations };
        durability::check(&history, &own)?;
        reads::check_history(&history, &own)?;
        linearizability::check(&history)?;
        // A read of whatever a cache has may be old, but it shows one moment of the log.
        reads::check_history(&History { operations: typed(lines, &[CACHED])? }, &own)
    }
}

/// The log of the objects, with what the clients wrote as values.
fn values(log: &[Event]) -> Vec<Event> {
    let own = log.iter().filter_map(|e| Some((e, e.key.strip_prefix(PREFIX)?)));
    let own = own.filter(|(_, name)| name.starts_with('o'));
    own.map(|(event, name)| {
        let text = |object: Value| object["data"]["value"].as_str().unwrap_or_default().to_owned();
        Event { revision: event.revision, key: name.to_owned(), value: stored(event).map(text) }
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(revision: i64, value: Option<&str>) -> Event {
        Event { revision, key: "o1".into(), value: value.map(Into::into) }
    }

    #[test]
    fn the_log_is_read_as_values() {
        let stored = "kso\u{1}{\"metadata\":{},\"data\":{\"value\":\"x\"}}";
        let log = [
            Event { revision: 4, key: format!("{PREFIX}o1"), value: Some(stored.into()) },
            Event { revision: 5, key: "/registry/core/configmaps/other/o1".into(), value: None },
        ];
        assert_eq!(values(&log), [event(4, Some("x"))]);
    }
}
