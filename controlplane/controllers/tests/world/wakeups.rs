//! Controllers have no periodic resync, so each must be woken by every change that concerns it. A new leader looks at all
//! objects: if it finds work in a cluster at rest, the old leader has missed a change.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::try_join_all;
use keelstone_client::{CancellationToken, DeleteOptions, Propagation};
use keelstone_controllers::ControllersConfig;
use keelstone_env::{Env, WallClock};
use keelstone_parity::{
    alike::{self, Difference},
    controllers::Churn,
};
use keelstone_world::SeededRandom;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support::{World, deployment};

/// The programs of one cluster.
const PROGRAMS: u32 = 140;
const STEPS: usize = 20;
/// Longer than the controllers' delays and retries, and shorter than the time after which a silent node is unreachable.
const REST: Duration = Duration::from_secs(35);
const FIRST_PASS: Duration = Duration::from_secs(2);
/// Of one leader, to one path.
const REQUESTS_MAX: usize = 1_000;
/// The test deletes this object, so that each new leader has something to do.
const CANARY: &str = "serviceaccounts default/default";

/// No deadline passes while a new leader starts.
struct Stopped;

impl WallClock for Stopped {
    fn since_unix_epoch(&self) -> Duration {
        Duration::from_secs(1_800_000_000)
    }
}

struct Leader {
    stop: CancellationToken,
    requests: Arc<Mutex<BTreeMap<String, usize>>>,
}

impl Leader {
    fn start(world: &World) -> Self {
        let requests = Arc::<Mutex<BTreeMap<String, usize>>>::default();
        let counts = requests.clone();
        // Virtual time does not pass during a busy loop, so the loop must be stopped before it can be reported.
        let hangs = move |path: &str| {
            *counts.lock().unwrap().entry(path.into()).and_modify(|count| *count += 1).or_insert(1) > REQUESTS_MAX
        };
        // A cluster in which nodes wait for their turn to be tainted is not at rest.
        let mut config = ControllersConfig::default();
        (config.node_lifecycle.rates.normal, config.node_lifecycle.rates.secondary) = (f64::INFINITY, f64::INFINITY);
        Self { stop: world.controllers_through("one", config, Arc::new(hangs)), requests }
    }

    /// Returns the paths that it has requested in a busy loop.
    fn stop(self) -> Vec<String> {
        self.stop.cancel();
        let requests = self.requests.lock().unwrap();
        requests.iter().filter(|(_, count)| **count > REQUESTS_MAX).map(|(path, _)| path.clone()).collect()
    }
}

#[test]
fn a_new_leader_finds_no_work_after_a_few_steps() {
    assert_eq!(missed_changes(0..Churn::topics(), 4), 0, "see the programs above");
}

#[test]
#[ignore = "takes minutes: make wakeups"]
fn a_new_leader_finds_no_work_after_many_programs() {
    let clusters = std::env::var("CLUSTERS").unwrap_or_default();
    let (first, last) = clusters.split_once("..").expect("CLUSTERS is a range, such as 1..3");
    let clusters = first.parse::<u32>().unwrap()..=last.parse().unwrap();
    let missed: usize = clusters.map(|number| missed_changes(number * PROGRAMS..(number + 1) * PROGRAMS, STEPS)).sum();
    assert_eq!(missed, 0, "see the programs above");
}

#[tokio::test(start_paused = true)]
async fn a_deleted_revision_is_created_again_and_a_copy_changes_no_number() {
    let world = World::start_in(Env::os()).await;
    Leader::start(&world);
    for (resource, kind) in [("statefulsets", "StatefulSet"), ("daemonsets", "DaemonSet")] {
        let mut set = deployment(resource, 0, "v1");
        set["kind"] = kind.into();
        world.create(resource, set).await.unwrap();
    }
    sleep(REST).await;
    for name in world.names("controllerrevisions", "default").await {
        world.delete("controllerrevisions", "default", &name, DeleteOptions::default()).await;
    }
    sleep(FIRST_PASS).await;
    for (index, mut copy) in world.list("controllerrevisions", "default").await.into_iter().enumerate() {
        (copy["metadata"]["name"], copy["revision"]) = (format!("copy-{index}").into(), 2.into());
        copy["metadata"]["resourceVersion"].take();
        world.create("controllerrevisions", copy).await.unwrap();
    }
    sleep(FIRST_PASS).await;
    let all = world.list("controllerrevisions", "default").await;
    assert_eq!(all.iter().map(|one| one["revision"].as_i64().unwrap()).collect::<Vec<_>>(), [2, 2, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_revision_with_another_hash_replaces_no_pod_of_a_daemon_set() {
    let world = World::start().await;
    Leader::start(&world);
    world.node("n").await;
    let mut set = deployment("w", 0, "v1");
    set["kind"] = "DaemonSet".into();
    world.create("daemonsets", set).await.unwrap();
    sleep(REST).await;
    let pods = world.names("pods", "default").await;
    let mut copy = world.list("controllerrevisions", "default").await.remove(0);
    (copy["metadata"]["name"], copy["revision"]) = ("w-other".into(), 2.into());
    copy["metadata"]["labels"]["controller-revision-hash"] = "other".into();
    copy["metadata"]["resourceVersion"].take();
    world.create("controllerrevisions", copy).await.unwrap();
    sleep(REST).await;
    assert_eq!(world.names("pods", "default").await, pods);
    assert_eq!(world.list("daemonsets", "default").await[0]["status"]["updatedNumberScheduled"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_daemon_set_without_history_keeps_the_revision_that_it_has_just_created() {
    let world = World::start().await;
    Leader::start(&world);
    world.node("n").await;
    let mut set = deployment("w", 0, "v1");
    (set["kind"], set["spec"]["revisionHistoryLimit"]) = ("DaemonSet".into(), 0.into());
    world.create("daemonsets", set).await.unwrap();
    sleep(REST).await;
    let mut versions = Vec::new();
    for resource in ["controllerrevisions", "pods"] {
        let object = world.list(resource, "default").await.remove(0);
        versions.push(object["metadata"]["resourceVersion"].as_str().unwrap().parse::<u64>().unwrap());
    }
    assert!(versions.is_sorted(), "the revision was created again after its pod: {versions:?}");
}

#[tokio::test(start_paused = true)]
async fn an_object_that_waits_for_itself_causes_no_busy_loop() {
    let world = World::start_in(Env::os()).await;
    let leader = Leader::start(&world);
    let secret = world.create("secrets", json!({"metadata": {"name": "a", "namespace": "default"}})).await.unwrap();
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "a", "uid": secret.0["metadata"]["uid"], "blockOwnerDeletion": true});
    world.patch("secrets", "default", "a", json!({"metadata": {"ownerReferences": [owner]}})).await;
    world.delete("secrets", "default", "a", DeleteOptions::default().propagation(Propagation::Foreground)).await;
    sleep(REST).await;
    assert_eq!(leader.stop(), [""; 0]);
}

/// Prints each object that a new leader has written, with its program, and returns their number.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn missed_changes(seeds: Range<u32>, steps: usize) -> usize {
    println!("cluster {}, with the seeds {seeds:?}", seeds.start / PROGRAMS);
    let random = Arc::new(SeededRandom::new(seeds.start.into()));
    let world = World::start_in(Env::os().with_wall(Arc::new(Stopped)).with_random(random)).await;
    let mut programs = try_join_all(seeds.map(|seed| Churn::begin(&world.client, seed))).await.unwrap();
    let (mut leader, mut missed) = (Leader::start(&world), 0);
    sleep(FIRST_PASS).await;
    for _ in 0..steps {
        for program in &mut programs {
            program.step().await.unwrap();
        }
        sleep(REST).await;
        let program_of = |key: &str| {
            programs.iter().find(|one| key.contains(one.namespace())).map(Churn::to_string).unwrap_or_default()
        };
        if let Some(path) = leader.stop().first() {
            panic!("A busy loop requests {path}:\n{}", program_of(path));
        }
        sleep(FIRST_PASS).await;
        let before = world.objects().await;
        world.delete("serviceaccounts", "default", "default", DeleteOptions::default()).await;
        leader = Leader::start(&world);
        sleep(FIRST_PASS).await;
        let after = world.objects().await;
        assert!(after.contains_key(CANARY), "the new leader has not started");
        let keys = before.keys().chain(after.keys().filter(|key| !before.contains_key(*key)));
        for key in keys.filter(|key| before.get(*key) != after.get(*key) && *key != CANARY) {
            let [old, new] = [&before, &after].map(|objects| shown(objects.get(key)));
            let differences = alike::between(&old, &new);
            if is_recount(&differences) {
                continue;
            }
            missed += 1;
            println!("A new leader has written {key} (ours: before, theirs: after):");
            differences.iter().for_each(|difference| println!("{difference}"));
            println!("{}", program_of(key));
        }
    }
    missed
}

/// The status of a DeviceTaintRule counts the evictions of the current leader.
fn is_recount(differences: &[Difference]) -> bool {
    let has = |one: &Difference, part| one.to_string().contains(part);
    let parts = ["since starting", "/conditions/0/reason", "/resourceVersion"];
    differences.iter().any(|one| has(one, parts[0]))
        && differences.iter().all(|one| parts.iter().any(|part| has(one, part)))
}

fn shown(object: Option<&Value>) -> Value {
    let mut object = json!(object);
    object.pointer_mut("/metadata/managedFields").map(Value::take);
    object
}
