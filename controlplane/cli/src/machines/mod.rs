//! `keelstone machines`: prepares a cluster on one computer. Each machine gets a directory with all that it needs, and a script
//! that installs it.
//!
//! [`keelstone_lifecycle::offline`] makes the keys. [`files`] has the text of each file and [`steps`] that of the next commands;
//! both are pure. [`install`] is what the script runs.

pub mod files;
mod install;
mod steps;

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use keelstone_env::{Env, private};
use keelstone_lifecycle::{
    Role,
    kubeconfig::Kubeconfig,
    layout::RECOVERY_KEY,
    offline::{Directory, KIT, Kit},
    pki::{
        Pki, PkiError,
        subjects::{ingress_file, services_file},
    },
    plan::{self, Change, Imported, Machine, Plan, PlanRequest},
};
use keelstone_proxy::IpNet;

pub use self::files::SNAPSHOT;
use crate::{
    failure::Failure,
    host::{INGRESS_UNIT, unless_missing},
};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct MachinesArguments {
    #[command(subcommand)]
    command: Option<MachinesCommand>,
    /// The directory for the cluster's keys and the machines' files. Keep it secret: it grants full access.
    #[arg(long, default_value = "cluster")]
    dir: PathBuf,
    /// A master as name=address. A later run can add masters, or move one to another machine with an empty disk.
    #[arg(long = "master", value_parser = Machine::parse)]
    masters: Vec<Machine>,
    /// A worker as name=address. A later run can add workers.
    #[arg(long = "worker", value_parser = Machine::parse)]
    workers: Vec<Machine>,
    /// A master that has lost its disk. Install it again to replace its old store member.
    #[arg(long = "replace", value_name = "NAME")]
    replaced: Vec<String>,
    /// A machine to remove from the cluster.
    #[arg(long = "remove", value_name = "NAME")]
    removed: Vec<String>,
    #[command(flatten)]
    network: NetworkFlags,
    /// The workers that serve Ingresses and can read their certificates, as w1,w2. Without a value, no worker does.
    #[arg(long, value_delimiter = ',', num_args = 0..=1, value_name = "NAMES")]
    ingress_workers: Option<Vec<String>>,
}

#[derive(Subcommand)]
enum MachinesCommand {
    /// Installs the machine whose directory is the current one; started by its script `install`.
    #[command(hide = true)]
    Install(install::InstallArguments),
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
        let mut request = PlanRequest::default();
        (request.endpoint, request.cluster_cidr) = (endpoint, cluster_cidr);
        (request.load_balancer_range, request.ingress) = (load_balancer_range, ingress);
        request
    }
}

pub fn run(arguments: MachinesArguments) -> Result<(), Failure> {
    if let Some(MachinesCommand::Install(arguments)) = arguments.command {
        return crate::runtime::run(install::run(arguments));
    }
    let (dir, mut request) = (arguments.dir, arguments.network.request());
    (request.masters, request.workers) = (arguments.masters, arguments.workers);
    (request.replaced, request.removed) = (arguments.replaced, arguments.removed);
    request.ingress_workers = arguments.ingress_workers;
    let known = directory(&dir).plan()?;
    if known.is_none() {
        check_is_new(&dir, &request)?;
    }
    write_cluster(&dir, &plan::join(known, request).map_err(Failure::Usage)?)
}

fn directory(dir: &Path) -> Directory {
    Directory::at(&Env::os(), dir)
}

/// The plan of a new cluster that `keelstone import` fills.
pub fn plan_import(
    dir: &Path,
    masters: Vec<Machine>,
    endpoint: Option<String>,
    imported: Imported,
) -> Result<Change, Failure> {
    if directory(dir).has_cluster() {
        return Err(Failure::Usage(format!(
            "{} already contains a cluster: move it away, or choose another --dir",
            dir.display()
        )));
    }
    let mut request = PlanRequest::default();
    (request.masters, request.endpoint, request.imported) = (masters, endpoint, Some(imported));
    let mut change = plan::join(None, request).map_err(Failure::Usage)?;
    // An import that was interrupted may have left certificates for other addresses.
    change.moved = change.plan.masters.iter().map(|master| master.name.clone()).collect();
    Ok(change)
}

/// Writes the certificates and the machines' directories, then the plan, and prints the next steps.
pub fn write_cluster(dir: &Path, change: &Change) -> Result<(), Failure> {
    let (plan, cluster) = (&change.plan, directory(dir));
    let is_new = !cluster.has_cluster();
    let is_adopted = !is_new && !cluster.pki().has(RECOVERY_KEY);
    [dir, cluster.pki().dir()].into_iter().try_for_each(private::directory)?;
    write_all(dir, cluster.pki(), plan, &cluster.issue(change)?)?;
    for master in plan.masters.iter().filter(|_| is_new && plan.imported.is_some()) {
        let own = dir.join(&master.name).join(SNAPSHOT);
        unless_missing(fs::remove_file(&own))?;
        fs::hard_link(dir.join(SNAPSHOT), own)?;
    }
    cluster.save(plan)?;
    for leaving in &change.leaving {
        unless_missing(fs::remove_dir_all(dir.join(&leaving.machine().name)))?;
    }
    let dir = dir.display().to_string();
    if is_adopted {
        println!("{}", steps::adoption(&dir));
    }
    print!("{}", steps::next_steps(&dir, change, is_new));
    Ok(())
}

/// Refuses a call that was meant for a cluster in another folder.
fn check_is_new(dir: &Path, request: &PlanRequest) -> Result<(), Failure> {
    let changes = request.masters.is_empty() || !request.replaced.is_empty() || !request.removed.is_empty();
    // A new cluster of one machine is asked for in the same words as one more master.
    let may_add = request.masters.len() == 1 && request.workers.is_empty() && !dir.exists();
    let beside = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folders = fs::read_dir(beside).into_iter().flatten().flatten().map(|entry| entry.path());
    let other = folders.filter(|folder| directory(folder).has_cluster()).min();
    let dir = dir.display();
    match other {
        Some(other) if changes || may_add => Err(Failure::Usage(format!(
            "there is no cluster in {dir}; did you mean --dir {}? For a new cluster, create the directory first",
            other.display()
        ))),
        None if changes => {
            Err(Failure::Usage(format!("there is no cluster in {dir}; to create one, pass --master name=address")))
        }
        _ => Ok(()),
    }
}

fn write_all(dir: &Path, pki: &Pki, plan: &Plan, kits: &[Kit]) -> Result<(), Failure> {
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
    for kit in kits {
        let (name, role) = (&kit.machine().name, kit.role());
        let own = dir.join(name);
        write(&own.join(KIT), &kit.to_json(), 0o600)?;
        write(&own.join("install"), &files::install(name, role), 0o755)?;
        for file in ["ingress.kubeconfig", INGRESS_UNIT] {
            unless_missing(fs::remove_file(own.join(file)))?;
        }
        for (file, text) in files::of_machine(&kit.settings, kit.machine(), role).map_err(Failure::Usage)? {
            write(&own.join(file), &text, 0o644)?;
        }
        // With these the units' commands also run without the script.
        if role == Role::Master {
            for file in files::master_keys(plan, name) {
                write(&own.join("pki").join(&file), &pki.read(&file)?, 0o600)?;
            }
        } else {
            let ingress = plan.serves_ingresses(name).then(|| ingress_file(name));
            let users = [name.clone(), services_file(name)].into_iter().chain(ingress);
            for (file, user) in files::KUBECONFIGS.into_iter().zip(users) {
                write(&own.join(file), &kubeconfig(&user, &masters)?, 0o600)?;
            }
        }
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
