//! A cluster whose masters and workers are hosts of the test bed, so that each can be killed, frozen or unplugged alone:
//! Keelstone's masters, or Kubernetes' programs in their place. The API's one address is `keelstone balancer` for both.

mod fault;
pub mod hedge;
pub mod kubernetes;
pub mod lease;
mod process;
mod systems;
pub mod takeover;
pub mod watch;
pub mod workload;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

pub use fault::Fault;
use keelstone_bench::usage::{cpu_time, disk_bytes, resident_bytes};
use keelstone_chaos_bed::{Bed, BedOptions, Host, Launch, constants::client_address};
use keelstone_chaos_cluster::{Timings, WholeTarget};
use keelstone_chaos_store::{
    EtcdClient,
    target::{self, Target},
};
use kubernetes::Kubernetes;
pub use process::Process;
pub use systems::Peers;
use tokio::time::sleep;

use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::{Access, Connection, Endpoint},
    report::eventually,
};

/// The balancer's address, in the run's own network namespace.
pub const BALANCER: &str = "127.0.0.1:6443";
/// The longest wait for a master to be ready, and for anything else that a fault delays.
pub const RECOVERY_MAX: Duration = Duration::from_secs(150);
/// The cluster is at rest when it has used less than [`REST_CORES`] during this time.
const REST: Duration = Duration::from_millis(700);
const REST_CORES: f64 = 0.5;
/// A cluster that is still busy after this time is taken as it is.
const REST_WAIT_MAX: Duration = Duration::from_secs(20);

/// What a cluster consists of.
pub struct Layout {
    /// The program of the masters, the node agents and the balancer.
    pub keelstone: PathBuf,
    /// The masters that start with another build of `keelstone`.
    pub programs: BTreeMap<String, PathBuf>,
    /// The programs that run on all masters instead.
    pub kubernetes: Option<Kubernetes>,
    pub masters: usize,
    pub workers: usize,
    pub timings: Timings,
    /// More flags for `keelstone server`. The other builds in `programs` do not get them, because they may not know them.
    pub master_flags: Vec<String>,
}

impl Layout {
    /// Three masters with default settings, and no workers.
    pub fn new(keelstone: PathBuf) -> Self {
        let (programs, master_flags) = (BTreeMap::new(), Vec::new());
        Self { keelstone, programs, kubernetes: None, masters: 3, workers: 0, timings: Timings::DEFAULT, master_flags }
    }
}

/// The member that leads the store.
pub struct StoreLeader {
    pub master: String,
    pub member_id: u64,
    pub term: u64,
}

pub struct Machines {
    pub masters: Vec<String>,
    pub workers: Vec<String>,
    /// The API through the balancer.
    pub balancer: Endpoint,
    pub pki: PathBuf,
    pub logs: PathBuf,
    pub layout: Layout,
    bed: Bed,
    target: WholeTarget,
    endpoints: BTreeMap<String, Endpoint>,
    /// By host, in the order of their start.
    processes: BTreeMap<String, Vec<Process>>,
    balancer_process: Process,
}

impl Machines {
    /// Starts the cluster and waits until its masters are ready. Call it inside `isolation::enter`, whose folder is `work`;
    /// the logs go below `folder`.
    pub async fn start(layout: Layout, work: &Path, folder: &Path) -> Outcome<Self> {
        let names = |prefix: &str, count: usize| (1..=count).map(|n| format!("{prefix}{n}")).collect::<Vec<_>>();
        let (masters, workers) = (names("m", layout.masters), names("w", layout.workers));
        let (target, endpoints) =
            WholeTarget::prepare(&layout.keelstone, "process", layout.masters, layout.workers, layout.timings, work)?;
        let bed = Bed::make(work, folder, &masters, &workers, BedOptions::default())?;
        let (pki, logs) = (work.join("pki"), folder.join("logs"));
        let addresses: Vec<&str> = endpoints.values().map(|endpoint| endpoint.address.as_str()).collect();
        let arguments = vec![
            "balancer".into(),
            format!("--listen={BALANCER}"),
            format!("--masters={}", addresses.join(",")),
            format!("--ca-file={}", pki.join("ca.crt").display()),
        ];
        let balancer =
            Process::start(None, &Launch { program: layout.keelstone.clone(), arguments }, "balancer", &logs)?;
        let read = |file: &str| std::fs::read_to_string(pki.join(file));
        let (ca, certificate, key) = (read("ca.crt")?, read("admin.crt")?, read("admin.key")?);
        let mut machines = Self {
            balancer: Endpoint::new(&Access { address: BALANCER.into(), ca, certificate, key })?,
            masters: masters.clone(),
            workers,
            pki,
            logs,
            layout,
            bed,
            target,
            endpoints,
            processes: BTreeMap::new(),
            balancer_process: balancer,
        };
        machines.start_masters(&masters).await?;
        for worker in machines.workers.clone() {
            machines.start_host(&worker).await?;
        }
        Ok(machines)
    }

    /// Ends the cluster, so that another can start.
    pub async fn remove(self) -> Outcome<()> {
        for process in self.processes.into_values().flatten().chain([self.balancer_process]) {
            process.kill().await?;
        }
        self.bed.remove()
    }

    /// Starts the processes of a host on which none runs; for a master, waits until it is ready.
    pub async fn start_host(&mut self, name: &str) -> Outcome<()> {
        if self.endpoints.contains_key(name) {
            return self.start_masters(&[name.to_owned()]).await;
        }
        self.launch(name, vec![self.target.launch(self.host(name)?, &[], true)])
    }

    async fn start_masters(&mut self, masters: &[String]) -> Outcome<()> {
        for master in masters {
            self.launch(master, self.servers(master)?)?;
        }
        for master in masters {
            let endpoint = self.endpoint(master);
            let is_ready = || async { Connection::new(&endpoint).get("/readyz", REQUEST_MAX).await.success() };
            eventually(&format!("{master} is ready"), RECOVERY_MAX, is_ready).await?;
            if let Some(kubernetes) = &self.layout.kubernetes {
                self.launch(master, kubernetes.candidates(&endpoint.address, &self.pki)?.into())?;
            }
        }
        Ok(())
    }

    /// The commands of a master's store and API server.
    fn servers(&self, master: &str) -> Outcome<Vec<Launch>> {
        let host = self.host(master)?;
        if let Some(kubernetes) = &self.layout.kubernetes {
            return Ok(kubernetes.servers(host, &self.bed.hosts[..self.masters.len()], &self.pki).into());
        }
        let mut arguments = self.target.launch(host, &[], true).arguments;
        let other = self.layout.programs.get(master);
        if other.is_none() {
            arguments.extend(self.layout.master_flags.clone());
        }
        Ok(vec![Launch { program: other.unwrap_or(&self.layout.keelstone).clone(), arguments }])
    }

    fn launch(&mut self, name: &str, commands: Vec<Launch>) -> Outcome<()> {
        for command in commands {
            let process = Process::start(Some(self.host(name)?), &command, name, &self.logs)?;
            self.processes.entry(name.to_owned()).or_default().push(process);
        }
        Ok(())
    }

    /// Restarts a master's kube-scheduler and kube-controller-manager if they have exited, as they do when they lose
    /// their Lease; returns how many had.
    pub fn restart_exited(&mut self, master: &str) -> Outcome<usize> {
        let mut exited = Vec::new();
        self.processes.entry(master.to_owned()).or_default().retain_mut(|process| {
            let has_exited = process.has_exited();
            exited.extend(has_exited.then(|| process.command.clone()));
            !has_exited
        });
        let count = exited.len();
        if let Some(server) = exited.iter().find(|command| !kubernetes::is_candidate(command)) {
            return Err(Failure::broken(format!("{} has exited on {master}", server.program.display())));
        }
        self.launch(master, exited)?;
        Ok(count)
    }

    fn host(&self, name: &str) -> Outcome<&Arc<Host>> {
        self.bed.host(name).ok_or_else(|| Failure::impossible(format!("no host {name}")))
    }

    /// A master's own API server.
    pub fn endpoint(&self, master: &str) -> Endpoint {
        self.endpoints[master].clone()
    }

    /// The masters except `victim`.
    pub fn others(&self, victim: &str) -> Vec<String> {
        self.masters.iter().filter(|master| *master != victim).cloned().collect()
    }

    /// The API servers of the masters except `victim`.
    pub fn endpoints_without(&self, victim: &str) -> Vec<Endpoint> {
        self.others(victim).iter().map(|master| self.endpoint(master)).collect()
    }

    /// A client of a master's store member.
    pub fn store(&self, master: &str) -> Outcome<EtcdClient> {
        Ok(EtcdClient::new(&target::client_address(self.host(master)?), client_address(0), self.target.tls()))
    }

    /// The leader that all members name.
    pub async fn store_leader(&self) -> Outcome<StoreLeader> {
        let agreed = eventually("all members of the store name one leader", RECOVERY_MAX, || async {
            let (mut named, mut leader) = (Vec::new(), None);
            for master in &self.masters {
                let mut member = self.store(master).map_err(|failure| failure.text().to_owned())?;
                let status = member.status().await.ok().ok_or(format!("{master} does not answer"))?;
                named.push(status.leader);
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    leader =
                        Some(StoreLeader { master: master.clone(), member_id: status.leader, term: status.raft_term });
                }
            }
            let is_agreed = |leader: &StoreLeader| named.iter().all(|id| *id == leader.member_id);
            leader.filter(is_agreed).ok_or(format!("they name {named:?}"))
        });
        Ok(agreed.await?.0)
    }

    /// The processor time that the running masters and agents and the balancer have used.
    pub fn cpu_time(&self) -> Duration {
        self.processes.values().flatten().chain([&self.balancer_process]).map(|process| cpu_time(process.pid())).sum()
    }

    /// The resident memory of all processes of the largest host.
    pub fn resident_bytes(&self) -> u64 {
        let of_host = |processes: &Vec<Process>| processes.iter().map(|process| resident_bytes(process.pid())).sum();
        self.processes.values().map(of_host).max().unwrap_or(0)
    }

    /// The largest data folder of a host.
    pub fn disk_bytes(&self) -> u64 {
        self.bed.hosts.iter().map(|host| disk_bytes(&host.data)).max().unwrap_or(0)
    }

    /// Waits until the work that follows a start (catching up, filling caches) is done.
    pub async fn come_to_rest(&self) {
        let begun = Instant::now();
        while begun.elapsed() < REST_WAIT_MAX {
            let before = self.cpu_time();
            sleep(REST).await;
            if self.cpu_time().saturating_sub(before) < REST.mul_f64(REST_CORES) {
                return;
            }
        }
    }
}
