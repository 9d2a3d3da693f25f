//! The services that run beside the agent, in its process: the service proxy, network policies and cluster DNS.

use std::{
    convert::Infallible,
    future::Future,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use clap::{Args, ValueEnum};
use k8s_openapi::api::core::v1::Pod;
use keelstone_agent::{NetworkGate, PolicyCondition};
use keelstone_client::{Client, Object};
use keelstone_dns::{DnsConfig, Resolvers};
use keelstone_env::{Env, contained};
use keelstone_lifecycle::kubeconfig::Credentials;
use keelstone_proxy::{
    IpNet, ProxyConfig,
    policy::{self, Cause, Gate, StartingPod},
    routes::{self, RoutesConfig},
};

use super::{agent::AgentArguments, dns::DnsEntries, kept_sockets::KeptSockets};
use crate::failure::Failure;

/// The tenth address of the usual range of Services.
const CLUSTER_DNS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 96, 0, 10));
/// The pause before a part that has failed starts again.
const RESTART_PAUSE: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct NodeServices {
    /// The node's service proxy. nftables: this process; none: another program; auto: this process, if it runs as root,
    /// `nft` is installed and kube-proxy does not run on the node.
    #[arg(long, value_enum, default_value = "auto")]
    service_proxy: ServiceProxy,
    /// The listen address for the service proxy's /metrics, which needs no credentials; empty disables it.
    #[arg(long, default_value = "127.0.0.1:10249")]
    proxy_metrics_bind_address: String,
    /// The node's cluster DNS server. none: another program; auto: this process, if it is also the service proxy.
    #[arg(long, value_enum, default_value = "auto")]
    dns: Dns,
    #[command(flatten)]
    dns_entries: DnsEntries,
    /// The kubeconfig of the service proxy and DNS. The node's own kubeconfig cannot read the pods of other nodes, so
    /// with it network policies are not enforced, and the Node condition NetworkPolicyUnavailable reports that
    /// [default: the node's own].
    #[arg(long)]
    services_kubeconfig: Option<PathBuf>,
    /// The nameserver in the pods' resolv.conf [default: 10.96.0.10, if this process serves DNS there].
    #[arg(long, value_delimiter = ',')]
    cluster_dns: Vec<IpAddr>,
    /// The CIDRs of all pods. Traffic to Services from elsewhere is masqueraded.
    #[arg(long, value_delimiter = ',')]
    cluster_cidr: Vec<IpNet>,
    /// The CIDRs of Services.
    #[arg(long, value_delimiter = ',', default_value = "10.96.0.0/16")]
    service_cidr: Vec<IpNet>,
    /// Maintains routes to the pod CIDRs of the other nodes: direct on a shared link, otherwise through VXLAN
    /// (docs/guides/networks.md). For a CNI plugin that does not route between nodes.
    #[arg(long)]
    pod_routes: bool,
    /// Sends all traffic of --pod-routes through WireGuard, and blocks it where that is not possible; the same on all
    /// machines.
    #[arg(long)]
    pod_network_encryption: bool,
    /// Sends all traffic of --pod-routes through VXLAN, also on a shared link; the same on all machines.
    #[arg(long)]
    pod_network_vxlan: bool,
    /// The provider of the pod network. builtin: `join` and `install` write a CNI configuration with a bridge;
    /// external: a CNI plugin such as flannel writes its own, and --pod-routes has no effect.
    #[arg(long, value_enum, default_value = "builtin")]
    cni: Cni,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Cni {
    Builtin,
    External,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ServiceProxy {
    Auto,
    Nftables,
    None,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Dns {
    Auto,
    None,
}

/// The program that enforces network policies on this node.
#[derive(Clone, Debug)]
enum Policies {
    /// This process, and pods wait at the gate; or nobody, and the gate says why.
    Own(Gate),
    /// Another program may.
    Foreign,
}

#[async_trait::async_trait]
impl NetworkGate for Policies {
    async fn cover(&self, namespace: &str, name: &str, addresses: &[IpAddr]) {
        if let Self::Own(gate) = self {
            gate.cover(namespace, name, addresses).await;
        }
    }

    async fn admit(&self, pod: &Pod, addresses: &[IpAddr], may_wait_for_masters: bool) -> Result<(), String> {
        let Self::Own(gate) = self else { return Ok(()) };
        let labels = &pod.metadata.labels.clone().unwrap_or_default();
        let (namespace, name) = (pod.namespace(), pod.name());
        gate.admit(StartingPod { namespace, name, labels, addresses, may_wait_for_masters }).await
    }

    fn condition(&self) -> Option<PolicyCondition> {
        let condition = |status, reason, message: &str| PolicyCondition { status, reason, message: message.into() };
        let Self::Own(gate) = self else {
            let message =
                "The agent does not enforce network policies, because another program serves the node's Services.";
            return Some(condition("Unknown", "LeftToAnotherProgram", message));
        };
        match gate.problem() {
            Some(problem) => Some(condition("True", problem.reason, &problem.message)),
            None => gate.knows_policies().then(|| condition("False", "Enforced", "Network policies are enforced.")),
        }
    }
}

/// The parts that run in this process.
pub struct Parts {
    /// The service proxy, and with it network policies.
    proxy: bool,
    /// `None` on a node without real pods.
    policies: Option<Policies>,
    dns: bool,
}

impl Parts {
    /// This process is the service proxy.
    pub fn proxies(&self) -> bool {
        self.proxy
    }

    pub fn network_gate(&self) -> Option<Arc<dyn NetworkGate>> {
        self.policies.clone().map(|policies| Arc::new(policies) as Arc<dyn NetworkGate>)
    }
}

impl NodeServices {
    /// Refuses flags that contradict each other.
    pub fn check(&self) -> Result<(), Failure> {
        check_encryption(self.pod_network_encryption, self.has_routes())
    }

    fn has_routes(&self) -> bool {
        self.pod_routes && self.cni == Cni::Builtin
    }

    /// Looks at the machine for what `auto` means there. A runtime that only pretends has no pods to serve.
    pub fn parts(&self, runtime: &str) -> Parts {
        let (proxy, policies) = match self.service_proxy {
            ServiceProxy::Nftables => (true, Some(Policies::Own(Gate::default()))),
            _ if runtime == "hollow" => (false, None),
            ServiceProxy::None => (false, Some(Policies::Foreign)),
            ServiceProxy::Auto if !may_serve() => {
                let gate = Gate::default();
                gate.set_problem(Cause::NoServiceProxy, Some(""));
                gate.open();
                (false, Some(Policies::Own(gate)))
            }
            ServiceProxy::Auto if kube_proxy_serves() => (false, Some(Policies::Foreign)),
            ServiceProxy::Auto => (true, Some(Policies::Own(Gate::default()))),
        };
        Parts { proxy, policies, dns: self.dns == Dns::Auto && proxy }
    }

    /// The DNS addresses that pods are told.
    pub fn dns_addresses(&self, parts: &Parts) -> Vec<IpAddr> {
        match self.cluster_dns.is_empty() && parts.dns {
            true => vec![CLUSTER_DNS],
            false => self.cluster_dns.clone(),
        }
    }
}

/// Without its own routes, a machine would silently send the pods' traffic unencrypted.
pub fn check_encryption(is_encrypted: bool, has_routes: bool) -> Result<(), Failure> {
    let text = "--pod-network-encryption needs --pod-routes, and on a worker --cni builtin; with another CNI \
                plugin, use its own";
    match is_encrypted && !has_routes {
        true => Err(Failure::Usage(text.into())),
        false => Ok(()),
    }
}

fn may_serve() -> bool {
    nix::unistd::geteuid().is_root() && nft(&["--version"])
}

/// Whether kube-proxy has rules here, in its mode nftables or iptables.
fn kube_proxy_serves() -> bool {
    nft(&["list", "chain", "ip", "kube-proxy", "services"]) || nft(&["list", "chain", "ip", "nat", "KUBE-SERVICES"])
}

fn nft(arguments: &[&str]) -> bool {
    let ended = Command::new("nft").args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status();
    ended.is_ok_and(|status| status.success())
}

/// Starts the parts. None of them takes the agent with it.
pub fn start(env: &Env, parts: Parts, arguments: &AgentArguments, nodes_own: &Credentials) -> Result<(), Failure> {
    let services = &arguments.services;
    services.check()?;
    let served = services.dns_addresses(&parts).into_iter().filter(|_| parts.dns);
    let served: Vec<SocketAddr> = served.map(|address| SocketAddr::new(address, keelstone_dns::PORT)).collect();
    let sockets = Arc::new(KeptSockets::inherit(&served)?);
    let given = services.services_kubeconfig.as_deref().map(super::credentials).transpose()?;
    let given = given.map(|mut given| {
        given.cluster = nodes_own.cluster.clone();
        given
    });
    let credentials = given.as_ref().unwrap_or(nodes_own);
    if parts.dns {
        let client = credentials.client(env)?.named("keelstone-dns");
        let ranges = services.service_cidr.iter().chain(&services.cluster_cidr).map(IpNet::to_string).collect();
        let config = DnsConfig {
            domain: arguments.cluster_domain.clone(),
            addresses: services.dns_addresses(&parts),
            listen: Vec::new(),
            ranges,
            resolvers: Resolvers::File(arguments.resolv_conf.clone().unwrap_or_else(|| "/etc/resolv.conf".into())),
            state: Some(arguments.root_dir.join("dns/state")),
            http: vec![([0, 0, 0, 0], 9153).into(), ([127, 0, 0, 1], 8181).into()],
        };
        let (own, entries) = (env.clone(), services.dns_entries.entries());
        keep(env, "cluster DNS", move || {
            let sockets = Arc::clone(&sockets);
            let bind = move |address| sockets.bind(address);
            keelstone_dns::run_with_entries(own.clone(), client.clone(), config.clone(), entries.clone(), bind)
        });
    }
    let addresses: Vec<IpAddr> =
        arguments.address.parse().into_iter().chain(arguments.address_ipv6.map(IpAddr::V6)).collect();
    if services.has_routes() {
        let client = credentials.client(env)?.named("keelstone-routes");
        // Only the node's own certificate may write its Node.
        let writer = nodes_own.client(env)?.named("keelstone-routes");
        let config = RoutesConfig::node(&arguments.name, writer, addresses.clone(), services.cluster_cidr.clone());
        let config = config.encrypted(services.pod_network_encryption).always_vxlan(services.pod_network_vxlan);
        pod_routes(env, client, config);
    }
    if parts.proxy {
        let client = credentials.client(env)?.named("keelstone-proxy");
        let mut config =
            ProxyConfig::new(&arguments.name, services.cluster_cidr.clone(), services.service_cidr.clone());
        config.node_addresses = addresses;
        config.metrics_address =
            Some(services.proxy_metrics_bind_address.clone()).filter(|address| !address.is_empty());
        // They are a part of their own: a proxy that cannot start must not leave pods without isolation.
        config.policies = None;
        if let Some(Policies::Own(gate)) = parts.policies.clone() {
            let (client, node) = (client.clone(), arguments.name.clone());
            keep(env, "network policies", move || endless(policy::run(client.clone(), node.clone(), gate.clone())));
        }
        keep(env, "service proxy", move || keelstone_proxy::run(client.clone(), config.clone()));
    }
    if let Some(Policies::Own(gate)) = parts.policies {
        // With the node's own certificate: the other one may be what is wrong.
        env.spawn(policy::report(nodes_own.client(env)?.named("keelstone-proxy"), arguments.name.clone(), gate));
    }
    Ok(())
}

/// Keeps the routes to the pods of other nodes.
pub fn pod_routes(env: &Env, client: Client, config: RoutesConfig) {
    keep(env, "routes to pods", move || endless(routes::run_with(client.clone(), config.clone())));
}

/// A part that has no errors.
async fn endless(part: impl Future<Output = ()>) -> Result<(), Infallible> {
    part.await;
    Ok(())
}

/// Runs a part for as long as the process lives: one that ends or panics begins again after a pause.
fn keep<F, E>(env: &Env, part: &'static str, run: impl Fn() -> F + Send + 'static)
where
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: std::fmt::Display + Send,
{
    env.spawn(async move {
        loop {
            let error = match contained(run()).await {
                Ok(Ok(())) => "exited unexpectedly".to_owned(),
                Ok(Err(error)) => error.to_string(),
                Err(panic) => panic.to_string(),
            };
            tracing::warn!(part, %error, "a node component failed and will be restarted");
            tokio::time::sleep(RESTART_PAUSE).await;
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_part_that_fails_or_panics_begins_again() {
        let runs = Arc::new(AtomicU32::new(0));
        let counted = runs.clone();
        keep(&Env::os(), "test", move || {
            let run = counted.fetch_add(1, Ordering::SeqCst);
            async move {
                match run {
                    0 => Err("cannot begin"),
                    1 => panic!("a defect"),
                    _ => std::future::pending().await,
                }
            }
        });
        tokio::time::sleep(RESTART_PAUSE / 2).await;
        assert_eq!(runs.load(Ordering::SeqCst), 1);
        tokio::time::sleep(RESTART_PAUSE * 4).await;
        assert_eq!(runs.load(Ordering::SeqCst), 3);
    }
}
