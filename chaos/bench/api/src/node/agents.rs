//! The agent beside an unchanged kubelet: one after the other on the same node, with the same containerd.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_bench::{Failure, Outcome, io, process::Process, report::Table, usage};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Contestant, MIB, Plan, SOCKETS};
use crate::{
    client::{Client, JSON},
    constants::{IDLE, REST, START_TIME_MAX},
    control_plane::{ControlPlane, read_json},
};

const WORKER: &str = "w1";
/// Where named network namespaces are files; the worker's is the only one.
const NAMESPACES: &str = "/run/netns";
const PODS: &str = "/api/v1/namespaces/default/pods";
/// An image that every worker has.
const IMAGE: &str = "keelstone.local/busybox:1";
const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Measurements {
    /// From the creation of one pod until it runs.
    single: Vec<Duration>,
    together: Duration,
    together_cpu: Duration,
    idle_cpu: Duration,
    resident_bytes: u64,
}

pub async fn compare(contestants: &[Contestant], plan: &Plan, dir: &Path, table: &mut Table) -> Outcome<()> {
    let keelstone = &contestants[0].program;
    let cluster = dir.join("nodes");
    let plane = ControlPlane::keelstone(keelstone, &cluster, 1).await?;
    let client = Client::open(&plane.access).await?;
    let mut all = Vec::new();
    for contestant in contestants {
        eprintln!("{}:", contestant.name);
        all.push(if contestant.is_ours {
            let agent = read_json(&cluster.join(format!("pids/{WORKER}.pid")))?["pid"].as_u64().unwrap_or(0) as u32;
            let measured = measure(&client, agent, plan).await?;
            let mut end = Command::new(keelstone);
            io("keelstone kill", end.arg("kill").arg("--dir").arg(&cluster).arg(WORKER).output())?;
            measured
        } else {
            let kubelet = start_kubelet(&contestant.program, &cluster, dir)?;
            measure(&client, kubelet.pid(), plan).await?
        });
    }
    let pods = plan.pods;
    let mut add = |name: &str, unit: &str, figure: &dyn Fn(&Measurements) -> f64| {
        table.add_figure(format!("node: {name}"), unit, &all.iter().map(figure).collect::<Vec<_>>());
    };
    add("one pod, median from its creation until it runs", "ms", &|measured| {
        measured.single[measured.single.len() / 2].as_secs_f64() * 1e3
    });
    add(&format!("{pods} pods at once, until all run"), "s", &|measured| measured.together.as_secs_f64());
    add("CPU time for that", "s", &|measured| measured.together_cpu.as_secs_f64());
    add(&format!("CPU time when idle with {pods} pods"), "ms/s", &|measured| {
        measured.idle_cpu.as_secs_f64() * 1e3 / IDLE.as_secs_f64()
    });
    add(&format!("memory with {pods} pods"), "MiB", &|measured| measured.resident_bytes as f64 / MIB);
    Ok(())
}

/// Starts it in the agent's place.
fn start_kubelet(program: &Path, cluster: &Path, dir: &Path) -> Outcome<Process> {
    let plug_ins = "/var/lib/kubelet";
    io(plug_ins, std::fs::create_dir_all(plug_ins))?;
    super::run(&format!("mount -t tmpfs kubelet {plug_ins}"))?;
    let only = |folder: &str| {
        let mut entries = io(folder, std::fs::read_dir(folder))?;
        let entry = entries.next().ok_or_else(|| Failure::Failed(format!("{folder} is empty")))?;
        io(folder, entry.map(|entry| entry.path()))
    };
    let (namespace, socket) = (only(NAMESPACES)?, only(SOCKETS)?.join("containerd.sock"));
    let config = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": format!("unix://{}", socket.display()), "cgroupDriver": "cgroupfs",
        // Machines with the first version of cgroups are refused otherwise.
        "failCgroupV1": false, "failSwapOn": false,
        // All share one disk, which may be full of other things; no registry has the image.
        "evictionHard": {"memory.available": "1Mi"}, "imageGCHighThresholdPercent": 100,
        "authentication": {"anonymous": {"enabled": false}, "x509": {"clientCAFile": cluster.join("pki/ca.crt")}},
        "clusterDNS": ["10.96.0.10"], "clusterDomain": "cluster.local",
    });
    let file = dir.join("kubelet.json");
    io(file.display().to_string(), std::fs::write(&file, config.to_string()))?;
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", namespace.display())).arg("--").arg(program);
    command.arg("--config").arg(file).args(["--hostname-override", WORKER]);
    command.arg("--kubeconfig").arg(cluster.join(format!("pki/{WORKER}.kubeconfig")));
    command.arg("--root-dir").arg(dir.join("kubelet"));
    Process::start(command, &dir.join("kubelet.log"))
}

async fn measure(client: &Client, agent: u32, plan: &Plan) -> Outcome<Measurements> {
    let mut measured = Measurements::default();
    // The first pod waits for the start of the agent as well.
    for round in 0..=plan.single_pods {
        let took = run(client, 1).await?;
        measured.single.extend((round > 0).then_some(took));
        clear(client).await?;
    }
    measured.single.sort_unstable();
    let before = usage::cpu_time(agent);
    measured.together = run(client, plan.pods).await?;
    measured.together_cpu = usage::cpu_time(agent).saturating_sub(before);
    sleep(REST).await;
    let before = usage::cpu_time(agent);
    sleep(IDLE).await;
    measured.idle_cpu = usage::cpu_time(agent).saturating_sub(before);
    measured.resident_bytes = usage::resident_bytes(agent);
    clear(client).await?;
    Ok(measured)
}

/// Creates pods on the worker; returns how long it took until all ran.
async fn run(client: &Client, count: u64) -> Outcome<Duration> {
    let begin = Instant::now();
    for number in 0..count {
        while let Err(failure) = client.send(Method::POST, PODS, JSON, pod(number)).await {
            // A new cluster has no service account yet.
            if begin.elapsed() > REST {
                return Err(failure);
            }
            sleep(POLL).await;
        }
    }
    until(client, begin, "they run", |pods| {
        pods.len() as u64 == count && pods.iter().all(|pod| pod["status"]["phase"] == "Running")
    })
    .await
}

async fn clear(client: &Client) -> Outcome<()> {
    client.send(Method::DELETE, PODS, JSON, json!({"gracePeriodSeconds": 0}).to_string()).await?;
    until(client, Instant::now(), "they are gone", <[Value]>::is_empty).await.map(drop)
}

async fn until(client: &Client, begin: Instant, what: &str, is_so: impl Fn(&[Value]) -> bool) -> Outcome<Duration> {
    while begin.elapsed() < START_TIME_MAX {
        let list: Value = serde_json::from_slice(&client.get(PODS, JSON).await?).unwrap_or_default();
        if list["items"].as_array().is_some_and(|pods| is_so(pods)) {
            return Ok(begin.elapsed());
        }
        sleep(POLL).await;
    }
    Err(Failure::Failed(format!("pods of {WORKER}: not after {START_TIME_MAX:?} that {what}")))
}

fn pod(number: u64) -> String {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": format!("pod-{number}")},
        "spec": {
            "nodeName": WORKER,
            "containers": [{"name": "app", "image": IMAGE, "command": ["sleep", "1000000"]}],
        },
    })
    .to_string()
}
