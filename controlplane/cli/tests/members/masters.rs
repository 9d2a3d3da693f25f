//! Whole masters: store, API server, scheduler and controllers in one process each.

use std::{
    fs,
    io::Write,
    net::TcpStream,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use keelstone_env::{ClientTls, Env, TlsConnector};
use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Runtime,
};

use crate::{
    common::{Running, eventually, fails, free_address, ok, refuses, run},
    etcdctl::Ctl,
};

pub const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Three masters without workers, as `keelstone up` makes them; stopped with the test.
pub struct Cluster {
    dir: TempDir,
    runtime: Runtime,
    admin: Arc<dyn TlsConnector>,
}

impl Cluster {
    /// Starts the cluster that `dir` has, or a new one.
    pub fn up_in(dir: TempDir) -> Self {
        start(dir.path());
        Self::running_in(dir)
    }

    /// Starts a new cluster of one master.
    pub fn of_one() -> Self {
        let dir = TempDir::new().unwrap();
        start_masters(dir.path(), "1");
        Self::running_in(dir)
    }

    pub fn running_in(dir: TempDir) -> Self {
        let read = |name: &str| fs::read_to_string(dir.path().join("pki").join(name)).unwrap();
        let identity = Some((read("admin.crt"), read("admin.key")));
        let tls = ClientTls { ca: read("ca.crt"), identity, alpn: vec!["http/1.1".into()] };
        let admin = Env::os().tls().client(&tls).unwrap();
        Self { runtime: Runtime::new().unwrap(), admin, dir }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A port of a master, by its number and the port's name.
    pub fn port(&self, master: usize, name: &str) -> u16 {
        let spec: Value = serde_json::from_str(&fs::read_to_string(self.path("cluster.json")).unwrap()).unwrap();
        spec["masters"][master][name].as_u64().and_then(|port| port.try_into().ok()).unwrap()
    }

    /// Ends these parts by SIGKILL.
    pub fn kill(&self, names: &[&str]) {
        ok(&[&["kill", "--dir", self.dir.path().to_str().unwrap()], names].concat());
    }

    /// The flags that lead a tool to a master's member of the store.
    pub fn store_flags(&self, master: usize) -> Vec<String> {
        let file = |flag: &str, name: &str| format!("--{flag}={}", self.path("pki").join(name).display());
        let endpoints = format!("--endpoints=127.0.0.1:{}", self.port(master, "store_client_port"));
        vec![
            endpoints,
            file("cacert", "store-ca.crt"),
            file("cert", "store-client.crt"),
            file("key", "store-client.key"),
        ]
    }

    /// The process id of a part that runs.
    pub fn pid(&self, name: &str) -> i32 {
        let started = fs::read_to_string(self.path("pids").join(format!("{name}.pid"))).unwrap();
        serde_json::from_str::<Value>(&started).unwrap()["pid"].as_i64().unwrap().try_into().unwrap()
    }

    /// The command line of a part that runs, without the program.
    pub fn arguments(&self, name: &str) -> Vec<String> {
        let pid = self.pid(name);
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
        line.trim_end_matches('\0').split('\0').skip(1).map(str::to_owned).collect()
    }

    /// The answer of a master's API server; empty if it gives none.
    pub fn ask(&self, master: usize, method: &str, path: &str, body: &str) -> String {
        let port = self.port(master, "api_port");
        let exchange = async {
            let io = Env::os().net().connect("127.0.0.1", port).await?;
            let mut io = self.admin.connect(io, "127.0.0.1").await?.io;
            let length = body.len();
            let head =
                format!("{method} {path} HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {length}");
            io.write_all(format!("{head}\r\nhost: master\r\n\r\n{body}").as_bytes()).await?;
            let mut answer = Vec::new();
            // It may end the connection without TLS's farewell.
            let _ = io.read_to_end(&mut answer).await;
            std::io::Result::Ok(String::from_utf8_lossy(&answer).into_owned())
        };
        let limited = async { tokio::time::timeout(Duration::from_secs(15), exchange).await };
        self.runtime.block_on(limited).ok().and_then(Result::ok).unwrap_or_default()
    }

    pub fn creates(&self, master: usize, name: &str) -> bool {
        let object = format!(r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"{name}"}}}}"#);
        let answer = self.ask(master, "POST", CONFIG_MAPS, &object);
        // Shown if the test fails.
        println!("{name} at master {master}: {answer}");
        answer.contains(" 201 ")
    }

    /// Creates and deletes a ConfigMap. Returns the revision to which `undo` must go to restore it.
    pub fn create_and_delete(&self, name: &str) -> String {
        let path = format!("{CONFIG_MAPS}/{name}");
        eventually("the object is created", || self.creates(0, name));
        let created = self.get(0, &path).unwrap();
        self.ask(0, "DELETE", &path, "");
        assert_eq!(self.get(0, &path).unwrap()["reason"], "NotFound");
        created["metadata"]["resourceVersion"].as_str().unwrap().to_owned()
    }

    pub fn get(&self, master: usize, path: &str) -> Option<Value> {
        serde_json::from_str(self.ask(master, "GET", path, "").split_once("\r\n\r\n")?.1).ok()
    }

    /// The ConfigMaps that a master knows.
    fn objects(&self, master: usize) -> Option<Value> {
        Some(self.get(master, CONFIG_MAPS)?["items"].take()).filter(Value::is_array)
    }

    /// Whether all three are ready and answer with the same objects, `name` among them.
    pub fn agree(&self, name: &str) -> bool {
        if !(0..3).all(|master| self.ask(master, "GET", "/readyz", "").contains(" 200 ")) {
            return false;
        }
        let [first, second, third] = [0, 1, 2].map(|master| self.objects(master));
        first == second && second == third && first.is_some_and(|objects| objects.to_string().contains(name))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        run(&["down", "--dir", self.dir.path().to_str().unwrap()]);
    }
}

/// Starts what does not run, and waits until all are ready.
pub fn start(dir: &Path) {
    match dir.join("cluster.json").exists() {
        true => drop(ok(&["up", "--dir", dir.to_str().unwrap(), "--port", "0"])),
        false => start_masters(dir, "3"),
    }
}

fn start_masters(dir: &Path, masters: &str) {
    let dir = dir.to_str().unwrap();
    ok(&["up", "--dir", dir, "--masters", masters, "--workers", "0", "--port", "0", "--runtime", "hollow"]);
}

#[test]
fn a_master_whose_disk_is_lost_is_replaced() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let account = cluster.get(0, "/api/v1/namespaces/default/serviceaccounts/default").unwrap();
    assert_eq!(account["kind"], "ServiceAccount", "`up` waits until pods are taken");
    assert!(cluster.creates(2, "before"));
    let mut arguments = cluster.arguments("m3");
    cluster.kill(&["m3"]);
    fs::remove_dir_all(cluster.path("m3")).unwrap();

    let store = cluster.store_flags(0);
    let replace = [&["store", "member", "replace", "m3"], &words(&store)[..]].concat();
    // Until it has been silent for a moment it counts as answering.
    eventually("the lost master's member is replaced", || run(&replace).status.success());
    assert!(cluster.creates(0, "meanwhile"));

    arguments.extend(["--initial-cluster-state", "existing"].map(str::to_owned));
    let successor = Running::start(&words(&arguments));
    eventually("all three answer with the same objects", || cluster.agree("meanwhile"));
    assert!(cluster.creates(2, "after"));

    // From then on it is started as ever.
    successor.signal(Signal::SIGTERM);
    start(cluster.dir.path());
    eventually("they still do", || cluster.agree("after"));
}

#[test]
fn masters_that_restart_in_turn_take_a_new_election_timeout() {
    let Some(etcdctl) = Ctl::find(&[]) else { return };
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let etcdctl = etcdctl.with(&cluster.store_flags(0));
    // The shortest lease is one and a half election time-outs, and 2 s at least.
    let shortest_lease = || etcdctl.run(&["lease", "grant", "1"]);
    assert!(shortest_lease().contains("TTL(2s)"));
    let mut restarted = Vec::new();
    for (master, name) in ["m1", "m2", "m3"].into_iter().enumerate() {
        let arguments = cluster.arguments(name);
        cluster.kill(&[name]);
        let with = |flag| [words(&arguments), vec![flag]].concat();
        assert!(fails(&with("--heartbeat-interval=200")).contains("--election-timeout[600ms] should be at least"));
        restarted.push(Running::start(&with("--election-timeout=2000")));
        eventually("all three take a write, whatever their time-outs", || {
            cluster.creates(master, name);
            cluster.agree(&format!(r#""name":"{name}""#))
        });
    }
    assert!(shortest_lease().contains("TTL(3s)"));
}

pub fn words(arguments: &[String]) -> Vec<&str> {
    arguments.iter().map(String::as_str).collect()
}

/// Gives `flag` another value, and returns the old one.
pub fn replace_value(arguments: &mut [String], flag: &str, value: impl FnOnce(&str) -> String) -> String {
    let at = arguments.iter().position(|argument| argument == flag).unwrap() + 1;
    let new = value(&arguments[at]);
    std::mem::replace(&mut arguments[at], new)
}

#[test]
fn a_master_founds_no_second_cluster_by_mistake_and_no_agent_follows_one() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let (kubeconfig, root) = (cluster.path("kubeconfig"), cluster.path("w1"));
    let port = free_address().rsplit_once(':').unwrap().1.to_owned();
    let (kubeconfig, root) = (kubeconfig.to_str().unwrap(), root.to_str().unwrap());
    let files = ["--kubeconfig", kubeconfig, "--root-dir", root, "--runtime", "hollow"];
    let agent = [&["agent", "--name", "w1", "--address", "127.0.0.1", "--port", &port][..], &files].concat();
    let has_node = |master| cluster.get(master, "/api/v1/nodes/w1").is_some_and(|node| node["kind"] == "Node");
    let running = Running::start(&agent);
    eventually("the node registers", || has_node(0));
    eventually("the master has recorded its membership", || cluster.path("pki/m1.member").exists());

    // The flags of a founder whose fellows have all been replaced.
    let mut arguments = cluster.arguments("m1");
    replace_value(&mut arguments, "--initial-cluster", |all| all.split(',').next().unwrap().to_owned());
    cluster.kill(&["m1", "m2", "m3"]);
    drop(running);
    fs::remove_dir_all(cluster.path("m1")).unwrap();
    assert!(refuses(&words(&arguments)).contains("To create a new, empty cluster, remove"));

    fs::remove_file(cluster.path("pki/m1.member")).unwrap();
    let _second = Running::start(&words(&arguments));
    eventually("the new cluster takes writes", || cluster.creates(0, "second"));
    let running = Running::start(&agent);
    std::thread::sleep(Duration::from_secs(3));
    assert!(!has_node(0), "the agent has gone over to another cluster");
    drop(running);
    fs::remove_file(cluster.path("w1/cluster-uid")).unwrap();
    let _running = Running::start(&agent);
    eventually("the node moves on purpose", || has_node(0));
}

/// The answer of a server without TLS; nothing if there is none.
fn page(address: &str, path: &str) -> String {
    let answer = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(15)))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        std::io::read_to_string(stream)
    };
    answer().unwrap_or_default()
}

#[test]
fn a_master_reports_the_build_of_its_program() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let (version, metrics) = (cluster.get(0, "/version").unwrap(), cluster.ask(0, "GET", "/metrics", ""));
    let metric = metrics.lines().find(|line| line.starts_with("kubernetes_build_info{")).unwrap();
    for (field, label, value) in [
        ("gitVersion", "git_version", concat!("v1.37.0+keelstone.", env!("CARGO_PKG_VERSION"))),
        ("gitCommit", "git_commit", env!("BUILT_KEELSTONE_COMMIT")),
        ("buildDate", "build_date", env!("BUILT_KEELSTONE_COMMIT_DATE")),
    ] {
        assert_eq!(version[field], value);
        assert!(metric.contains(&format!("{label}=\"{value}\"")), "{metric}");
    }
}

#[test]
fn scheduler_and_controllers_by_themselves_serve_health_and_metrics() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let kubeconfig = cluster.path("kubeconfig");
    for command in ["scheduler", "controller-manager"] {
        // Masters are ready before they have taken the lease, and the candidate could take it first.
        let lease = format!("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-{command}");
        eventually("a master has the lease", || {
            cluster.get(0, &lease).is_some_and(|lease| lease["spec"]["holderIdentity"].is_string())
        });
        let address = free_address();
        let arguments = [command, "--kubeconfig", kubeconfig.to_str().unwrap(), "--listen-status", &address];
        let candidate = Running::start(&arguments);
        let waits = format!("leader_election_master_status{{name=\"kube-{command}\"}} 0");
        eventually("the candidate says that it does not lead", || page(&address, "/metrics").contains(&waits));
        assert!(
            page(&address, "/metrics").contains(&format!("keelstone_part_restarts_total{{part=\"kube-{command}\"}} 0"))
        );
        for (path, code) in [("/healthz", 200), ("/livez", 200), ("/readyz", 200), ("/other", 404)] {
            assert!(page(&address, path).starts_with(&format!("HTTP/1.0 {code}")), "{path}");
        }
        assert!(fails(&arguments).contains("--listen-status"), "the address is taken");
        assert!(candidate.signal(Signal::SIGTERM).success());
    }
}
