//! Scheduling from end to end: from the first request that creates a pod until all pods have a node. The nodes are objects
//! alone, as in Kubernetes' own benchmark `scheduler_perf`, so that no pod runs.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_bench::{
    Failure, Outcome,
    load::{Servers, counted},
    report::Table,
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    client::{Client, JSON},
    constants::{CLIENTS, REST, SCHEDULING_TIME_MAX, UNBOUNDED, ZONES},
    control_plane::ControlPlane,
    objects::{collection, name},
    rows::{creates, make_namespace},
};

const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";
const SHAPES: [&str; 4] = ["basic", "anti-affinity", "affinity", "topology-spread"];

pub struct Programs<'a> {
    pub keelstone: &'a Path,
    pub kube_scheduler: &'a Path,
    pub kube_apiserver: &'a Path,
    pub etcd: &'a Path,
}

struct Scheduled {
    took: Duration,
    cpu: Duration,
}

pub async fn compare(programs: &Programs<'_>, nodes: u64, pods: u64, dir: &Path) -> Outcome<Table> {
    let (own, other) = (dir.join("keelstone"), dir.join("kubernetes"));
    let ours = measure(&ControlPlane::masters(programs.keelstone, &own, 3, 0).await?, nodes, pods).await?;
    let pki = own.join("pki");
    let mut plane = ControlPlane::kubernetes(programs.kube_apiserver, programs.etcd, &other, &pki).await?;
    let mut command = Command::new(programs.kube_scheduler);
    command.args(UNBOUNDED);
    let scheduler = plane.start_client(command, &pki, &other)?;
    plane.count_in(&scheduler);
    let theirs = measure(&plane, nodes, pods).await?;

    let about = format!("{nodes} nodes; {pods} pods of each shape, one shape after the other.");
    let mut table = Table::new(vec!["three masters", "kube-scheduler + kube-apiserver + one etcd"], about);
    for (shape, (ours, theirs)) in SHAPES.iter().zip(ours.iter().zip(&theirs)) {
        let both = [ours, theirs];
        let per_s = both.map(|one| pods as f64 / one.took.as_secs_f64());
        table.add_figure(format!("{shape}: created and assigned"), "pods/s", &per_s);
        let cpu_ms = both.map(|one| one.cpu.as_secs_f64() * 1e3 / pods as f64);
        table.add_figure(format!("{shape}: CPU time of all servers for a pod"), "ms", &cpu_ms);
    }
    Ok(table)
}

/// Returns the figures of each shape.
async fn measure(plane: &ControlPlane, nodes: u64, pods: u64) -> Outcome<Vec<Scheduled>> {
    let clients = Client::open_many(&plane.access, CLIENTS).await?;
    let senders = clients.iter().cloned().map(|client| {
        async move |number| client.send(Method::POST, "/api/v1/nodes", JSON, node(number)).await.map(drop)
    });
    counted(plane, nodes, senders.collect()).await.all_created("nodes")?;
    for shape in SHAPES {
        make_namespace(&clients[0], shape).await?;
    }
    sleep(REST).await;
    let mut all = Vec::new();
    for shape in SHAPES {
        let (begin, cpu_before) = (Instant::now(), plane.cpu_time());
        creates(plane, &clients, shape, "pods", pods, move |number| pod(shape, number)).await.all_created("pods")?;
        while some_wait(&clients[0], shape).await? {
            if begin.elapsed() > SCHEDULING_TIME_MAX {
                return Err(Failure::Failed(format!("{shape}: pods have no node after {SCHEDULING_TIME_MAX:?}")));
            }
            sleep(Duration::from_millis(100)).await;
        }
        all.push(Scheduled { took: begin.elapsed(), cpu: plane.cpu_time().saturating_sub(cpu_before) });
    }
    Ok(all)
}

async fn some_wait(client: &Client, namespace: &str) -> Outcome<bool> {
    let path = format!("{}?fieldSelector=spec.nodeName%3D&limit=1", collection(namespace, "pods"));
    let list: Value = serde_json::from_slice(&client.get(&path, JSON).await?).unwrap_or_default();
    let items = list["items"].as_array().ok_or_else(|| Failure::Failed(format!("{path} is no list")))?;
    Ok(!items.is_empty())
}

fn node(number: u64) -> String {
    let amounts = json!({"cpu": "4", "memory": "32Gi", "pods": "110"});
    let labels = json!({HOST: name(number), ZONE: format!("zone-{}", number % ZONES)});
    json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name(number), "labels": labels},
        "status": {"capacity": amounts, "allocatable": amounts, "conditions": [{"type": "Ready", "status": "True"}]},
    })
    .to_string()
}

fn pod(shape: &str, number: u64) -> String {
    let labels = json!({"shape": shape});
    let term = |key: &str| json!({"labelSelector": {"matchLabels": labels}, "topologyKey": key});
    let required = |key: &str| json!({"requiredDuringSchedulingIgnoredDuringExecution": [term(key)]});
    let mut spec = json!({
        // Nodes without an agent have taints, or get them.
        "tolerations": [{"operator": "Exists"}],
        "containers": [{"name": "app", "image": "app:1", "resources": {"requests": {"cpu": "100m", "memory": "500Mi"}}}],
    });
    match shape {
        "anti-affinity" => spec["affinity"] = json!({"podAntiAffinity": required(HOST)}),
        "affinity" => spec["affinity"] = json!({"podAffinity": required(ZONE)}),
        "topology-spread" => {
            let mut constraint = term(ZONE);
            (constraint["maxSkew"], constraint["whenUnsatisfiable"]) = (json!(5), json!("DoNotSchedule"));
            spec["topologySpreadConstraints"] = json!([constraint]);
        }
        _ => {}
    }
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name(number), "labels": labels}, "spec": spec})
        .to_string()
}
