//! Kubernetes' own API server and controllers, unchanged, on three members of our store, which are killed in turn. Or the
//! reverse: our API server and controllers on three members of etcd.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, Instant},
};

use keelstone_chaos_bed::{Failure, Outcome, shell};
use keelstone_e2e::kube_apiserver::{certificate_flags, etcd_flags, server_flags};
use tokio::{
    process::{Child, Command},
    time::sleep,
};

use crate::cluster::succeed;

/// Of the loopback interface, which is the only way that there is: servers call what objects name. API servers may
/// not be known by an address of 127.0.0.0/8.
const ADDRESS: &str = "192.0.2.1";
/// Only pretends to run containers.
const NODE: &str = "w1";
const MEMBERS: u16 = 3;
/// The run has a network of its own, in which every port is free.
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 3379;
/// From the return of one member to the loss of the next.
const WHOLE_TIME: Duration = Duration::from_secs(10);
const LOST_TIME: Duration = Duration::from_secs(3);
const START_TIME_MAX: Duration = Duration::from_secs(120);

pub struct Kubernetes {
    keelstone: PathBuf,
    programs: PathBuf,
    /// Set for the reverse.
    etcd: Option<PathBuf>,
    dir: PathBuf,
    members: Vec<Child>,
    /// kube-apiserver, kube-controller-manager and our node; they end with this value, as the members do.
    servers: Vec<Child>,
    losses: u32,
}

impl Kubernetes {
    /// Starts all of it, and waits until the API is ready. The process must have a network namespace of its own.
    pub async fn start(keelstone: &Path, programs: &Path, etcd: Option<PathBuf>, work: &Path) -> Outcome<Self> {
        shell(&["ip", "address", "add", &format!("{ADDRESS}/32"), "dev", "lo"])?;
        let dir = work.join("kubernetes");
        // It uses the certificates that `keelstone machines` makes for our machines.
        let mut machines = Command::new(keelstone);
        machines.arg("machines").arg("--dir").arg(&dir);
        machines.arg(format!("--master=m1={ADDRESS}")).arg(format!("--worker={NODE}={ADDRESS}"));
        succeed(machines.stdout(Stdio::null())).await?;
        let (members, servers) = (Vec::new(), Vec::new());
        let mut this =
            Self { keelstone: keelstone.into(), programs: programs.into(), etcd, dir, members, servers, losses: 0 };
        for member in 0..MEMBERS {
            let child = this.start_member(member)?;
            this.members.push(child);
        }
        this.servers.push(this.run(this.api_server(), "kube-apiserver")?);
        this.wait_until(&["get", "--raw", "/readyz"]).await?;
        this.servers.push(this.run(this.controllers(), "kube-controller-manager")?);
        this.servers.push(this.run(this.node(), NODE)?);
        this.wait_until(&["wait", "--for=condition=Ready", "--timeout=5s", &format!("node/{NODE}")]).await?;
        Ok(this)
    }

    /// kube-apiserver has no binding for the group of our ordinary administrator.
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("pki/super-admin.kubeconfig")
    }

    /// How often a member was killed.
    pub fn losses(&self) -> u32 {
        self.losses
    }

    /// Kills one member after the other and starts it again, for as long as this is waited for.
    ///
    /// # Errors
    /// If one of Kubernetes' programs has ended, or a member has without being killed.
    pub async fn lose_members(&mut self) -> Failure {
        for member in (0..MEMBERS).cycle() {
            sleep(WHOLE_TIME).await;
            if let Err(failure) = self.lose(member).await {
                return failure;
            }
        }
        Failure::impossible("there are no members")
    }

    async fn lose(&mut self, member: u16) -> Outcome<()> {
        for child in self.members.iter_mut().chain(&mut self.servers) {
            if let Some(status) = child.try_wait()? {
                return Err(Failure::broken(format!("a program has ended by itself with {status}")));
            }
        }
        self.members[usize::from(member)].kill().await?;
        self.losses += 1;
        sleep(LOST_TIME).await;
        self.members[usize::from(member)] = self.start_member(member)?;
        Ok(())
    }

    /// Keeps the programs' logs.
    pub fn keep_logs(&self, folder: &Path) -> Outcome<()> {
        for entry in std::fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "log") {
                std::fs::copy(&path, folder.join(path.file_name().unwrap_or_default()))?;
            }
        }
        Ok(())
    }

    fn ours(&self, part: &str) -> Command {
        let mut command = Command::new(&self.keelstone);
        command.arg(part);
        command
    }

    fn start_member(&self, member: u16) -> Outcome<Child> {
        let url = |port: u16, member: u16| format!("http://127.0.0.1:{}", port + member);
        let all: Vec<String> = (0..MEMBERS).map(|i| format!("s{i}={}", url(PEER_PORT, i))).collect();
        let (client, peer) = (url(CLIENT_PORT, member), url(PEER_PORT, member));
        let name = format!("s{member}");
        let mut command = self.etcd.as_ref().map_or_else(|| self.ours("store"), Command::new);
        command.args(etcd_flags(&name, &self.dir.join(&name), &client, &peer, &all));
        self.run(command, &name)
    }

    fn api_server(&self) -> Command {
        let stores: Vec<String> = (0..MEMBERS).map(|i| format!("http://127.0.0.1:{}", CLIENT_PORT + i)).collect();
        if self.etcd.is_some() {
            let mut command = self.ours("apiserver");
            command.args([
                "--name=m1",
                &format!("--listen={ADDRESS}:6443"),
                "--etcd-servers",
                &stores.join(",").replace("http://", ""),
            ]);
            return self.with_keys(command, &[("pki-dir", "")]);
        }
        let (mut command, pki) = (Command::new(self.programs.join("kube-apiserver")), self.dir.join("pki"));
        command.args(server_flags(ADDRESS, &stores, &pki)).args(certificate_flags(&pki, "m1"));
        // A compaction that meets a loss is not repeated, and tests wait for one.
        command.arg("--etcd-compaction-interval=1m");
        command
    }

    fn controllers(&self) -> Command {
        let mut command = match self.etcd {
            Some(_) => self.ours("controller-manager"),
            None => self
                .with_keys(Command::new(self.programs.join("kube-controller-manager")), &[("root-ca-file", "ca.crt")]),
        };
        command.arg("--kubeconfig").arg(self.kubeconfig());
        self.with_keys(
            command,
            &[
                ("service-account-private-key-file", "sa.key"),
                ("cluster-signing-cert-file", "ca.crt"),
                ("cluster-signing-key-file", "ca.key"),
            ],
        )
    }

    fn node(&self) -> Command {
        let (mut command, dir) = (Command::new(&self.keelstone), self.dir.join(NODE));
        command.args(["agent", "--name", NODE, "--address", ADDRESS, "--runtime=hollow"]);
        command.args(["--service-proxy=none", "--dns=none", "--kubeconfig"]).arg(dir.join("node.kubeconfig"));
        command.arg("--root-dir").arg(dir.join("root")).arg("--kubelet-dir").arg(dir.join("kubelet"));
        command
    }

    fn with_keys(&self, mut command: Command, flags: &[(&str, &str)]) -> Command {
        for (flag, file) in flags {
            command.arg(format!("--{flag}")).arg(self.dir.join("pki").join(file));
        }
        command
    }

    /// Starts a program that writes into a log of its own.
    fn run(&self, mut command: Command, name: &str) -> Outcome<Child> {
        let log = File::options().create(true).append(true).open(self.dir.join(format!("{name}.log")))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
        command.current_dir(&self.dir).spawn().map_err(|e| Failure::impossible(format!("{:?}: {e}", command.as_std())))
    }

    /// Asks kubectl until it succeeds.
    async fn wait_until(&self, question: &[&str]) -> Outcome<()> {
        let begun = Instant::now();
        loop {
            let mut ask = Command::new(self.programs.join("kubectl"));
            ask.arg("--kubeconfig").arg(self.kubeconfig()).args(question);
            match succeed(ask.stdout(Stdio::null()).stderr(Stdio::null())).await {
                Ok(()) => return Ok(()),
                Err(_) if begun.elapsed() < START_TIME_MAX => sleep(Duration::from_millis(500)).await,
                Err(_) => {
                    let log = std::fs::read_to_string(self.dir.join("kube-apiserver.log")).unwrap_or_default();
                    let last = log.lines().count().saturating_sub(5);
                    let last: Vec<&str> = log.lines().skip(last).collect();
                    let said = format!("kubectl {} has failed for {START_TIME_MAX:?}", question.join(" "));
                    return Err(Failure::broken(format!("{said}; kube-apiserver:\n{}", last.join("\n"))));
                }
            }
        }
    }
}
