//! A cluster that is being started: its network, then its processes.

use std::path::{Path, PathBuf};

use keelstone_agent::containerd::{self, Containerd};
use keelstone_lifecycle::pki::Pki;
use nix::unistd::geteuid;

use super::{
    ipv6, network,
    process::Processes,
    rootless,
    spec::{ClusterSpec, WorkerSpec},
};
use crate::Error;

/// Everything one `up` works with.
pub struct Cluster {
    pub dir: PathBuf,
    pub spec: ClusterSpec,
    pub pki: Pki,
    pub processes: Processes,
    pub program: PathBuf,
    pub perturbation: Option<PathBuf>,
    /// `--plant k8s-59848`.
    pub has_cached_pod_lists: bool,
}

/// The name of a worker's container runtime among the processes.
pub fn containerd_name(worker: &str) -> String {
    format!("{worker}-containerd")
}

/// The name of a worker's ingress proxy among the processes.
pub fn ingress_name(worker: &str) -> String {
    format!("{worker}-ingress")
}

/// The container runtime of a worker.
pub fn containerd_of(dir: &Path, spec: &ClusterSpec, worker: &WorkerSpec) -> Containerd {
    let containerd = Containerd::new(dir, &worker.name, &worker.pod_cidr).with_cgroups(!spec.has_user_namespace);
    match &spec.network {
        Some(network) => containerd.routed().with_ipv6(network.dual_stack.then(|| ipv6::pod_cidr(worker))),
        None => containerd,
    }
}

impl Cluster {
    /// Starts what does not run.
    pub fn start_all(&self) -> Result<(), Error> {
        self.make_network()?;
        if self.is_rootless() {
            // Before anything else runs, because the machine may refuse them.
            rootless::namespaces(&self.processes)?;
        }
        for master in &self.spec.masters {
            self.start(&master.name, &self.program, &self.master_flags(master))?;
        }
        self.start("balancer", &self.program, &self.balancer_flags())?;
        if self.spec.runtime == "cri" {
            self.start_containerds()?;
        }
        for worker in &self.spec.workers {
            self.start_on(worker, &worker.name, &self.program, &self.agent_flags(worker))?;
        }
        // On loopback addresses pods are not reached from outside.
        for worker in self.spec.workers.iter().filter(|_| self.spec.network.is_some()) {
            let name = ingress_name(&worker.name);
            match self.spec.ingress_workers.as_ref().is_none_or(|chosen| chosen.contains(&worker.name)) {
                true => self.start_on(worker, &name, &self.program, &self.ingress_flags(worker))?,
                false => self.processes.stop(&[name]),
            }
        }
        Ok(())
    }

    /// Starts all container runtimes, then waits for them together: images take long to import.
    fn start_containerds(&self) -> Result<(), Error> {
        let mut containerds = Vec::new();
        for worker in &self.spec.workers {
            let containerd = containerd_of(&self.dir, &self.spec, worker);
            let (name, arguments) = (containerd_name(&worker.name), containerd.prepare()?);
            self.start_on(worker, &name, Path::new("containerd"), &arguments)?;
            containerds.push(containerd);
        }
        std::thread::scope(|scope| {
            let waiting: Vec<_> =
                containerds.iter().map(|containerd| scope.spawn(move || containerd.ready())).collect();
            for thread in waiting {
                thread.join().map_err(|_| Error::Failed("waiting for containerd failed".into()))??;
            }
            Ok(())
        })
    }

    fn make_network(&self) -> Result<(), Error> {
        let Some(network) = &self.spec.network else { return Ok(()) };
        let made = network::make(&self.dir, network, &self.spec);
        let anew = made.map_err(|error| Error::Failed(format!("cannot create the cluster's network: {error}")))?;
        for worker in anew {
            // Processes that still run on this worker are in a namespace that nobody reaches any more.
            let (runtime, ingress) = (containerd_name(&worker.name), ingress_name(&worker.name));
            if [&worker.name, &runtime, &ingress].into_iter().any(|name| self.processes.running(name).is_some()) {
                self.processes.stop(&[worker.name.clone(), ingress]);
                containerd::end_containers(&self.dir, &self.spec.runtime, &worker.name, &worker.pod_cidr);
                self.processes.stop(&[runtime]);
            }
        }
        Ok(())
    }

    /// Starts a process on a worker: in its namespace, if it has one.
    fn start_on(&self, worker: &WorkerSpec, name: &str, program: &Path, arguments: &[String]) -> Result<(), Error> {
        let mut all = match self.spec.network {
            Some(_) => vec![format!("--net={}", network::namespace_file(&self.dir, &worker.name).display())],
            None if self.is_rootless() => rootless::namespaces(&self.processes)?,
            None => return self.start(name, program, arguments),
        };
        all.extend(["--".into(), program.display().to_string()]);
        all.extend_from_slice(arguments);
        self.start(name, Path::new("nsenter"), &all)
    }

    pub fn is_rootless(&self) -> bool {
        self.spec.runtime == "process" && !self.spec.workers.is_empty() && !geteuid().is_root()
    }

    fn start(&self, name: &str, program: &Path, arguments: &[String]) -> Result<(), Error> {
        let fresh = self
            .processes
            .start(name, program, arguments)
            .map_err(|e| Error::Failed(format!("cannot start {name}: {e}")))?;
        if fresh {
            println!("started {name}");
        }
        Ok(())
    }
}
