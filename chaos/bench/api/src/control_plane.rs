//! The control planes that are measured: real processes on free ports, with the same certificates.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use base64::{Engine, prelude::BASE64_STANDARD as STANDARD};
use keelstone_bench::{
    Failure, Outcome, io,
    load::Servers,
    process::{Process, free_ports},
    usage,
};
use keelstone_e2e::kube_apiserver;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    client::{Access, Client, JSON},
    constants::START_TIME_MAX,
};

/// One control plane at work; it ends with this value.
pub struct ControlPlane {
    pub access: Access,
    pub pki: PathBuf,
    pids: Vec<u32>,
    _running: Running,
}

#[allow(dead_code)] // held for its end
enum Running {
    Keelstone(Keelstone),
    Kubernetes(kube_apiserver::Servers),
}

/// A cluster that `keelstone up` made.
struct Keelstone {
    program: PathBuf,
    dir: PathBuf,
}

impl Drop for Keelstone {
    fn drop(&mut self) {
        let ended = Command::new(&self.program).arg("down").arg("--dir").arg(&self.dir).output();
        if !ended.is_ok_and(|output| output.status.success()) {
            eprintln!("api-bench: `keelstone down --dir {}` failed", self.dir.display());
        }
    }
}

impl ControlPlane {
    /// One master in `dir`, and workers with containers.
    pub async fn keelstone(program: &Path, dir: &Path, workers: usize) -> Outcome<Self> {
        Self::masters(program, dir, 1, workers).await
    }

    /// The same with any number of masters; clients call the first.
    pub async fn masters(program: &Path, dir: &Path, masters: usize, workers: usize) -> Outcome<Self> {
        let running = Keelstone { program: program.to_owned(), dir: dir.to_owned() };
        let mut up = Command::new(program);
        up.arg("up").arg("--dir").arg(dir).args([
            "--masters",
            &masters.to_string(),
            "--port",
            "0",
            "--default-timings",
        ]);
        up.args(["--workers", &workers.to_string(), "--runtime", if workers == 0 { "hollow" } else { "cri" }]);
        // The peer has no backup either. Not as a flag, which an older baseline would refuse.
        up.env("KEELSTONE_UP_HISTORY", "false");
        let said = io(format!("starting {}", program.display()), up.output())?;
        if !said.status.success() {
            return Err(Failure::Failed(format!("keelstone up: {}", String::from_utf8_lossy(&said.stderr))));
        }
        let cluster = read_json(&dir.join("cluster.json"))?;
        let number = |value: &Value| value.as_u64().and_then(|number| u32::try_from(number).ok()).unwrap_or(0);
        let master = &cluster["masters"][0];
        let port = u16::try_from(number(&master["api_port"])).unwrap_or(0);
        let access = access(master["address"].as_str().unwrap_or("127.0.0.1"), port, &dir.join("pki"))?;
        let pid = |master| Ok(number(&read_json(&dir.join(format!("pids/m{master}.pid")))?["pid"]));
        let pids = (1..=masters).map(pid).collect::<Outcome<_>>()?;
        Self { access, pki: dir.join("pki"), pids, _running: Running::Keelstone(running) }.ready().await
    }

    /// kube-apiserver on an etcd of its own, with the certificates in `pki`.
    pub async fn kubernetes(kube_apiserver: &Path, etcd: &Path, dir: &Path, pki: &Path) -> Outcome<Self> {
        let (ports, flags) = (free_ports(3)?, kube_apiserver::certificate_flags(pki, "m1"));
        let ports = [ports[0], ports[1], ports[2]];
        let servers = kube_apiserver::Servers::start(kube_apiserver, etcd, dir, pki, ports, &flags)
            .map_err(|failure| Failure::Failed(failure.text().into()))?;
        let ((host, port), pids) = (servers.address(), servers.pids().into());
        let running = Running::Kubernetes(servers);
        Self { access: access(host, port, pki)?, pki: pki.to_owned(), pids, _running: running }.ready().await
    }

    /// Starts a program with an administrator's kubeconfig; that file and the program's log are in `dir`.
    pub fn start_client(&self, mut command: Command, pki: &Path, dir: &Path) -> Outcome<Process> {
        let kubeconfig = dir.join("kubeconfig");
        io(kubeconfig.display().to_string(), std::fs::write(&kubeconfig, self.kubeconfig(pki)?))?;
        command.arg("--kubeconfig").arg(&kubeconfig);
        Process::start(command, &dir.join("client.log"))
    }

    /// From now on the figures of the control plane contain this process.
    pub fn count_in(&mut self, process: &Process) {
        self.pids.push(process.pid());
    }

    /// The administrator's way to the API, as a kubeconfig; `pki` holds the certificates.
    pub fn kubeconfig(&self, pki: &Path) -> Outcome<String> {
        let file = |name: &str| text(&pki.join(name)).map(|text| STANDARD.encode(text));
        let user =
            json!({"client-certificate-data": file("super-admin.crt")?, "client-key-data": file("super-admin.key")?});
        let server = format!("https://{}", self.access.address());
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "bench",
            "clusters": [{"name": "bench", "cluster": {"server": server, "certificate-authority-data": file("ca.crt")?}}],
            "users": [{"name": "bench", "user": user}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}],
        });
        Ok(config.to_string())
    }

    async fn ready(self) -> Outcome<Self> {
        let end = Instant::now() + START_TIME_MAX;
        loop {
            let asked = async { Client::open(&self.access).await?.get("/readyz", JSON).await };
            match asked.await {
                Ok(_) => return Ok(self),
                Err(failure) if Instant::now() > end => return Err(failure),
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
    }
}

impl Servers for ControlPlane {
    fn cpu_time(&self) -> Duration {
        self.pids.iter().map(|pid| usage::cpu_time(*pid)).sum()
    }

    /// Of all processes together.
    fn resident_bytes(&self) -> u64 {
        self.pids.iter().map(|pid| usage::resident_bytes(*pid)).sum()
    }
}

fn text(path: &Path) -> Outcome<String> {
    io(path.display().to_string(), std::fs::read_to_string(path))
}

pub fn read_json(path: &Path) -> Outcome<Value> {
    serde_json::from_str(&text(path)?).map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))
}

/// The administrator's way to the API.
fn access(host: &str, port: u16, pki: &Path) -> Outcome<Access> {
    Access::new(
        (host, port),
        text(&pki.join("ca.crt"))?,
        text(&pki.join("super-admin.crt"))?,
        text(&pki.join("super-admin.key"))?,
    )
}
