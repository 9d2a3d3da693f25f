//! `keelstone preflight`: whether this machine can run a master or a worker.
//!
//! [`facts`] reads the machine, [`judge`] is pure and names what is missing or in the way, and [`check`] reports it and
//! mends what belongs to Keelstone. Whatever installs a [`Service`] calls [`check`] first.

mod facts;
mod judge;
#[cfg(test)]
mod tests;
mod upgrade;

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_env::private;

pub use self::judge::Check;
use self::judge::{Finding, Mend, Severity};
use crate::{
    failure::Failure,
    host::{self, service::Service},
};

#[derive(Args)]
pub struct PreflightArguments {
    /// systemd unit files from `keelstone machines`. Their flags determine what is checked [default: the installed
    /// units].
    units: Vec<PathBuf>,
    #[command(flatten)]
    options: Options,
}

#[derive(Args, Default)]
pub struct Options {
    /// Also prepares the machine: starts containerd, imports --images, installs --pod-network, and configures the agent
    /// with containerd's cgroup driver.
    #[arg(long)]
    pub fix: bool,
    /// The checks whose errors are treated as warnings.
    #[arg(long, value_delimiter = ',', value_name = "CHECKS")]
    pub ignore: Vec<Check>,
    /// The CNI configuration that --fix installs for containerd.
    #[arg(long, value_name = "FILE", requires = "fix")]
    pub pod_network: Option<PathBuf>,
    /// A directory of image archives (*.tar) that --fix imports into containerd, if it exists.
    #[arg(long, value_name = "DIR", requires = "fix")]
    pub images: Option<PathBuf>,
    /// The kubeconfig that a worker uses to contact its masters [default: the agent's].
    #[arg(long)]
    pub kubeconfig: Option<PathBuf>,
}

pub async fn run(arguments: PreflightArguments) -> Result<(), Failure> {
    host::require_root("it reads the keys and the packet filter")?;
    let mut services = arguments.units.iter().map(|unit| host::read_unit(unit)).collect::<Result<Vec<_>, _>>()?;
    if services.is_empty() {
        for unit in [host::SERVER_UNIT, host::AGENT_UNIT, host::INGRESS_UNIT] {
            services.extend(host::installed(unit)?);
        }
    }
    if services.is_empty() {
        return Err(Failure::Usage(
            "nothing is installed here: pass the unit files from this machine's directory".into(),
        ));
    }
    check(&services, &arguments.options).await.map(drop)
}

/// Prints what speaks against running these services here. Nothing of Keelstone is installed unless all is well. Returns
/// the folder in which the runtime looks for the pods' network.
pub async fn check(services: &[Service], options: &Options) -> Result<Option<PathBuf>, Failure> {
    let mut findings: Vec<Finding> = Vec::new();
    let mut mends = Vec::new();
    for service in services {
        println!("checking this machine for `keelstone {}`", service.command);
        if options.fix && judge::has_containers(service) {
            prepare_runtime(service, options.images.as_deref())?;
        }
        let facts = facts::gather(service, options).await;
        let verdict = judge::judge(service, &facts);
        mends.extend(verdict.mends);
        for mut finding in verdict.findings.into_iter().chain(upgrade::findings(service, options).await?) {
            if options.ignore.contains(&finding.check) {
                finding.severity = Severity::Warning;
            }
            if !findings.contains(&finding) {
                println!("{finding}");
                findings.push(finding);
            }
        }
    }
    let mut failed: Vec<String> = findings
        .iter()
        .filter(|found| found.severity == Severity::Error)
        .map(|found| found.check.to_string())
        .collect();
    failed.sort();
    failed.dedup();
    if !failed.is_empty() {
        let names = failed.join(",");
        return Err(Failure::Failed(format!("this machine is not ready: fix the errors, or pass --ignore {names}")));
    }
    mends.iter().try_for_each(|mend| apply(mend, options))?;
    println!("this machine is ready");
    Ok(mends.into_iter().find_map(|mend| if let Mend::PodNetwork(folder) = mend { Some(folder) } else { None }))
}

/// What must happen before containerd can be judged. If it cannot be started, the checks say so.
fn prepare_runtime(agent: &Service, images: Option<&Path>) -> Result<(), Failure> {
    let socket = agent.value("runtime-socket");
    if socket == host::RUNTIME_SOCKET && !Path::new(&socket).exists() {
        host::bundled_runtime::install()?;
    }
    if !Path::new(&socket).exists() && host::systemctl(&["start", host::RUNTIME_UNIT]).is_ok() {
        println!("started {}", host::RUNTIME_UNIT);
    }
    let Some(images) = images.filter(|_| Path::new(&socket).exists()) else { return Ok(()) };
    for archive in archives(images) {
        println!("importing {archive}");
        keelstone_programs::run("ctr", &["--address", &socket, "-n", "k8s.io", "images", "import", &archive], "")?;
    }
    Ok(())
}

fn archives(folder: &Path) -> Vec<String> {
    let names = host::names_in(folder).into_iter().filter(|name| name.ends_with(".tar"));
    names.map(|name| folder.join(name).display().to_string()).collect()
}

fn apply(mend: &Mend, options: &Options) -> Result<(), Failure> {
    match (mend, &options.pod_network) {
        (Mend::PodNetwork(folder), Some(file)) => put(&folder.join(host::POD_NETWORK), &crate::commands::read(file)?),
        (Mend::PodNetwork(_), None) => Ok(()),
        (Mend::CgroupDriver(driver), _) if options.fix => {
            private::directory(Path::new(host::CONFIG_DIR))?;
            let text = format!("{}=\"--cgroup-driver {driver}\"\n", judge::RUNTIME_FLAGS);
            put(&Path::new(host::CONFIG_DIR).join("runtime.flags"), &text)
        }
        (Mend::CgroupDriver(driver), _) => Err(Failure::Failed(format!(
            "containerd uses the cgroup driver {driver}, but the agent does not: pass --fix, then restart the agent"
        ))),
    }
}

/// Writes a file that all may read, in one step: containerd watches its folder.
pub fn put(path: &Path, text: &str) -> Result<(), Failure> {
    let part = path.with_extension("part");
    let write = || {
        private::with_usual_umask(|| fs::create_dir_all(path.parent().unwrap_or(path)))?;
        fs::write(&part, text)?;
        fs::set_permissions(&part, fs::Permissions::from_mode(0o644))?;
        fs::rename(&part, path)
    };
    write().map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))?;
    println!("wrote {}", path.display());
    Ok(())
}
