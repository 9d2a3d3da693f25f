//! A cluster of hollow nodes: pods at once, a rolling update, and the masters at rest; for each system in turn.

mod churn;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use http::Method;
use keelstone_agent::constants::PODS_MAX;
use keelstone_bench::{report::Table, usage::cpu_time};
use keelstone_chaos_bed::{Launch, shell};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    constants::IMAGE,
    failure::{Failure, Outcome},
    http_client::Connection,
    machines::{
        Machines, Peers, Process,
        lease::LEASES,
        workload::{PROBE, collection, create, create_namespace, deployments},
    },
    story::items,
};

const PODS_A_DEPLOYMENT: u32 = 1_000;
/// For each step.
const STEP_MAX: Duration = Duration::from_secs(1_800);
/// After the last step, until the masters count as at rest.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// A step is polled after this share of its time so far: a list of 5,000 nodes costs as much as many pods.
const POLL_SHARE: f64 = 0.02;
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
/// No rate limit, and no exit when an overloaded API server delays the renewal of a Lease.
const UNTHROTTLED: &[&str] = &[
    "--kube-api-qps=1000000",
    "--kube-api-burst=1000000",
    "--leader-elect-lease-duration=300s",
    "--leader-elect-renew-deadline=240s",
];

#[derive(Args)]
#[command(args_override_self = true)]
pub struct ScaleArguments {
    #[command(flatten)]
    peers: Peers,
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    masters: u8,
    #[arg(long, default_value_t = 1_000)]
    nodes: u32,
    #[arg(long, default_value_t = 30_000, value_parser = clap::value_parser!(u32).range(1..))]
    pods: u32,
    /// For how long the cluster is measured at rest; 0: not at all.
    #[arg(long, default_value_t = 30)]
    rest_s: u64,
    /// For how long pods come and go afterwards, while the memory, files, tasks and disk of a master are shown.
    #[arg(long, default_value_t = 0)]
    churn_minutes: u32,
    /// At the end, restarts the masters in turn and repeats the rolling update.
    #[arg(long)]
    restart: bool,
    /// Where the logs are kept.
    #[arg(long, default_value = "run/scale")]
    folder: PathBuf,
}

/// A name, a unit and a value.
type Figure = (&'static str, &'static str, f64);

/// The processor time that the masters and the nodes have used so far.
struct Used {
    at: Instant,
    masters: Duration,
    nodes: Duration,
}

struct Scale {
    machines: Machines,
    connection: Connection,
    nodes: Process,
    figures: Vec<Figure>,
}

pub async fn scale(keelstone: &Path, arguments: &ScaleArguments, work: &Path) -> Outcome<()> {
    let (ScaleArguments { masters, nodes, pods, .. }, mut results) = (arguments, Vec::new());
    check_room(*nodes, *pods)?;
    for (system, mut layout) in arguments.peers.systems(keelstone)? {
        println!("== {system}");
        layout.masters = (*masters).into();
        layout.kubernetes.iter_mut().for_each(|kubernetes| kubernetes.candidate_flags = UNTHROTTLED);
        let machines = Machines::start(layout, &work.join(system), &arguments.folder.join(system)).await?;
        results.push((system, Scale::measure(machines, arguments).await?));
    }
    let systems = Vec::from_iter(results.iter().map(|(system, _)| *system));
    println!("\n| masters: {masters}, nodes: {nodes}, pods: {pods} | {} |\n|---|---|", systems.join(" / "));
    let mut table = Table::new(systems, String::new());
    for (row, (name, unit, _)) in results[0].1.iter().enumerate() {
        table.add_figure((*name).into(), unit, &Vec::from_iter(results.iter().map(|(_, figures)| figures[row].2)));
    }
    Ok(())
}

/// Pods that fit on no node would be waited for until the step's time-out.
fn check_room(nodes: u32, pods: u32) -> Outcome<()> {
    let nodes_min = (pods as usize).div_ceil(PODS_MAX);
    match nodes as usize >= nodes_min {
        true => Ok(()),
        false => {
            Err(Failure::impossible(format!("a node takes {PODS_MAX} pods: {pods} pods need --nodes {nodes_min}")))
        }
    }
}

/// The nodes call the masters directly, each with a certificate of its own.
fn start_nodes(machines: &Machines, nodes: u32) -> Outcome<Process> {
    let (program, pki) = (machines.layout.keelstone.clone(), machines.pki.display());
    let mut arguments =
        vec!["hollow".into(), format!("--nodes={nodes}"), format!("--kubeconfig={pki}/admin.kubeconfig")];
    // No container of these pods ends, and the nodes share their processors with the masters.
    arguments.push("--observe-every-ms=60000".into());
    match shell(&[&program.display().to_string(), "hollow", "--help"])?.contains("--pki-dir") {
        true => arguments.push(format!("--pki-dir={pki}")),
        false => println!("this release's nodes are administrators, which spares it authorization and flow control"),
    }
    Process::start(None, &Launch { program, arguments }, "hollow", &machines.logs)
}

impl Scale {
    async fn measure(machines: Machines, arguments: &ScaleArguments) -> Outcome<Vec<Figure>> {
        let endpoint = machines.endpoint("m1");
        create_namespace(&endpoint, PROBE).await?;
        let nodes = start_nodes(&machines, arguments.nodes)?;
        let mut scale = Self { machines, connection: Connection::new(&endpoint), nodes, figures: Vec::new() };
        let terms = scale.terms().await?;
        scale.nodes(arguments.nodes).await?;
        scale.pods(arguments.pods).await?;
        scale.update("2", "rolling update of one Deployment").await?;
        if arguments.rest_s > 0 {
            scale.rest(Duration::from_secs(arguments.rest_s)).await;
        }
        if arguments.churn_minutes > 0 {
            scale.churn(Duration::from_secs(60) * arguments.churn_minutes).await?;
        }
        let changes = scale.terms().await? - terms;
        scale.figures.push(("changes of leader", "count", changes as f64));
        if arguments.restart {
            scale.restart().await?;
            scale.update("3", "rolling update after the restart").await?;
        }
        scale.nodes.kill().await?;
        scale.machines.remove().await?;
        Ok(scale.figures)
    }

    async fn nodes(&mut self, nodes: u32) -> Outcome<()> {
        let before = self.used();
        let ready = |list: &Value| items(list).filter(|node| is_ready(node)).count() as u64;
        self.until("nodes are ready", "/api/v1/nodes?resourceVersion=0", nodes.into(), ready).await?;
        self.tell(&format!("{nodes} nodes are ready"), &before);
        self.machines.come_to_rest().await;
        Ok(())
    }

    async fn pods(&mut self, pods: u32) -> Outcome<()> {
        let requests_before = self.requests().await?;
        let (before, bytes_before) = (self.used(), self.machines.resident_bytes() as f64);
        for number in 0..pods.div_ceil(PODS_A_DEPLOYMENT) {
            let body = deployment(number, PODS_A_DEPLOYMENT.min(pods - number * PODS_A_DEPLOYMENT));
            create(&self.connection.endpoint, &deployments(), &body).await?;
        }
        self.until("pods run", &deployments(), pods.into(), ready_replicas).await?;
        let pods = f64::from(pods);
        let rate = pods / before.at.elapsed().as_secs_f64();
        self.tell(&format!("{pods} pods run, {rate:.0} a second"), &before);
        // Events may still be on their way, and are a part of the cost.
        self.machines.come_to_rest().await;
        let ([_, masters_s, nodes_s], bytes) = (self.since(&before), self.machines.resident_bytes() as f64);
        let events = self.get(&format!("{}?limit=1", collection("events"))).await?;
        let requests = self.requests().await? - requests_before;
        self.figures.extend([
            ("from Deployment to Running", "pods/s", rate),
            ("masters' CPU time for a pod", "ms", 1e3 * masters_s / pods),
            ("nodes' CPU time for a pod", "ms", 1e3 * nodes_s / pods),
            ("requests for a pod", "count", requests / pods),
            ("Events for a pod", "count", events["metadata"]["remainingItemCount"].as_f64().unwrap_or(0.0) / pods),
            ("memory of the largest master", "MB", bytes / 1e6),
            ("its growth for a pod", "KB", (bytes - bytes_before) / 1e3 / pods),
        ]);
        Ok(())
    }

    /// Replaces all pods of one Deployment.
    async fn update(&mut self, version: &str, row: &'static str) -> Outcome<()> {
        let (before, path) = (self.used(), format!("{}/scale-0", deployments()));
        let patch = json!({"spec": {"template": {"metadata": {"labels": {"version": version}}}}});
        let changed = self.connection.send(Method::PATCH, &path, Some(&patch), STEP_MAX).await;
        let changed = changed.success().map_err(Failure::Broken)?;
        let (generation, replicas) = (&changed["metadata"]["generation"], &changed["spec"]["replicas"]);
        let is_done = |status: &Value| {
            status["observedGeneration"] == *generation
                && ["replicas", "updatedReplicas", "readyReplicas"].iter().all(|count| status[count] == *replicas)
        };
        self.until("updates have ended", &path, 1, |deployment| is_done(&deployment["status"]).into()).await?;
        self.tell(&format!("a rolling update of {replicas} pods"), &before);
        self.figures.push((row, "s", before.at.elapsed().as_secs_f64()));
        Ok(())
    }

    /// Afterwards the nodes resume their watches from versions that are older than the masters' caches.
    async fn restart(&mut self) -> Outcome<()> {
        let begun = Instant::now();
        for master in self.machines.masters.clone() {
            self.machines.stop(&master).await?;
            self.machines.start_host(&master).await?;
        }
        println!("scale: the masters are restarted: {:.1?}", begun.elapsed());
        self.figures.push(("restart of all masters", "s", begun.elapsed().as_secs_f64()));
        self.connection = Connection::new(&self.connection.endpoint);
        Ok(())
    }

    async fn rest(&mut self, length: Duration) {
        sleep(SETTLE_TIME).await;
        let before = self.used();
        sleep(length).await;
        self.tell("at rest", &before);
        let [seconds, masters_s, nodes_s] = self.since(&before);
        self.figures.push(("masters' CPU time when idle", "ms/s", 1e3 * masters_s / seconds));
        self.figures.push(("nodes' CPU time when idle", "ms/s", 1e3 * nodes_s / seconds));
    }

    /// The requests that all masters have answered.
    async fn requests(&self) -> Outcome<f64> {
        let mut requests = 0.0;
        for master in &self.machines.masters {
            let metrics = Connection::new(&self.machines.endpoint(master)).get("/metrics", STEP_MAX).await;
            requests += sum(&metrics.success().map_err(Failure::Broken)?, "apiserver_request_total");
        }
        Ok(requests)
    }

    /// The sum of the terms of the store, the scheduler and the controllers.
    async fn terms(&mut self) -> Outcome<u64> {
        let mut terms = self.machines.store_leader().await?.term;
        for name in LEASES {
            let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}");
            self.until("leaders are elected", &path, 1, |_| 1).await?;
            terms += self.get(&path).await?["spec"]["leaseTransitions"].as_u64().unwrap_or(0);
        }
        Ok(terms)
    }

    async fn get(&mut self, path: &str) -> Outcome<Value> {
        self.connection.get(path, STEP_MAX).await.success().map_err(Failure::Broken)
    }

    /// Polls `path` until `count` reaches `goal`.
    async fn until(&mut self, what: &str, path: &str, goal: u64, count: impl Fn(&Value) -> u64) -> Outcome<()> {
        let (begun, mut shown) = (Instant::now(), Instant::now());
        loop {
            let asked = Instant::now();
            let progress = match self.get(path).await.map(|value| count(&value)) {
                Ok(count) if count >= goal => return Ok(()),
                Ok(count) => format!("{count} of {goal} {what} after {:.0?}", begun.elapsed()),
                Err(failure) => failure.text().to_owned(),
            };
            if begun.elapsed() > STEP_MAX || self.nodes.has_exited() {
                return Err(Failure::broken(format!("{progress}; the logs are in {}", self.machines.logs.display())));
            }
            if shown.elapsed() > PROGRESS_INTERVAL {
                println!("  {progress}");
                shown = Instant::now();
            }
            sleep(POLL_INTERVAL_MIN.max(asked.elapsed()).max(begun.elapsed().mul_f64(POLL_SHARE))).await;
        }
    }

    fn used(&self) -> Used {
        Used { at: Instant::now(), masters: self.machines.cpu_time(), nodes: cpu_time(self.nodes.pid()) }
    }

    /// Seconds: by the clock, of the masters, and of the nodes.
    fn since(&self, before: &Used) -> [f64; 3] {
        let now = self.used();
        [now.at - before.at, now.masters.saturating_sub(before.masters), now.nodes.saturating_sub(before.nodes)]
            .map(|time| time.as_secs_f64())
    }

    fn tell(&self, what: &str, before: &Used) {
        let ([seconds, masters_s, nodes_s], mb) = (self.since(before), self.machines.resident_bytes() / 1_000_000);
        println!(
            "scale: {what}: {seconds:.1} s; CPU time: masters {masters_s:.1} s, nodes {nodes_s:.1} s; memory of the largest master {mb} MB"
        );
    }
}

fn ready_replicas(deployments: &Value) -> u64 {
    items(deployments).filter_map(|one| one["status"]["readyReplicas"].as_u64()).sum()
}

/// The sum of all series of a metric in the text of `/metrics`.
fn sum(metrics: &Value, name: &str) -> f64 {
    let series =
        metrics.as_str().unwrap_or_default().lines().filter(|line| line.split([' ', '{']).next() == Some(name));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

/// Ready, and without the taint of a new node.
fn is_ready(node: &Value) -> bool {
    let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
    node["spec"]["taints"][0].is_null()
        && conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

fn deployment(number: u32, replicas: u32) -> Value {
    let name = format!("scale-{number}");
    let labels = json!({"app": name});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "labels": labels},
        "spec": {
            "replicas": replicas, "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "terminationGracePeriodSeconds": 0,
                    "containers": [{"name": "app", "image": IMAGE, "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}}],
                },
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_that_fit_on_no_node_are_refused_before_the_start() {
        assert!(check_room(40, 4_400).is_ok());
        assert_eq!(check_room(40, 4_401).unwrap_err().text(), "a node takes 110 pods: 4401 pods need --nodes 41");
    }
}
