use std::path::Path;

use clap::{Args, Subcommand};
use keelstone_lifecycle::{kubeadm::objects, layout::ADMIN_KUBECONFIG, operations};

use super::{kubelet_network as network, master_keys};
use crate::{
    failure::Failure,
    host::{self, AGENT_UNIT, CONFIG_DIR, KUBEADM_UNIT},
    preflight,
};

const UNIT: &str = include_str!("../../units/keelstone-kubeadm.service");

#[derive(Args)]
pub struct KubeadmArguments {
    #[command(subcommand)]
    command: KubeadmCommand,
}

#[derive(Subcommand)]
enum KubeadmCommand {
    /// Allows `kubeadm join` to add nodes to this cluster. Run it on a master.
    Enable,
    /// Disallows `kubeadm join` again. Remove the kubeadm nodes first, and run it on a master.
    Disable,
    /// Installs the pod network, the service proxy and cluster DNS on a machine that joins with kubeadm.
    Prepare,
    /// Runs the pod network, the service proxy and cluster DNS on a kubelet node. The systemd unit from `prepare`
    /// starts it.
    Network(network::NetworkArguments),
}

pub async fn run(arguments: KubeadmArguments) -> Result<(), Failure> {
    match arguments.command {
        KubeadmCommand::Enable => enable().await,
        KubeadmCommand::Disable => disable().await,
        KubeadmCommand::Prepare => prepare(),
        KubeadmCommand::Network(arguments) => network::run(arguments).await,
    }
}

async fn enable() -> Result<(), Failure> {
    let record = operations::enable_kubeadm(&master_keys()?).await?;
    println!("Nodes can join with kubeadm. On each, run `keelstone kubeadm prepare`, then the command printed by:\n");
    println!("  kubeadm token create --print-join-command --kubeconfig {CONFIG_DIR}/{ADMIN_KUBECONFIG}");
    if record.settings.shared_endpoint().is_none() {
        let only = objects::endpoint(&record);
        println!("\nThe cluster has no virtual IP and no endpoint: kubelets reach the API only at {only}.");
    }
    Ok(())
}

async fn disable() -> Result<(), Failure> {
    operations::disable_kubeadm(&master_keys()?).await?;
    println!("nodes can no longer join with kubeadm tokens");
    Ok(())
}

fn prepare() -> Result<(), Failure> {
    host::require_root("it installs a service")?;
    let _lock = host::lock()?;
    if host::installed(AGENT_UNIT)?.is_some() {
        return Err(Failure::Usage("this machine is a worker: remove it and run `keelstone reset` first".into()));
    }
    for (program, package) in [("ip", "iproute2"), ("nft", "nftables")] {
        if !host::has_program(program) {
            return Err(Failure::Failed(format!("the program {program} is missing: install the package {package}")));
        }
    }
    // containerd 1 does not tell the kubelet its driver, and with two drivers pods restart without end.
    if host::containerd().is_some_and(|config| !config.has_systemd_cgroups) {
        println!(
            "warning: containerd uses the cgroup driver cgroupfs, but kubeadm defaults to systemd: set \
             SystemdCgroup = true \
             in /etc/containerd/config.toml, or cgroupDriver: cgroupfs in the ConfigMap kube-system/kubelet-config"
        );
    }
    // kubeadm checks this before the unit has a reason to set it.
    let forwarding = "/proc/sys/net/ipv4/ip_forward";
    std::fs::write(forwarding, "1").map_err(|error| Failure::Failed(format!("{forwarding}: {error}")))?;
    preflight::put(&Path::new(host::UNIT_DIR).join(KUBEADM_UNIT), UNIT)?;
    for command in [&["daemon-reload"][..], &["enable", KUBEADM_UNIT], &["restart", KUBEADM_UNIT]] {
        host::systemctl(command)?;
    }
    println!("{KUBEADM_UNIT} is running; it sets up the network after `kubeadm join` has added this machine");
    Ok(())
}
