//! `keelstone machines`: a cluster of several machines. It makes the certificates, and for each machine a folder with all
//! that the machine needs and a script that installs it.
//!
//! [`files`] has the text of each file and [`steps`] that of the next commands; both are pure.

pub mod files;
mod steps;

use std::{
    fs,
    net::IpAddr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_env::private;
use keelstone_env::Env;
use keelstone_lifecycle::{
    kubeconfig::Kubeconfig,
    pki::{
        subjects::{self, ingress_file, services_file},
        Pki, PkiError,
    },
};
use keelstone_lifecycle::{
    layout::ENCRYPTION,
    plan::{self, Change, Imported, Machine, Plan, PlanRequest},
};
use keelstone_proxy::IpNet;

pub use self::files::SNAPSHOT;
use crate::{
    failure::Failure,
    host::{unless_missing, AGENT_UNIT, INGRESS_UNIT, PODS_UNIT, POD_NETWORK, SERVER_UNIT},
};

/// The file in a cluster's folder that lists its machines.
const PLAN: &str = "machines.json";

#[derive(Args)]
pub struct MachinesArguments {
    /// The directory for the cluster's keys and the machines' files. Keep it secret: it grants full access.
    #[arg(long, default_value = "cluster")]
    dir: PathBuf,
    /// A master as name=address. A later call may add masters, or move one to another machine with an empty disk.
    #[arg(long = "master", value_parser = Machine::parse)]
    masters: Vec<Machine>,
    /// A worker as name=address. Later calls may add workers.
    #[arg(long = "worker", value_parser = Machine::parse)]
    workers: Vec<Machine>,
    /// A master whose disk is lost. Install it again, and it takes its old place.
    #[arg(long = "replace", value_name = "NAME")]
    replaced: Vec<String>,
    /// A machine that leaves the cluster.
    #[arg(long = "remove", value_name = "NAME")]
    removed: Vec<String>,
    #[command(flatten)]
    network: NetworkFlags,
    /// Only these workers serve Ingresses, and can read their certificates: w1,w2; none, if the flag has no value.
    #[arg(long, value_delimiter = ',', num_args = 0..=1, value_name = "NAMES")]
    ingress_workers: Option<Vec<String>>,
}

/// The addresses of a cluster.
#[derive(Args)]
pub struct NetworkFlags {
    /// The control plane endpoint: host:port of a load balancer, or a DNS name that resolves to all masters.
    #[arg(long)]
    endpoint: Option<String>,
    /// The CIDR of all pods; each worker gets a /24 of a /16 [default: 10.88.0.0/16].
    #[arg(long)]
    cluster_cidr: Option<IpNet>,
    /// The address pool for Services of type LoadBalancer, on the machines' network: 192.0.2.0/28,192.0.2.40-192.0.2.50
    #[arg(long)]
    load_balancer_range: Option<String>,
    /// Runs the Ingress controller on the workers.
    #[arg(long)]
    ingress: bool,
}

impl NetworkFlags {
    pub fn request(self) -> PlanRequest {
        let Self { endpoint, cluster_cidr, load_balancer_range, ingress } = self;
        PlanRequest { endpoint, cluster_cidr, load_balancer_range, ingress, ..PlanRequest::default() }
    }
}

pub fn run(arguments: MachinesArguments) -> Result<(), Failure> {
    let dir = arguments.dir;
    let file = dir.join(PLAN);
    let known = match fs::read_to_string(&file) {
        Ok(text) => Some(Plan::parse(&text).map_err(|why| Failure::Usage(format!("{}: {why}", file.display())))?),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => return Err(Failure::Usage(format!("{}: {error}", file.display()))),
    };
    let request = PlanRequest {
        masters: arguments.masters,
        workers: arguments.workers,
        replaced: arguments.replaced,
        removed: arguments.removed,
        ingress_workers: arguments.ingress_workers,
        ..arguments.network.request()
    };
    match &known {
        Some(plan) => check_keys(&dir, plan)?,
        None => check_is_new(&dir, &request)?,
    }
    let is_new = known.is_none();
    let change = plan::join(known, request).map_err(Failure::Usage)?;
    write_cluster(&dir, &change, is_new)
}

/// The plan of a new cluster that `keelstone import` fills.
pub fn plan_import(
    dir: &Path,
    masters: Vec<Machine>,
    endpoint: Option<String>,
    imported: Imported,
) -> Result<Change, Failure> {
    if dir.join(PLAN).exists() {
        return Err(Failure::Usage(format!(
            "{} holds a cluster already: move it away, or choose another --dir",
            dir.display()
        )));
    }
    // An import that was broken off may have left certificates for other addresses.
    let moved = masters.iter().map(|master| master.name.clone()).collect();
    let request = PlanRequest { masters, endpoint, imported: Some(imported), ..PlanRequest::default() };
    Ok(Change { moved, ..plan::join(None, request).map_err(Failure::Usage)? })
}

/// An EncryptionConfiguration with a new key for Secrets.
pub fn new_encryption() -> String {
    keelstone_lifecycle::encryption::generate(Env::os().random())
}

/// Writes the certificates and the machines' folders, then the plan, and prints the next steps.
pub fn write_cluster(dir: &Path, change: &Change, is_new: bool) -> Result<(), Failure> {
    let (plan, leaving) = (&change.plan, &change.leaving);
    [dir, &dir.join("pki")].into_iter().try_for_each(private::directory)?;
    let pki = Pki::open(&Env::os(), &dir.join("pki"))?;
    if is_new && !pki.path(ENCRYPTION).exists() {
        pki.write(ENCRYPTION, &new_encryption())?;
    }
    for name in change.moved.iter().chain(leaving.iter().map(|leaving| &leaving.machine().name)) {
        pki.forget(name)?;
    }
    let mut hosts: Vec<String> = plan.endpoint_host().into_iter().collect();
    hosts.extend(plan.imported.iter().flat_map(|imported| imported.hosts.clone()));
    let workers = plan.workers();
    subjects::all(&hosts, &named(&plan.masters), &named(&workers))
        .iter()
        .try_for_each(|subject| pki.ensure(subject))?;
    write_all(dir, &pki, plan)?;
    for master in plan.masters.iter().filter(|_| is_new && plan.imported.is_some()) {
        let own = dir.join(&master.name).join(SNAPSHOT);
        unless_missing(fs::remove_file(&own))?;
        fs::hard_link(dir.join(SNAPSHOT), own)?;
    }
    fs::write(dir.join(PLAN), plan.to_json())?;
    for leaving in leaving {
        unless_missing(fs::remove_dir_all(dir.join(&leaving.machine().name)))?;
    }
    print!("{}", steps::next_steps(&dir.display().to_string(), change, is_new));
    Ok(())
}

/// Refuses a call that was meant for a cluster in another folder.
fn check_is_new(dir: &Path, request: &PlanRequest) -> Result<(), Failure> {
    let changes = request.masters.is_empty() || !request.replaced.is_empty() || !request.removed.is_empty();
    // A new cluster of one machine is asked for in the same words as one more master.
    let may_add = request.masters.len() == 1 && request.workers.is_empty() && !dir.exists();
    let beside = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folders = fs::read_dir(beside).into_iter().flatten().flatten().map(|entry| entry.path());
    let other = folders.filter(|folder| folder.join(PLAN).exists()).min();
    let dir = dir.display();
    match other {
        Some(other) if changes || may_add => Err(Failure::Usage(format!(
            "there is no cluster in {dir}; did you mean --dir {}? For a new cluster make the folder first",
            other.display()
        ))),
        None if changes => {
            Err(Failure::Usage(format!("there is no cluster in {dir}; a new one begins with --master name=address")))
        }
        _ => Ok(()),
    }
}

/// Keys that were made anew would lock the machines out of their own cluster.
fn check_keys(dir: &Path, plan: &Plan) -> Result<(), Failure> {
    let needed = ["ca.crt", "store-ca.crt", "sa.key"].into_iter().chain(plan.encrypted.then_some(ENCRYPTION));
    match needed.map(|name| dir.join("pki").join(name)).find(|path| !path.exists()) {
        Some(path) => Err(Failure::Usage(format!(
            "{} is missing: take it from a backup, or from /etc/keelstone/pki on a master",
            path.display()
        ))),
        None => Ok(()),
    }
}

fn named(machines: &[Machine]) -> Vec<(&str, IpAddr)> {
    machines.iter().map(|machine| (machine.name.as_str(), machine.address)).collect()
}

fn write_all(dir: &Path, pki: &Pki, plan: &Plan) -> Result<(), Failure> {
    let ca = pki.read("ca.crt")?;
    let kubeconfig = |user: &str, contexts: &[(String, String)]| -> Result<String, PkiError> {
        let (certificate, key) = (pki.read(&format!("{user}.crt"))?, pki.read(&format!("{user}.key"))?);
        Ok(Kubeconfig { ca: &ca, user, certificate: &certificate, key: &key, contexts }.to_yaml())
    };
    let masters = plan.contexts();
    let mut administrator = masters.clone();
    if let Some(endpoint) = &plan.endpoint {
        administrator.insert(0, ("keelstone".into(), endpoint.clone()));
    }
    write(&dir.join("kubeconfig"), &kubeconfig("admin", &administrator)?, 0o600)?;
    write(&pki.path("super-admin.kubeconfig"), &kubeconfig("super-admin", &administrator)?, 0o600)?;
    write(&dir.join(files::REMOVED_WORKERS), &files::removed_workers(plan), 0o644)?;
    for master in &plan.masters {
        let own = dir.join(&master.name);
        for name in files::master_keys(plan, &master.name) {
            write(&own.join("pki").join(&name), &pki.read(&name)?, 0o600)?;
        }
        write(&own.join(SERVER_UNIT), &files::server_unit(plan, master, &[]), 0o644)?;
        write(&own.join("install"), &files::install_master(plan, master), 0o755)?;
    }
    for worker in &plan.nodes {
        let name = &worker.machine.name;
        let own = dir.join(name);
        write(&own.join("node.kubeconfig"), &kubeconfig(name, &masters)?, 0o600)?;
        write(&own.join("services.kubeconfig"), &kubeconfig(&services_file(name), &masters)?, 0o600)?;
        write(&own.join(POD_NETWORK), &files::pod_network(worker.pod_cidr), 0o644)?;
        write(&own.join(AGENT_UNIT), &files::agent_unit(plan, worker, &[]), 0o644)?;
        write(&own.join(PODS_UNIT), files::PODS, 0o644)?;
        if plan.serves_ingresses(name) {
            write(&own.join("ingress.kubeconfig"), &kubeconfig(&ingress_file(name), &masters)?, 0o600)?;
            write(&own.join(INGRESS_UNIT), &files::ingress_unit(&worker.machine, &[]), 0o644)?;
        } else {
            for file in ["ingress.kubeconfig", INGRESS_UNIT] {
                unless_missing(fs::remove_file(own.join(file)))?;
            }
        }
        write(&own.join("install"), &files::install_worker(plan, &worker.machine), 0o755)?;
    }
    Ok(())
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let write = || {
        private::directory(path.parent().unwrap_or(path))?;
        fs::write(path, text)?;
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    };
    write().map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))
}
