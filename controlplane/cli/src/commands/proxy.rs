//! The service proxy as a process of its own, for nodes that run a kubelet.

use std::{net::IpAddr, path::PathBuf};

use clap::Args;
use keelstone_env::Env;
use keelstone_proxy::{
    IpNet, NodePorts, PodTraffic, ProxyConfig, policy,
    routes::{self, RoutesConfig},
};

use super::{asked_to_stop, credentials, node_services::pod_routes};
use crate::failure::Failure;

#[derive(Args)]
pub struct ProxyArguments {
    /// The kubeconfig with the API servers and the client certificate of the proxy or the node.
    #[arg(long, required_unless_present = "cleanup")]
    kubeconfig: Option<PathBuf>,
    /// The name of the node [default: the hostname].
    #[arg(long, alias = "hostname-override")]
    name: Option<String>,
    /// The node's addresses, used until its Node object lists them.
    #[arg(long, value_delimiter = ',')]
    address: Vec<IpAddr>,
    /// The CIDRs of all pods. Traffic to Services from elsewhere is masqueraded.
    #[arg(long, value_delimiter = ',')]
    cluster_cidr: Vec<IpNet>,
    /// The interface of the node's pods, or the prefix of their interfaces (veth*), instead of --cluster-cidr.
    #[arg(long, conflicts_with = "cluster_cidr")]
    pod_interface: Option<String>,
    /// The CIDRs of Services. The proxy drops traffic to an address in them that no Service has.
    #[arg(long, value_delimiter = ',', default_value = "10.96.0.0/16")]
    service_cidr: Vec<IpNet>,
    /// The addresses that accept NodePort connections: primary (the node's own), all, or CIDRs.
    #[arg(long, default_value = "primary", value_parser = node_ports)]
    nodeport_addresses: NodePorts,
    /// Masquerades (SNAT) all traffic to Services, also that of pods.
    #[arg(long)]
    masquerade_all: bool,
    /// Enforces NetworkPolicies; false if another program does.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    network_policies: bool,
    /// Connects the node's pods to those of other nodes through WireGuard, in place of a CNI plugin's routes. The
    /// kubeconfig must be allowed to patch the Node.
    #[arg(long, requires_all = ["address", "cluster_cidr"])]
    pod_network_encryption: bool,
    /// The listen address for /healthz and /livez; empty disables them.
    #[arg(long, default_value = "0.0.0.0:10256")]
    healthz_bind_address: String,
    /// The listen address for /metrics; empty disables it.
    #[arg(long, default_value = "127.0.0.1:10249")]
    metrics_bind_address: String,
    /// Removes the proxy's nftables and iptables rules and exits. Otherwise they stay when the proxy stops. With an
    /// encrypted pod network, also removes its device and routes.
    #[arg(long)]
    cleanup: bool,
}

fn node_ports(text: &str) -> Result<NodePorts, String> {
    match text {
        "primary" => Ok(NodePorts::Primary),
        "all" => Ok(NodePorts::All),
        ranges => {
            let ranges = ranges.split(',').map(|range| range.parse().map_err(|_| format!("{range} is not a CIDR")));
            ranges.collect::<Result<_, _>>().map(NodePorts::Within)
        }
    }
}

pub async fn run(arguments: ProxyArguments) -> Result<(), Failure> {
    let Some(kubeconfig) = arguments.kubeconfig.as_ref().filter(|_| !arguments.cleanup) else {
        if routes::tunnels().await.is_ok_and(|devices| devices.contains(&routes::WIREGUARD_DEVICE)) {
            routes::clean_up().await?;
        }
        return Ok(keelstone_proxy::clean_up().await?);
    };
    let name = match arguments.name {
        Some(name) => name,
        None => super::read("/proc/sys/kernel/hostname".as_ref())?.trim().to_owned(),
    };
    let client = credentials(kubeconfig)?.client(&Env::os())?.named("kube-proxy");
    if arguments.pod_network_encryption {
        let config =
            RoutesConfig::node(&name, client.clone(), arguments.address.clone(), arguments.cluster_cidr.clone());
        pod_routes(client.env(), client.named("keelstone-routes"), config.encrypted(true));
    }
    let given = |text: String| (!text.is_empty()).then_some(text);
    let mut config = ProxyConfig::new(&name, arguments.cluster_cidr, arguments.service_cidr);
    config.node_addresses = arguments.address;
    config.node_ports = arguments.nodeport_addresses;
    config.masquerade_all = arguments.masquerade_all;
    if !arguments.network_policies {
        config.policies = None;
    }
    config.health_address = given(arguments.healthz_bind_address);
    config.metrics_address = given(arguments.metrics_bind_address);
    if let Some(interface) = arguments.pod_interface {
        config.pods = PodTraffic::Through(interface);
    }
    if let Some(gate) = config.policies.clone() {
        client.env().spawn(policy::report(client.clone(), name, gate));
    }
    tokio::select! {
        biased;
        asked = asked_to_stop() => asked,
        ended = keelstone_proxy::run(client, config) => Ok(ended?),
    }
}
