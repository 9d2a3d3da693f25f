//! A cluster of `keelstone up` with two workers, on one of which a kubelet replaces the agent. Each worker has its own
//! containerd, network namespace, directories and parent cgroup.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use keelstone_chaos_bed::{Failure, Outcome, interrupt::ends_with_us, shell};
use keelstone_client::{Client, DeleteOptions, DynamicApi, TcpOptions};
use keelstone_e2e::kube_apiserver::stop;
use keelstone_env::{ClientTls, Env};
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::generate::CATALOG;
use crate::plain::items;

pub(super) const OUR_NODE: &str = "w1";
pub(super) const THEIR_NODE: &str = "w2";
pub(super) const CGROUPS: &str = "/sys/fs/cgroup";
/// Has the directory `TAG-NODE` for each containerd, where the tag identifies the cluster.
const RUNTIMES: &str = "/run/keelstone";
const API_ADDRESS: &str = "127.0.0.1:6443";
const START_TIME_MAX: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How many of the kubelet's last lines an error quotes.
const LOG_LINES_MAX: usize = 20;

pub(super) struct Cluster {
    client: Client,
    tag: String,
    _processes: Processes,
}

struct Processes {
    keelstone: String,
    directory: String,
    kubelet: Option<Child>,
}

impl Cluster {
    pub async fn start(keelstone: &Path, kubelet: &Path, directory: &Path) -> Outcome<Self> {
        shell(&["sh", "-c", include_str!("prepare.sh")])?;
        let [keelstone, name] = [keelstone, directory].map(|path| path.display().to_string());
        let mut processes = Processes { keelstone, directory: name, kubelet: None };
        let shape = ["--masters=1", "--workers=2", "--runtime=cri", "--default-timings", "--ingress-workers"];
        processes.keelstone("up", &shape)?;
        processes.keelstone("kill", &[THEIR_NODE])?;

        let client = administrator(&directory.join("pki"))?;
        let classes = client.dynamic(&GroupVersionResource::new("node.k8s.io", "v1", "runtimeclasses"));
        classes.create(&CATALOG.runtime_class.clone().into()).await.map_err(io::Error::other)?;
        let nodes = api(&client, "nodes");
        let replaced = json!(nodes.get(THEIR_NODE).await.map_err(io::Error::other)?);
        let address = items(&replaced["status"]["addresses"]).find(|address| address["type"] == "InternalIP");
        let address = address.and_then(|address| address["address"].as_str()).unwrap_or_default();
        nodes.delete(THEIR_NODE, &DeleteOptions::default()).await.map_err(io::Error::other)?;
        let (tag, log) = (tag()?, directory.join("kubelet.log"));
        let child = processes.kubelet.insert(start_kubelet(kubelet, directory, &tag, address, &log)?);
        let begun = Instant::now();
        while !nodes.get(THEIR_NODE).await.is_ok_and(|node| is_ready(&json!(node))) {
            if child.try_wait()?.is_some() || begun.elapsed() > START_TIME_MAX {
                let last = shell(&["tail", &format!("-n{LOG_LINES_MAX}"), &log.to_string_lossy()])?;
                return Err(Failure::impossible(format!("the kubelet is not ready; its log ends with:\n{last}")));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(Self { client, tag, _processes: processes })
    }

    /// The API of a resource of the core group.
    pub fn api(&self, resource: &str) -> DynamicApi {
        api(&self.client, resource)
    }

    /// Both nodes see this directory.
    pub fn create_directory(path: &str) -> std::io::Result<()> {
        fs::create_dir_all(path)
    }

    /// The file in which containerd keeps the ID of a container's first process.
    pub fn pid_file(&self, node: &str, container_id: &str) -> PathBuf {
        let id = container_id.trim_start_matches("containerd://");
        format!("{RUNTIMES}/{}-{node}/state/io.containerd.runtime.v2.task/k8s.io/{id}/init.pid", self.tag).into()
    }
}

impl Processes {
    fn keelstone(&self, command: &str, arguments: &[&str]) -> Outcome<()> {
        shell(&[&[&self.keelstone, command, "--dir", &self.directory], arguments].concat()).map(drop)
    }
}

/// Processes and mounts end with the namespaces, but only `down` removes the cgroups.
impl Drop for Processes {
    fn drop(&mut self) {
        self.kubelet.iter_mut().for_each(stop);
        if let Err(failure) = self.keelstone("down", &[]) {
            eprintln!("{}", failure.text());
        }
    }
}

fn administrator(pki: &Path) -> Outcome<Client> {
    let read = |name: &str| fs::read_to_string(pki.join(name));
    let identity = Some((read("admin.crt")?, read("admin.key")?));
    let tls = ClientTls { ca: read("ca.crt")?, alpn: vec!["h2".into()], identity };
    Ok(Client::tcp(&Env::os(), TcpOptions::new(vec![API_ADDRESS.to_owned()]).tls(tls))?)
}

fn api(client: &Client, resource: &str) -> DynamicApi {
    client.dynamic(&GroupVersionResource::new("", "v1", resource))
}

fn tag() -> Outcome<String> {
    let mut names = fs::read_dir(RUNTIMES)?.flatten().map(|entry| entry.file_name());
    let tag = names.find_map(|name| Some(name.to_str()?.split_once('-')?.0.to_owned()));
    tag.ok_or_else(|| Failure::impossible(format!("{RUNTIMES} has no containerd")))
}

fn start_kubelet(program: &Path, directory: &Path, tag: &str, address: &str, log: &Path) -> Outcome<Child> {
    let cgroup = format!("keelstone-{tag}/{THEIR_NODE}");
    // With cgroup v1, a kubelet needs its root in every hierarchy, and the agent has created it only in some.
    if !Path::new(CGROUPS).join("cgroup.controllers").exists() {
        fs::read_dir(CGROUPS)?.try_for_each(|hierarchy| fs::create_dir_all(hierarchy?.path().join(&cgroup)))?;
    }
    let config = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": format!("unix://{RUNTIMES}/{tag}-{THEIR_NODE}/containerd.sock"),
        "cgroupDriver": "cgroupfs", "cgroupRoot": format!("/{cgroup}"), "failCgroupV1": false, "failSwapOn": false,
        // Parts of a status follow only at the next sync, by default a minute later.
        "syncFrequency": "2s", "volumeStatsAggPeriod": "10s",
        // With a watch, a mount fails and is reported if the first list takes over a second, as on a busy machine.
        "configMapAndSecretChangeDetectionStrategy": "Cache",
        // As `keelstone up` configures the agent.
        "evictionHard": {"memory.available": "0%"}, "imageGCHighThresholdPercent": 100, "oomScoreAdj": 0,
        "clusterDNS": ["10.96.0.10"], "clusterDomain": "cluster.local", "podPidsLimit": 4096,
        "tlsCertFile": directory.join(format!("pki/{THEIR_NODE}.crt")),
        "tlsPrivateKeyFile": directory.join(format!("pki/{THEIR_NODE}.key")),
        "authentication": {"x509": {"clientCAFile": directory.join("pki/ca.crt")}},
    });
    let (file, log) = (directory.join("kubelet.json"), File::create(log)?);
    fs::write(&file, config.to_string())?;
    let mut command = ends_with_us(Path::new("nsenter"));
    command.arg(format!("--net=/run/netns/ks{tag}-{THEIR_NODE}")).arg("--").arg(program);
    command.arg("--config").arg(file).args(["--hostname-override", THEIR_NODE]);
    // Without it, each status update waits for a DNS lookup that cannot succeed.
    command.args(["--node-ip", address]);
    command.arg("--kubeconfig").arg(directory.join(format!("pki/{THEIR_NODE}.kubeconfig")));
    command.arg("--root-dir").arg(directory.join(THEIR_NODE).join("kubelet"));
    Ok(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?)
}

fn is_ready(node: &Value) -> bool {
    items(&node["status"]["conditions"]).any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}
