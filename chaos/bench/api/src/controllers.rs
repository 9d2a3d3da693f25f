//! The controllers beside kube-controller-manager: each on a kube-apiserver of its own, with the same Deployments created at
//! once. There are no nodes, so the pods stay pending.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_bench::{
    Failure, Outcome,
    load::{Servers, counted},
    report::Table,
    usage,
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    client::{Client, JSON},
    constants::{CLIENTS, CONTROLLERS_REST, CONTROLLERS_TIME_MAX, DEPLOYMENT_PODS, START_TIME_MAX, UNBOUNDED},
    control_plane::ControlPlane,
    objects::name,
};

const NAMESPACE: &str = "controllers";
const MIB: f64 = (1 << 20) as f64;

pub struct Programs<'a> {
    pub keelstone: &'a Path,
    pub kube_controller_manager: &'a Path,
    pub kube_apiserver: &'a Path,
    pub etcd: &'a Path,
    /// The certificates of a cluster.
    pub pki: PathBuf,
}

/// The time, writes and processor time spent until nothing was written any more.
#[derive(Default)]
struct Rest {
    took: Duration,
    writes: Writes,
    cpu: Duration,
    servers_cpu: Duration,
    resident_bytes: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Writes {
    objects: u64,
    events: u64,
}

pub async fn compare(programs: &Programs<'_>, deployments: u64, dir: &Path) -> Outcome<Table> {
    let mut all = Vec::new();
    for is_ours in [true, false] {
        let who = if is_ours { "keelstone controller-manager" } else { "kube-controller-manager" };
        eprintln!("{who}:");
        let dir = dir.join(who);
        let plane = ControlPlane::kubernetes(programs.kube_apiserver, programs.etcd, &dir, &programs.pki).await?;
        let mut command = Command::new(if is_ours { programs.keelstone } else { programs.kube_controller_manager });
        command.args(if is_ours { &["controller-manager"][..] } else { &UNBOUNDED });
        let process = plane.start_client(command, &programs.pki, &dir)?;
        all.push(measure(&plane, process.pid(), deployments).await?);
    }
    let pods = deployments * DEPLOYMENT_PODS;
    let about = format!("{deployments} Deployments with {pods} pods are created at once; there are no nodes.");
    let mut table = Table::new(vec!["keelstone controller-manager", "kube-controller-manager"], about);
    let mut add = |name: &str, unit: &str, figure: fn(&Rest) -> f64| {
        table.add_figure(name.into(), unit, &all.iter().map(figure).collect::<Vec<_>>());
    };
    add("until all have converged", "s", |rest| rest.took.as_secs_f64());
    add("writes, without events", "requests", |rest| rest.writes.objects as f64);
    add("events", "requests", |rest| rest.writes.events as f64);
    add("CPU time of the controllers", "s", |rest| rest.cpu.as_secs_f64());
    add("CPU time of kube-apiserver and etcd", "s", |rest| rest.servers_cpu.as_secs_f64());
    add("memory of the controllers", "MiB", |rest| rest.resident_bytes as f64 / MIB);
    Ok(table)
}

async fn measure(plane: &ControlPlane, controllers: u32, deployments: u64) -> Outcome<Rest> {
    let clients = Client::open_many(&plane.access, CLIENTS).await?;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}).to_string();
    clients[0].send(Method::POST, "/api/v1/namespaces", JSON, namespace).await?;
    // The controllers make it once they are at work.
    let account = format!("/api/v1/namespaces/{NAMESPACE}/serviceaccounts/default");
    let end = Instant::now() + START_TIME_MAX;
    while let Err(failure) = clients[0].get(&account, JSON).await {
        if Instant::now() > end {
            return Err(failure);
        }
        sleep(Duration::from_millis(100)).await;
    }
    sleep(CONTROLLERS_REST).await;

    let (begin, before) = (Instant::now(), writes(&clients[0]).await?);
    let (cpu, servers_cpu) = (usage::cpu_time(controllers), plane.cpu_time());
    let created = counted(plane, deployments, clients.iter().map(|client| create(client.clone())).collect()).await;
    created.all_created("Deployments")?;
    let mut rest = Rest::default();
    let mut seen = before;
    while begin.elapsed() < rest.took + CONTROLLERS_REST {
        if begin.elapsed() > CONTROLLERS_TIME_MAX {
            return Err(Failure::Failed(format!("the controllers still write after {CONTROLLERS_TIME_MAX:?}")));
        }
        let now = writes(&clients[0]).await?;
        if now != seen {
            (seen, rest.took) = (now, begin.elapsed());
            rest.cpu = usage::cpu_time(controllers).saturating_sub(cpu);
            rest.servers_cpu = plane.cpu_time().saturating_sub(servers_cpu);
        }
        sleep(Duration::from_millis(250)).await;
    }
    let pods = pods(&clients[0]).await?;
    if pods != deployments * DEPLOYMENT_PODS {
        return Err(Failure::Failed(format!("{deployments} Deployments have {pods} pods")));
    }
    rest.writes = Writes {
        objects: (seen.objects - before.objects).saturating_sub(deployments),
        events: seen.events - before.events,
    };
    rest.resident_bytes = usage::resident_bytes(controllers);
    Ok(rest)
}

fn create(client: Client) -> impl AsyncFnMut(u64) -> Outcome<()> + 'static {
    async move |number| {
        let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments");
        let labels = json!({"app": name(number)});
        let body = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name(number), "labels": labels},
            "spec": {
                "replicas": DEPLOYMENT_PODS, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app:1"}]}},
            },
        });
        client.send(Method::POST, &path, JSON, body.to_string()).await.map(drop)
    }
}

async fn pods(client: &Client) -> Outcome<u64> {
    let page = client.get(&format!("/api/v1/namespaces/{NAMESPACE}/pods?limit=1"), JSON).await?;
    let page: Value = serde_json::from_slice(&page).map_err(|error| Failure::Failed(error.to_string()))?;
    let first = page["items"].as_array().map_or(0, |items| items.len() as u64);
    Ok(first + page["metadata"]["remainingItemCount"].as_u64().unwrap_or(0))
}

/// The writes that the server has answered so far, without the writes that only hold leases.
async fn writes(client: &Client) -> Outcome<Writes> {
    let metrics = client.get("/metrics", "text/plain").await?;
    let mut writes = Writes::default();
    for line in String::from_utf8_lossy(&metrics).lines().filter(|line| line.starts_with("apiserver_request_total{")) {
        let is_write =
            ["POST", "PUT", "PATCH", "APPLY", "DELETE"].iter().any(|v| line.contains(&format!("verb=\"{v}\"")));
        let count = line.rsplit(' ').next().and_then(|count| count.parse::<f64>().ok()).unwrap_or(0.0);
        if !is_write || line.contains("resource=\"leases\"") {
            continue;
        }
        let counter = if line.contains("resource=\"events\"") { &mut writes.events } else { &mut writes.objects };
        *counter += count as u64;
    }
    Ok(writes)
}
