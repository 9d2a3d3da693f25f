//! `keelstone reset`: takes a master and a worker off this machine.
//!
//! Each step looks at the machine and removes what it finds. The units go last, because they say what was installed: so
//! a reset that was broken off can be repeated.

mod folders;
mod iptables;
mod network;
mod nftables;

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_agent::{Runtime, containerd};
use keelstone_lifecycle::layout::{REPLACED_DIR, RESTORE_DIR};

use crate::{
    failure::Failure,
    host::{self, AGENT_UNIT, INGRESS_UNIT, KUBEADM_UNIT, PODS_UNIT, SERVER_UNIT, pods, service::Service},
};

/// In the order in which they are stopped.
const UNITS: [&str; 5] = [INGRESS_UNIT, KUBEADM_UNIT, AGENT_UNIT, PODS_UNIT, SERVER_UNIT];
/// The agent's folders outside its own, at the kubelet's places.
const LOG_DIRS: [&str; 2] = ["/var/log/pods", "/var/log/containers"];
/// Where the CNI plug-ins and their caller keep what they have handed out.
const CNI_STATE_DIR: &str = "/var/lib/cni";

#[derive(Args)]
pub struct ResetArguments {
    /// Deletes a master's data and local persistent volumes without asking for confirmation.
    #[arg(long)]
    yes: bool,
    /// Continues if the container runtime does not respond. The runtime then keeps its records of the pods.
    #[arg(long)]
    force: bool,
}

pub async fn run(arguments: ResetArguments) -> Result<(), Failure> {
    host::require_root("it removes services, mounts and packet filter rules")?;
    let _lock = host::lock()?;
    let master = role(SERVER_UNIT, "server", "data-dir", "master")?;
    let worker = role(AGENT_UNIT, "agent", "root-dir", "node")?;
    // Each has read the whole file.
    for mistake in master.iter().chain(&worker).take(1).flat_map(|service| &service.flags.mistakes) {
        println!("ignored: {mistake}");
    }
    let mut doomed: Vec<PathBuf> = master.iter().map(|master| master.value("data-dir").into()).collect();
    let mut precious: Vec<(&str, PathBuf)> = doomed.iter().map(|data| ("the master's data", data.clone())).collect();
    precious.push(("the master's backup", host::BACKUP_DIR.into()));
    precious.push(("the data and backups of earlier masters", REPLACED_DIR.into()));
    doomed.extend([host::BACKUP_DIR, host::DOWNLOAD_DIR, RESTORE_DIR, REPLACED_DIR].map(PathBuf::from));
    if let Some(agent) = &worker {
        precious.push(("local persistent volumes", Path::new(&agent.value("root-dir")).join("claims")));
        doomed.extend([agent.value("kubelet-dir"), agent.value("root-dir")].map(PathBuf::from));
        // An agent with a parent cgroup shares its machine, and so these folders.
        if agent.value("runtime") == "cri" && agent.value("cgroup-parent").is_empty() {
            doomed.extend(agent.values("pod-logs-dir").pop().map(PathBuf::from));
            doomed.extend(LOG_DIRS.map(PathBuf::from));
        }
    }
    doomed.iter().try_for_each(|folder| folders::check(folder))?;
    precious.retain(|(_, folder)| !host::names_in(folder).is_empty());
    if !arguments.yes && !precious.is_empty() {
        confirm(&precious)?;
    }
    stop_units()?;
    if let Some(master) = &master {
        network::remove_virtual_ip(master);
    }
    if let Some(agent) = &worker {
        remove_pods(agent, arguments.force).await?;
    }
    // The kubelet's pods and folders are for `kubeadm reset` to remove.
    let has_pod_network = worker.is_some() || Path::new(host::UNIT_DIR).join(KUBEADM_UNIT).is_file();
    if has_pod_network {
        remove_pod_network()?;
        network::remove_workers(&worker.map(|agent| agent.value("bridge")).unwrap_or_default()).await?;
    }
    if master.is_some() || has_pod_network {
        network::remove_routes().await?;
    }
    // The flags are in the last of these folders, and may name the others.
    doomed.iter().map(PathBuf::as_path).chain([Path::new(host::CONFIG_DIR)]).try_for_each(folders::remove)?;
    remove_units()?;
    let _ = fs::remove_dir(host::DATA_DIR);
    for name in host::names_in(Path::new(host::DATA_DIR)) {
        println!("kept {}/{name}", host::DATA_DIR);
    }
    println!("no master and no worker is installed here; the binary, container images and external backups remain");
    Ok(())
}

/// The service of a unit, or else one that stands for the folder that an installation has left. A machine with neither
/// keeps what lies at the kubelet's places: it is a kubelet's.
fn role(unit: &str, command: &str, flag: &str, folder: &str) -> Result<Option<Service>, Failure> {
    let folder = Path::new(host::DATA_DIR).join(folder);
    let left = || folder.exists().then(|| Service::new(command, &format!("--{flag} {}", folder.display())));
    Ok(host::installed(unit)?.filter(|service| !service.value(flag).is_empty()).or_else(left))
}

fn confirm(precious: &[(&str, PathBuf)]) -> Result<(), Failure> {
    for (what, folder) in precious {
        println!("This destroys {what} in {}.", folder.display());
    }
    crate::failure::confirm()
}

fn stop_units() -> Result<(), Failure> {
    for unit in UNITS {
        let state = host::systemctl(&["show", "--value", "--property", "LoadState", unit]).unwrap_or_default();
        if state.trim() == "loaded" {
            println!("stopping {unit}");
            host::systemctl(&["disable", "--now", unit])?;
        }
    }
    Ok(())
}

fn remove_units() -> Result<(), Failure> {
    if host::bundled_runtime::is_installed() {
        println!("stopping {}", host::RUNTIME_UNIT);
        host::systemctl(&["stop", host::RUNTIME_UNIT])?;
        remove_file(Path::new(host::bundled_runtime::CONFIG))?;
        remove_file(&host::bundled_runtime::unit_file())?;
    }
    for unit in UNITS {
        let file = Path::new(host::UNIT_DIR).join(unit);
        folders::remove(&file.with_extension("service.d"))?;
        remove_file(&file)?;
    }
    // A machine without systemd has nothing to forget.
    let _ = host::systemctl(&["daemon-reload"]);
    let _ = host::systemctl(&["reset-failed", "keelstone-*"]);
    Ok(())
}

fn remove_file(file: &Path) -> Result<(), Failure> {
    let removed = fs::remove_file(file).inspect(|()| println!("removed {}", file.display()));
    host::unless_missing(removed).map_err(|error| Failure::Failed(format!("{}: {error}", file.display())))
}

async fn remove_pods(agent: &Service, force: bool) -> Result<(), Failure> {
    println!("terminating the pods");
    let root = PathBuf::from(agent.value("root-dir"));
    match (agent.value("runtime").as_str(), root.parent().zip(root.file_name().and_then(|name| name.to_str()))) {
        ("cri", _) => {
            pods::stop(agent)?;
            match remove_sandboxes(agent).await {
                Err(error) if !force && host::has_program("containerd") => {
                    return Err(Failure::Failed(format!("{error}; start containerd and retry, or pass --force")));
                }
                Err(error) => println!("the runtime keeps its records of the pods: {error}"),
                Ok(()) => {}
            }
            remove_cgroups(agent)
        }
        (runtime, Some((above, name))) => {
            containerd::end_containers(above, runtime, name, "");
            // `clean` would also undo the mounts that a volume shares with its own place.
            folders::unmount_volumes(&root)?;
            containerd::clean(above, name);
            Ok(())
        }
        _ => Ok(()),
    }
}

async fn remove_sandboxes(agent: &Service) -> Result<(), keelstone_agent::RuntimeError> {
    let runtime = host::runtime(agent, &agent.value("name"));
    for sandbox in host::sandboxes(&runtime).await? {
        runtime.remove_sandbox(&sandbox.id).await?;
        println!("removed a sandbox of the pod {}/{}", sandbox.pod.namespace, sandbox.pod.name);
        if containerd::kill_abandoned_shim(&sandbox.id) {
            println!("killed its shim, which containerd had abandoned");
        }
    }
    Ok(())
}

fn remove_cgroups(agent: &Service) -> Result<(), Failure> {
    let all = pods::cgroups(agent);
    let tops: Vec<&PathBuf> = all.iter().filter(|one| !all.iter().any(|other| one.parent() == Some(other))).collect();
    for slice in tops.iter().filter_map(|top| top.file_name()?.to_str()).filter(|name| name.ends_with(".slice")) {
        // With the slices inside it. If systemd does not know it, its folder is removed below.
        let _ = host::systemctl(&["stop", slice]);
    }
    for cgroup in all.iter().rev() {
        let removed = host::unless_missing(fs::remove_dir(cgroup));
        removed.map_err(|error| Failure::Failed(format!("the cgroup {}: {error}", cgroup.display())))?;
    }
    tops.iter().for_each(|top| println!("removed the cgroup {}", top.display()));
    Ok(())
}

/// After the sandboxes: the runtime needs the configuration to give their addresses back.
fn remove_pod_network() -> Result<(), Failure> {
    let configured = host::containerd().map(|config| config.cni_config_dir).filter(|folder| folder.is_absolute());
    for folder in configured.into_iter().chain([host::CNI_CONFIG_DIR.into()]) {
        remove_file(&folder.join(host::POD_NETWORK))?;
    }
    let (networks, results) = (Path::new(CNI_STATE_DIR).join("networks"), Path::new(CNI_STATE_DIR).join("results"));
    folders::remove(&networks.join(host::POD_NETWORK_NAME))?;
    // A result is named NETWORK-SANDBOX-INTERFACE.
    let names = host::names_in(&results);
    let sandboxes = names.iter().filter_map(|name| name.strip_prefix(host::POD_NETWORK_NAME)?.strip_suffix("-eth0"));
    for sandbox in sandboxes.filter(|sandbox| sandbox.rfind('-') == Some(0)) {
        names.iter().filter(|name| name.contains(sandbox)).try_for_each(|name| remove_file(&results.join(name)))?;
    }
    for shared in [networks, results, CNI_STATE_DIR.into()] {
        // Only if no other network has anything there.
        let _ = fs::remove_dir(shared);
    }
    Ok(())
}
