//! The speed of the history and of an undo, and of writes at the same time (`make bench-history`). Asserts no figure.

use std::{
    fs,
    process::Command,
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_apiserver::Encryption;
use keelstone_client::{Client, TcpOptions};
use keelstone_env::{ClientTls, Env};
use keelstone_etcd_api::pb;
use keelstone_machinery::gvk::GroupResource;
use keelstone_store_client::EtcdKv;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinSet};

use crate::{
    common::KEELSTONE,
    load::{LATENCIES_HEAD, print_latencies, store},
    masters::{CONFIG_MAPS, Cluster},
};

const OBJECTS_PER_NAMESPACE: usize = 1_000;
const FILLERS: usize = 64;
/// Concurrent writes to one object would conflict, and measure their own retries.
const WRITTEN_OBJECTS: u64 = 200;
const DATA_BYTES: usize = 700;
const PHASE: Duration = Duration::from_secs(20);
/// A fast command is repeated, so that there are enough writes for a p99.
const MEASURED_TIME_MIN: Duration = Duration::from_secs(3);

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Writes directly to the store, in rounds over all objects, so that every file of the backup has versions of most of them.
async fn fill(cluster: &Cluster, objects: usize, revisions: usize) {
    let store = Arc::new(store(cluster));
    let fillers = (0..FILLERS).map(|filler| {
        let (store, env) = (store.clone(), Env::os());
        async move {
            let resource = GroupResource { group: String::new(), resource: "configmaps".into() };
            for write in (filler..revisions).step_by(FILLERS) {
                let (number, namespaces) = (write % objects, objects / OBJECTS_PER_NAMESPACE);
                let (namespace, name) = (format!("n{}", number % namespaces), format!("c{}", number / namespaces));
                let metadata = json!({"namespace": namespace, "name": name, "uid": format!("uid-{number}")});
                let data = json!({"write": write.to_string(), "text": "x".repeat(DATA_BYTES)});
                let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
                let (key, value) = Encryption::default().try_seal(env.random(), &resource, &object).unwrap();
                store.put(pb::PutRequest { key: key.into(), value, ..Default::default() }).await.unwrap();
                if (write + 1) % objects == 0 {
                    println!("{} of {revisions} revisions are written", write + 1);
                }
            }
        }
    });
    JoinSet::from_iter(fillers).join_all().await;
}

fn admin(cluster: &Cluster) -> Client {
    let read = |name: &str| fs::read_to_string(cluster.path("pki").join(name)).unwrap();
    let tls =
        ClientTls { ca: read("ca.crt"), identity: Some((read("admin.crt"), read("admin.key"))), alpn: Vec::new() };
    Client::tcp(&Env::os(), TcpOptions::new(vec![format!("127.0.0.1:{}", cluster.port(0, "api_port"))]).tls(tls))
        .unwrap()
}

#[test]
#[ignore = "a measurement: make bench-history"]
fn speed_of_history_and_undo() {
    let (program, dir) = (std::env::var("MEASURED").unwrap_or(KEELSTONE.into()), TempDir::new().unwrap());
    let (objects, revisions) = (setting("OBJECTS", 100_000), setting("REVISIONS", 1_000_000));
    let (path, kubeconfig) = (dir.path().display().to_string(), dir.path().join("kubeconfig"));
    let seconds = |line: &str| {
        let begun = Instant::now();
        let mut words = line.split(' ');
        let output = Command::new(words.next().unwrap()).args(words).env("KUBECONFIG", &kubeconfig).output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        begun.elapsed().as_secs_f64()
    };
    let up = format!("{program} up --dir {path} --masters 1 --workers 0 --port 0 --runtime hollow");
    seconds(&up);
    let (cluster, runtime) = (Cluster::running_in(dir), Runtime::new().unwrap());
    let _within = runtime.enter();
    let client = admin(&cluster);
    let call = |method, path: &str, body: Value| {
        runtime.block_on(client.call::<Value>(method, path, Some(("application/json", &body))))
    };
    for number in 0..objects / OBJECTS_PER_NAMESPACE {
        call(Method::POST, "/api/v1/namespaces", json!({"metadata": {"name": format!("n{number}")}})).unwrap();
    }
    for number in 0..WRITTEN_OBJECTS {
        call(Method::POST, CONFIG_MAPS, json!({"metadata": {"name": format!("load-{number}")}})).unwrap();
    }
    runtime.block_on(fill(&cluster, objects, revisions));
    let then = call(Method::GET, "/api/v1/namespaces", Value::Null).unwrap()["metadata"]["resourceVersion"].take();
    let then = then.as_str().unwrap();
    call(Method::DELETE, "/api/v1/namespaces/n0", Value::Null).unwrap();
    while call(Method::GET, "/api/v1/namespaces/n0", Value::Null).is_ok() {
        sleep(Duration::from_millis(200));
    }

    let writer = || {
        let client = admin(&cluster);
        move |number: u64| {
            let client = client.clone();
            async move {
                let path = format!("{CONFIG_MAPS}/load-{}", number % WRITTEN_OBJECTS);
                let patch = json!({"data": {"time": format!("{:?}", Instant::now())}});
                client
                    .call::<Value>(Method::PATCH, &path, Some(("application/merge-patch+json", &patch)))
                    .await
                    .unwrap();
            }
        }
    };
    println!(
        "\nOne master with {objects} objects and {revisions} revisions, and 200 API writes a second.\n\n{LATENCIES_HEAD}"
    );
    let mut times = Vec::new();
    for (what, line) in [
        ("an object's history", format!("{program} history configmap/c7 -n n1")),
        ("kubectl get at a past time", format!("{program} history --at {then} -- kubectl get configmaps -n n0")),
        (
            "the same, with a client at low priority",
            format!("nice -n 19 {program} history --at {then} -- kubectl get configmaps -n n0"),
        ),
        ("kubectl get in the present", "kubectl get configmaps -n n1".to_owned()),
        ("the undo of a namespace", format!("{program} undo namespace/n0 --to {then} --yes")),
    ] {
        // A restarted master has nothing of an earlier command in memory.
        cluster.kill(&["m1"]);
        seconds(&up);
        sleep(PHASE);
        print_latencies(&runtime, "nothing else", writer(), || sleep(PHASE / 2));
        let measured = || {
            let begun = Instant::now();
            times.push(format!("| {what} | {:.2} | {:.2} |", seconds(&line), seconds(&line)));
            while begun.elapsed() < MEASURED_TIME_MIN {
                seconds(&line);
            }
        };
        print_latencies(&runtime, what, writer(), measured);
    }
    println!("\n| command | first time, s | second time, s |\n|---|---|---|\n{}", times.join("\n"));
}
