//! CustomResourceDefinitions converge, however clients' writes interleave with those of the masters' controllers.

use std::time::Duration;

use futures::future::join_all;
use keelstone_custom::definition::condition;
use keelstone_env::Env;
use keelstone_storage::testing::MemoryKv;
use proptest::{
    collection::vec,
    prelude::{Just, prop_oneof},
    strategy::{Strategy, ValueTree},
    test_runner::TestRunner,
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    custom::DEFINITIONS,
    support::{TestServer, admin, slow::SlowKv, start_on},
};

const KEYS: &str = "/registry/apiextensions.k8s.io/";
const WRITE_TIME: Duration = Duration::from_millis(10);
/// Shorter than the resync interval, which would hide a missed change.
const SETTLING_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
enum Change {
    Create { short_name: char },
    Rename { short_name: char },
    DropConditions,
    Delete,
}

#[derive(Debug)]
struct Write {
    after_ms: u64,
    master: usize,
    kind: char,
    change: Change,
}

fn writes(masters: usize) -> impl Strategy<Value = Vec<Write>> {
    let short_name = || proptest::char::range('x', 'y');
    let change = prop_oneof![
        short_name().prop_map(|short_name| Change::Create { short_name }),
        short_name().prop_map(|short_name| Change::Rename { short_name }),
        Just(Change::DropConditions),
        Just(Change::Delete),
    ];
    let write = (0..60_u64, 0..masters, proptest::char::range('a', 'c'), change);
    vec(write.prop_map(|(after_ms, master, kind, change)| Write { after_ms, master, kind, change }), 1..12)
}

async fn send(masters: &[TestServer], &Write { after_ms, master, kind, change }: &Write) {
    let name = format!("{kind}s.example.com");
    let path = format!("{DEFINITIONS}/{name}");
    let set = |path: &str, value: Value| json!([{"op": "add", "path": path, "value": value}]);
    let (method, path, body) = match change {
        Change::Create { short_name } => {
            let names =
                json!({"plural": format!("{kind}s"), "kind": kind.to_ascii_uppercase(), "shortNames": [short_name]});
            let schema = json!({"openAPIV3Schema": {"type": "object"}});
            let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": schema}]);
            let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": versions});
            ("POST", DEFINITIONS.into(), json!({"metadata": {"name": name}, "spec": spec}))
        }
        Change::Rename { short_name } => ("PATCH", path, set("/spec/names/shortNames", json!([short_name]))),
        Change::DropConditions => ("PATCH", format!("{path}/status"), set("/status/conditions", json!([]))),
        Change::Delete => ("DELETE", path, Value::Null),
    };
    sleep(Duration::from_millis(after_ms)).await;
    let (code, answer) = masters[master].json(admin(), method, &path, &body).await;
    assert!([200, 201, 404, 409].contains(&code), "{change:?}: {answer}");
}

/// What is wrong with `definition`, one of `all`, when no write has happened for a while.
fn fault(definition: &Value, all: &[Value], masters: usize) -> Option<&'static str> {
    let accepted = |definition: &Value| definition["status"]["acceptedNames"]["shortNames"].clone();
    let wanted = &definition["spec"]["names"]["shortNames"];
    let is_taken = all.iter().any(|other| other != definition && accepted(other) == *wanted);
    match condition(definition, "NamesAccepted").map(|names| names["status"] == "True") {
        _ if definition["metadata"]["deletionTimestamp"].is_string() => Some("is still terminating"),
        None => Some("has no decision about its names"),
        Some(false) if !is_taken => Some("waits for a free name"),
        Some(true) if accepted(definition) != *wanted => Some("has its former name"),
        // Each master decides from its own cache, so two can give one name to two definitions at the same moment.
        Some(true) if is_taken && masters == 1 => Some("shares its name"),
        Some(_) => None,
    }
}

/// `DEFINITION_ROUNDS=5000` runs more rounds.
async fn converge(count: usize) {
    let (kv, mut runner, mut masters, mut stores) = (MemoryKv::new(), TestRunner::deterministic(), vec![], vec![]);
    for number in 0..count {
        let store = SlowKv::new(kv.clone(), KEYS, WRITE_TIME);
        let running = start_on(Env::os(), store.clone(), |config| config.name = format!("m{number}")).await;
        masters.push(TestServer { running, kv: kv.clone() });
        stores.push(store);
    }
    for round in 0..std::env::var("DEFINITION_ROUNDS").map_or(60, |rounds| rounds.parse().unwrap()) {
        let (lags_ms, writes) = (vec(0..15_u64, count), writes(count)).new_tree(&mut runner).unwrap().current();
        stores.iter().zip(&lags_ms).for_each(|(store, lag)| store.delay_watches(Duration::from_millis(*lag)));
        join_all(writes.iter().map(|write| send(&masters, write))).await;
        sleep(SETTLING_TIME).await;
        let (_, list) = masters[0].json(admin(), "GET", DEFINITIONS, &Value::Null).await;
        let all = list["items"].as_array().unwrap();
        for definition in all {
            let fault = fault(definition, all, count);
            assert_eq!(fault, None, "round {round}, lags of {lags_ms:?} ms, {writes:?}: {definition}");
        }
    }
    join_all(masters.into_iter().map(TestServer::stop)).await;
}

#[tokio::test(start_paused = true)]
async fn on_one_master() {
    converge(1).await;
}

#[tokio::test(start_paused = true)]
async fn on_two_masters() {
    converge(2).await;
}
