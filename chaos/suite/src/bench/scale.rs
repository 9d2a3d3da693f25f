//! A cluster of hollow nodes: pods at once, a rolling update, and the masters at rest.

use std::{
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_bench::usage::cpu_time;
use serde_json::{json, Value};
use tokio::{process::Command, time::sleep};

use crate::{
    cluster::Cluster,
    constants::{IMAGE, REQUEST_MAX},
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint},
    own_cluster::with_cluster_of,
    processes::resident_bytes,
};

const PODS_A_DEPLOYMENT: u32 = 1_000;
/// For each step.
const STEP_MAX: Duration = Duration::from_secs(1_800);
/// After the last step, until the masters count as at rest, and how long they are watched then.
const REST: Duration = Duration::from_secs(15);
const WATCHED: Duration = Duration::from_secs(30);
/// Between two looks. After a slow one the pause is longer: a list of 5,000 nodes costs as much as many pods.
const LOOK_PAUSE_MIN: Duration = Duration::from_millis(500);
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

/// The processor time that the masters and the nodes have used so far.
struct Used {
    at: Instant,
    masters: Duration,
    nodes: Duration,
}

struct Scale {
    cluster: Cluster,
    connection: Connection,
    nodes: u32,
}

pub async fn scale(keelstone: &Path, masters: u32, nodes: u32, pods: u32) -> Outcome<()> {
    let masters = masters.to_string();
    let flags = ["--masters", &masters, "--workers", "0", "--default-timings"];
    with_cluster_of(keelstone, "hollow", &flags, |cluster| async move {
        let log = std::fs::File::create(cluster.dir.join("logs/hollow.log"))?;
        let mut hollow = Command::new(&cluster.keelstone);
        hollow.args(["hollow", "--nodes", &nodes.to_string(), "--kubeconfig"]).arg(cluster.super_admin_kubeconfig());
        // No container of these pods ends, and the nodes share their processors with the masters.
        hollow.args(["--observe-every-ms", "60000"]);
        let hollow = hollow.stdin(Stdio::null()).stderr(log).kill_on_drop(true).spawn()?;
        let pid = hollow.id().unwrap_or(0);
        let connection = Connection::new(&Endpoint::new(&cluster.super_admin()?)?);
        let mut scale = Scale { cluster, connection, nodes: pid };
        scale.nodes(nodes).await?;
        scale.pods(pods).await?;
        scale.update().await?;
        scale.rest().await;
        drop(hollow);
        Ok(())
    })
    .await
}

impl Scale {
    async fn nodes(&mut self, nodes: u32) -> Outcome<()> {
        let before = self.used();
        self.until("the nodes are ready", "/api/v1/nodes?resourceVersion=0", |list| {
            let nodes_ready = list["items"].as_array().into_iter().flatten().filter(|node| is_ready(node)).count();
            (nodes_ready, nodes as usize)
        })
        .await?;
        self.tell(&format!("{nodes} nodes are ready"), &before);
        Ok(())
    }

    async fn pods(&mut self, pods: u32) -> Outcome<()> {
        let before = self.used();
        let deployments = pods.div_ceil(PODS_A_DEPLOYMENT);
        for number in 0..deployments {
            let body = deployment(number, PODS_A_DEPLOYMENT.min(pods - number * PODS_A_DEPLOYMENT));
            let made = self.connection.send(Method::POST, DEPLOYMENTS, Some(&body), REQUEST_MAX).await;
            made.success().map_err(Failure::Broken)?;
        }
        self.until("all pods run", DEPLOYMENTS, |list| {
            let ready = |deployment: &Value| deployment["status"]["readyReplicas"].as_u64().unwrap_or(0);
            let ready: u64 = list["items"].as_array().into_iter().flatten().map(ready).sum();
            (ready as usize, pods as usize)
        })
        .await?;
        let rate = f64::from(pods) / before.at.elapsed().as_secs_f64();
        self.tell(&format!("{pods} pods run, {rate:.0} a second"), &before);
        Ok(())
    }

    /// Replaces all pods of one Deployment.
    async fn update(&mut self) -> Outcome<()> {
        let before = self.used();
        let path = format!("{DEPLOYMENTS}/scale-0");
        let mut deployment = self.connection.get(&path, REQUEST_MAX).await.success().map_err(Failure::Broken)?;
        deployment["spec"]["template"]["metadata"]["labels"]["version"] = "2".into();
        let changed = self.connection.send(Method::PUT, &path, Some(&deployment), REQUEST_MAX).await;
        let changed = changed.success().map_err(Failure::Broken)?;
        let (generation, replicas) = (changed["metadata"]["generation"].clone(), changed["spec"]["replicas"].clone());
        self.until("the update ends", &path, |deployment| {
            let status = &deployment["status"];
            let is_done = status["observedGeneration"] == generation
                && ["replicas", "updatedReplicas", "readyReplicas"].iter().all(|count| status[count] == replicas);
            (usize::from(is_done), 1)
        })
        .await?;
        self.tell(&format!("a rolling update of {replicas} pods"), &before);
        Ok(())
    }

    async fn rest(&mut self) {
        sleep(REST).await;
        let before = self.used();
        sleep(WATCHED).await;
        self.tell("at rest", &before);
    }

    /// Looks at `path` until enough of what `count` counts is there.
    async fn until(&mut self, what: &str, path: &str, count: impl Fn(&Value) -> (usize, usize)) -> Outcome<()> {
        let connection = &mut self.connection;
        let (begun, count) = (Instant::now(), &count);
        loop {
            let asked = Instant::now();
            let (seen, wanted) = match connection.get(path, STEP_MAX).await.success() {
                Ok(value) => count(&value),
                Err(why) if begun.elapsed() > STEP_MAX => return Err(Failure::Broken(why)),
                Err(_) => (0, 1),
            };
            if seen >= wanted {
                return Ok(());
            }
            if begun.elapsed() > STEP_MAX {
                return Err(Failure::broken(format!("{what}: {seen} of {wanted} after {STEP_MAX:?}")));
            }
            sleep(LOOK_PAUSE_MIN.max(asked.elapsed())).await;
        }
    }

    fn used(&self) -> Used {
        let masters = self
            .cluster
            .masters
            .iter()
            .filter_map(|name| self.cluster.pid(name))
            .map(|pid| cpu_time(pid.unsigned_abs()))
            .sum();
        Used { at: Instant::now(), masters, nodes: cpu_time(self.nodes) }
    }

    fn tell(&self, what: &str, before: &Used) {
        let (now, s) = (self.used(), |time: Duration| time.as_secs_f64());
        let memory = self.cluster.masters.iter().filter_map(|name| self.cluster.pid(name)).filter_map(resident_bytes);
        println!(
            "scale: {what}: {:.1} s; processor time: masters {:.1} s, nodes {:.1} s; memory of the largest master {:.0} MB",
            s(now.at - before.at),
            s(now.masters - before.masters),
            s(now.nodes - before.nodes),
            memory.max().unwrap_or(0) as f64 / 1e6
        );
    }
}

fn is_ready(node: &Value) -> bool {
    let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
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
