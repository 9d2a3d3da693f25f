use std::{
    path::{Path, PathBuf},
    time::Instant,
};

use clap::Args;
use keelstone_agent::containerd;
use keelstone_apiserver::perturb;
use keelstone_env::{Env, private, text};
use keelstone_lifecycle::{pki::Pki, plan::MASTERS_MAX};
use keelstone_status::shell_word;
use nix::{sys::signal::Signal, unistd::geteuid};

use super::{
    changes,
    cluster::{Cluster, containerd_name, ingress_name},
    fault, known,
    network::{self, Network},
    ports,
    process::Processes,
    rootless,
    spec::{ClusterRequest, ClusterSpec, Timings, WORKERS_MAX},
};
use crate::Error;

pub const DEFAULT_DIR: &str = "run";
const DEFAULT_MACHINES: usize = 3;
const DEFAULT_PORT: u16 = 6443;

#[derive(Args)]
pub struct ClusterArguments {
    /// The directory of the cluster's data, keys, logs and kubeconfig.
    #[arg(long, default_value = DEFAULT_DIR)]
    pub(super) dir: PathBuf,
}

#[derive(Args)]
pub struct UpArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// The number of masters (control plane processes). Three tolerate the failure of one [default: 3].
    #[arg(long)]
    pub(super) masters: Option<usize>,
    /// The number of workers [default: 3].
    #[arg(long)]
    pub(super) workers: Option<usize>,
    /// The port of the API servers' load balancer from now on; 0 picks a free port [default: 6443 in a new cluster].
    #[arg(long)]
    port: Option<u16>,
    /// How pods run: cri (containers), process (host processes), hollow (simulated, for scale tests) or auto (cri;
    /// without root, the first of the three that this machine allows).
    #[arg(long, default_value = "auto")]
    pub(super) runtime: String,
    /// Creates a dual-stack cluster: nodes, pods and Services get IPv4 and IPv6 addresses (requires cri).
    #[arg(long)]
    dual_stack: bool,
    /// The workers that serve Ingresses from now on, as w1,w2. Without a value, no worker does [default: all].
    #[arg(long, value_delimiter = ',', num_args = 0..=1, value_name = "NAMES")]
    ingress_workers: Option<Vec<String>>,
    /// Whether masters that start from now on keep a backup, for `keelstone history` and `undo` [default: true in a new
    /// cluster].
    #[arg(long, env = "KEELSTONE_UP_HISTORY", value_name = "BOOL")]
    history: Option<bool>,
    /// Uses Kubernetes' default timings (a node is NotReady after 50 s, its pods are evicted 300 s later) instead of
    /// short ones.
    #[arg(long)]
    pub(super) default_timings: bool,
    /// A plan of faults to inject into the API requests of selected users. It applies only to the masters that this
    /// command starts (docs/guides/faults.md).
    #[arg(long)]
    perturbation: Option<PathBuf>,
    /// Reintroduces a known bug in the workers that this command starts. With k8s-59848, a worker may run a pod that has
    /// moved to another node (docs/guides/consistency.md).
    #[arg(long, value_name = "BUG", value_parser = ["k8s-59848"])]
    plant: Option<String>,
    /// Exits once the processes are started, without waiting for the cluster to be ready.
    #[arg(long)]
    no_wait: bool,
}

#[derive(Args)]
pub struct KillArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// The processes, as `status` lists them: m1, w2, w2-containerd.
    #[arg(required = true)]
    names: Vec<String>,
    /// Pauses the processes (SIGSTOP) instead of killing them.
    #[arg(long)]
    stop: bool,
    /// Resumes processes that were paused with --stop (SIGCONT).
    #[arg(long = "continue")]
    go_on: bool,
    /// Also kills every container and the Ingress controller of these workers.
    #[arg(long)]
    containers: bool,
    /// Also disconnects these workers from the network, as when a whole machine is lost. `up` reconnects them.
    #[arg(long)]
    unplug: bool,
}

fn absolute(dir: &Path) -> Result<PathBuf, Error> {
    std::fs::create_dir_all(dir).map_err(|e| Error::Usage(format!("{}: {e}", dir.display())))?;
    Ok(dir.canonicalize()?)
}

pub fn has_cluster(dir: &Path) -> bool {
    matches!(ClusterSpec::load(dir), Ok(Some(_)))
}

pub(super) fn no_cluster(dir: &Path) -> Error {
    let others = if known::all().is_empty() { "" } else { ", or `keelstone clusters` to find another --dir" };
    Error::Usage(format!("there is no cluster in {}; run `keelstone up` to create one{others}", dir.display()))
}

pub(super) fn existing(dir: &Path) -> Result<(PathBuf, ClusterSpec, Processes), Error> {
    let none = || no_cluster(dir);
    let dir = dir.canonicalize().map_err(|_| none())?;
    let spec = ClusterSpec::load(&dir)?.ok_or_else(none)?;
    let processes = Processes::new(&dir)?;
    Ok((dir, spec, processes))
}

/// As [`existing`], from within the cluster's namespaces if it has its own. The process must have one thread.
pub(super) fn entered(dir: &Path) -> Result<(PathBuf, ClusterSpec, Processes), Error> {
    let (dir, spec, processes) = existing(dir)?;
    rootless::join(&dir, &spec, &processes)?;
    Ok((dir, spec, processes))
}

/// The process must have one thread.
pub fn up(arguments: UpArguments) -> Result<(), Error> {
    let begun = Instant::now();
    let dir = absolute(&arguments.cluster.dir)?;
    // A perturbation that cannot be read is reported here, not in a master's log.
    if let Some(file) = &arguments.perturbation {
        let text = text::read(&**Env::os().disk(), file).map_err(|error| error.to_string());
        let plan = text.and_then(|text| perturb::Plan::parse(&text).map_err(|wrong| wrong.to_string()));
        plan.map_err(|why| Error::Usage(format!("{}: {why}", file.display())))?;
    }
    let mut spec = match ClusterSpec::load(&dir)? {
        Some(spec) => {
            changes::check(&arguments, &dir, &spec)?;
            rootless::check_user(&dir, &spec)?;
            println!(
                "the cluster in {} exists: {} masters, {} workers",
                dir.display(),
                spec.masters.len(),
                spec.workers.len()
            );
            spec
        }
        None if known::all().iter().any(|known| known.dir == dir) => {
            let dir = shell_word(&dir.to_string_lossy());
            return Err(Error::Usage(format!(
                "an earlier cluster of this directory still runs; run `keelstone delete {dir}`"
            )));
        }
        None => {
            let spec = plan(&arguments, &dir)?;
            spec.save(&dir)?;
            spec
        }
    };
    if arguments.dual_stack && !spec.network.as_ref().is_some_and(|network| network.dual_stack) {
        return Err(Error::Usage(format!(
            "the cluster in {} has no IPv6: --dual-stack needs the runtime cri and a new --dir",
            dir.display()
        )));
    }
    if let Some(chosen) = arguments.ingress_workers {
        if let Some(name) = chosen.iter().find(|name| spec.workers.iter().all(|worker| worker.name != **name)) {
            return Err(Error::Usage(format!("--ingress-workers: the cluster has no worker {name}")));
        }
        spec.ingress_workers = Some(chosen);
    }
    spec.keeps_history = arguments.history.unwrap_or(spec.keeps_history);
    let processes = Processes::new(&dir)?;
    changes::move_balancer(arguments.port, &mut spec, &processes)?;
    spec.save(&dir)?;
    known::remember(&dir, &spec);
    let program = std::env::current_exe()?;
    rootless::start(&dir, &spec, &processes)?;
    private::directory(&dir.join("pki"))?;
    let cluster = Cluster {
        pki: Pki::open(&Env::os(), &dir.join("pki"))?,
        processes,
        program,
        perturbation: arguments.perturbation.map(|file| file.canonicalize()).transpose()?,
        has_cached_pod_lists: arguments.plant.is_some(),
        spec,
        dir,
    };
    cluster.make_certificates()?;
    cluster.write_kubeconfigs()?;
    cluster.start_all()?;
    if fault::keep(&cluster.dir)? {
        println!("The cluster may not become ready under these faults; `keelstone fault heal` removes them.");
        return Ok(());
    }
    if !arguments.no_wait {
        // A process that `kill --stop` has paused would never become ready.
        for name in cluster.processes.names() {
            cluster.processes.signal(&name, Signal::SIGCONT);
        }
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(cluster.wait_ready())?;
        cluster.say_what_next(begun);
    }
    Ok(())
}

fn plan(arguments: &UpArguments, dir: &Path) -> Result<ClusterSpec, Error> {
    let [masters, workers] = [arguments.masters, arguments.workers].map(|count| count.unwrap_or(DEFAULT_MACHINES));
    if !(1..=MASTERS_MAX).contains(&masters) || workers > WORKERS_MAX {
        return Err(Error::Usage(format!(
            "a cluster has 1 to {MASTERS_MAX} masters and at most {WORKERS_MAX} workers"
        )));
    }
    let (runtime, is_root) = (runtime(&arguments.runtime)?.to_owned(), geteuid().is_root());
    if arguments.dual_stack && runtime != "cri" {
        return Err(Error::Usage("--dual-stack needs the runtime cri".into()));
    }
    if arguments.runtime == "hollow" {
        println!("the hollow runtime only simulates containers");
    }
    let timings = if arguments.default_timings { Timings::DEFAULT } else { Timings::FAST };
    let port = arguments.port.unwrap_or(DEFAULT_PORT);
    let free_ports = ports::reserve(&known::ports())?;
    let mut request = ClusterRequest { masters, workers, port, free_ports, runtime, timings, network: None };
    let planned =
        |request: &ClusterRequest| ClusterSpec::plan(request).map_err(|error| changes::port_refusal(port, &error));
    if request.runtime == "cri" && !is_root {
        request.network = Some(Network::free(dir)?);
        // An ordinary user has no cgroups.
        let mut spec = ClusterSpec { has_user_namespace: true, pod_max_pids: None, ..planned(&request)? };
        spec.network.iter_mut().for_each(|network| network.dual_stack = arguments.dual_stack);
        return Ok(spec);
    }
    if request.runtime != "hollow" && is_root {
        request.network = Network::free(dir).map_err(no_network).ok();
        let mut spec = planned(&request)?;
        spec.network.iter_mut().for_each(|network| network.dual_stack = arguments.dual_stack);
        let Some(network) = &spec.network else { return Ok(spec) };
        match network::make(dir, network, &spec).map(drop) {
            Ok(()) => return Ok(spec),
            Err(error) => no_network(error),
        }
        network::remove(dir, &spec);
        request.network = None;
    }
    planned(&request)
}

fn runtime(asked: &str) -> Result<&str, Error> {
    let refusal = |why| {
        Error::Usage(format!(
            "containerd cannot run here ({why}). With --runtime process (make up RUNTIME=process) pods run as processes \
             of this machine, and can read and change all that you can, the cluster's keys too"
        ))
    };
    match (asked, geteuid().is_root()) {
        ("cri", true) | ("process" | "hollow", _) => Ok(asked),
        ("auto", true) => containerd::usable().map(|()| "cri").map_err(refusal),
        ("cri", false) => rootless::check_containers().map(|()| "cri"),
        ("auto", false) => Ok(rootless::best_runtime()),
        _ => Err(Error::Usage(format!("--runtime {asked}: expected auto, cri, process or hollow"))),
    }
}

fn no_network(why: std::io::Error) {
    println!(
        "cannot create a network for the cluster ({why}): masters and nodes use loopback addresses, \
         which pods cannot reach"
    );
}

pub fn down(arguments: &ClusterArguments) -> Result<(), Error> {
    let (dir, spec, processes) = entered(&arguments.dir)?;
    stop(&dir, &spec, &processes);
    println!("stopped; the data stays in {}", dir.display());
    Ok(())
}

/// Removes all of a cluster that is outside its directory.
pub(super) fn stop(dir: &Path, spec: &ClusterSpec, processes: &Processes) {
    if let Err(why) = fault::remove_all(dir, spec, processes) {
        eprintln!("keelstone: cannot remove the injected faults: {why}");
    }
    let names = processes.names();
    let (containerds, others): (Vec<String>, Vec<String>) =
        names.into_iter().partition(|name| spec.workers.iter().any(|w| containerd_name(&w.name) == *name));
    // Nobody has to be told where Ingresses are served instead.
    for worker in &spec.workers {
        processes.signal(&ingress_name(&worker.name), Signal::SIGKILL);
    }
    // Agents first, so that nothing is started again; then containers; then the rest.
    let workers: Vec<String> = spec.workers.iter().map(|w| w.name.clone()).collect();
    processes.stop(&workers);
    for worker in &spec.workers {
        containerd::end_containers(dir, &spec.runtime, &worker.name, &worker.pod_cidr);
    }
    processes.stop(&containerds);
    processes.stop(&others);
    for worker in &spec.workers {
        containerd::clean(dir, &worker.name);
    }
    if spec.network.is_some() {
        network::remove(dir, spec);
    }
}

pub fn status(dir: &Path) -> Result<(), Error> {
    let (_, _, processes) = existing(dir)?;
    for name in processes.names() {
        match processes.running(&name) {
            Some(process) => println!("{name}\trunning\tpid {}", process.pid),
            None => println!("{name}\tgone"),
        }
    }
    Ok(())
}

pub fn kill(arguments: &KillArguments) -> Result<(), Error> {
    let (dir, spec, processes) = entered(&arguments.cluster.dir)?;
    let signal = match (arguments.stop, arguments.go_on) {
        (true, false) => Signal::SIGSTOP,
        (false, true) => Signal::SIGCONT,
        (false, false) => Signal::SIGKILL,
        (true, true) => return Err(Error::Usage("use --stop or --continue, not both".into())),
    };
    for name in &arguments.names {
        if !processes.signal(name, signal) {
            return Err(Error::Usage(format!(
                "{name} is not running; `keelstone status --dir {}` lists the processes",
                dir.display()
            )));
        }
        println!("{signal} to {name}");
        if let Some(worker) = spec.workers.iter().find(|w| arguments.containers && w.name == *name) {
            processes.signal(&containerd_name(name), signal);
            processes.signal(&ingress_name(name), signal);
            containerd::end_containers(&dir, &spec.runtime, &worker.name, &worker.pod_cidr);
        }
        if arguments.unplug && spec.network.is_some() && spec.workers.iter().any(|w| w.name == *name) {
            network::unplug(&dir, name)?;
        }
    }
    if signal == Signal::SIGKILL {
        // The next `up` needs their files and ports.
        processes.wait_gone(&arguments.names);
    }
    Ok(())
}
