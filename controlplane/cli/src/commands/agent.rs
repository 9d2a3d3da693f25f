use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use clap::Args;
use k8s_openapi::api::core::v1::Taint;
use keelstone_agent::{
    Agent, AgentClock, AgentConfig, Capacity, Logind, NodeOptions, Reserved, Settings, ShutdownSettings, Threshold,
    cgroups::Driver,
    runtime::{
        HollowMachine, HollowRuntime, Runtime,
        cri::{CriOptions, CriRuntime},
        process::ProcessRuntime,
    },
};
use keelstone_client::ClusterPin;
use keelstone_controllers::load_balancer::plan::ANNOUNCES;
use keelstone_env::{Env, ServerTls};
use keelstone_lifecycle::{Role, kubeconfig::Credentials, worker::Member};

use super::{
    agent_member, asked_to_stop, credentials, heading,
    node_services::{self, NodeServices, Parts},
};
use crate::{config::Flags, failure::Failure, skew};

/// Where log collectors look for the logs of pods, and for links to them.
const POD_LOGS: &str = "/var/log/pods";
const CONTAINER_LOGS: &str = "/var/log/containers";
/// Below that of any container, so that the kernel kills the agent, and with it the node's DNS, last.
const OOM_SCORE_ADJ: i32 = -999;

#[derive(Args)]
#[command(mut_args = super::hardened::with_default)]
pub struct AgentArguments {
    #[command(flatten)]
    config: crate::config::ConfigArgument,
    /// The name of the node.
    #[arg(long)]
    pub name: String,
    /// The node's IP address; the kubelet API listens on it.
    #[arg(long)]
    pub address: String,
    /// The IPv6 address of a dual-stack node [default: with --pod-cidr-ipv6, the source address of the default route].
    #[arg(long)]
    pub address_ipv6: Option<std::net::Ipv6Addr>,
    /// The port of the kubelet API.
    #[arg(long, default_value_t = 10250)]
    port: u16,
    /// The kubeconfig with the API servers and this node's client certificate.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// The directory for volumes, the agent's state and the state of the `process` runtime.
    #[arg(long)]
    pub root_dir: PathBuf,
    /// The directory for the logs of pods [default: /var/log/pods; ROOT-DIR/logs with --cgroup-parent or a runtime other
    /// than `cri`].
    #[arg(long, help_heading = heading::PODS)]
    pod_logs_dir: Option<PathBuf>,
    /// The container runtime: cri, process (host processes in their own namespaces) or hollow (simulated, for scale
    /// tests).
    #[arg(long, default_value = "cri", help_heading = heading::RUNTIME)]
    runtime: String,
    /// The socket of the CRI runtime.
    #[arg(long, default_value = crate::host::RUNTIME_SOCKET, help_heading = heading::RUNTIME)]
    runtime_socket: PathBuf,
    /// The parent cgroup of the node's pods, for `cri`. Nodes that share a machine need one each.
    #[arg(long, default_value = "", help_heading = heading::RUNTIME)]
    cgroup_parent: String,
    /// The cgroup driver, cgroupfs or systemd, if the runtime does not report its own.
    #[arg(long, default_value = "cgroupfs", help_heading = heading::RUNTIME)]
    cgroup_driver: String,
    /// The agent's own oom_score_adj, for `cri` [default: -999; unchanged with --cgroup-parent].
    #[arg(long, allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1000..=1000))]
    #[arg(help_heading = heading::RUNTIME)]
    oom_score_adj: Option<i32>,
    /// The node's pod CIDR, as a.b.c.0/24.
    #[arg(long, default_value = "10.88.1.0/24", help_heading = heading::NETWORK)]
    pod_cidr: String,
    /// The IPv6 pod CIDR of a dual-stack node, as configured in the runtime's network.
    #[arg(long, help_heading = heading::NETWORK)]
    pod_cidr_ipv6: Option<ipnet::Ipv6Net>,
    /// The bridge of the node's pods, for `process`.
    #[arg(long, default_value = "keelstone0", help_heading = heading::NETWORK)]
    bridge: String,
    #[command(flatten, next_help_heading = heading::NETWORK)]
    pub services: NodeServices,
    /// The cluster's DNS domain.
    #[arg(long, default_value = "cluster.local", help_heading = heading::NETWORK)]
    pub cluster_domain: String,
    /// The resolv.conf on which pods' DNS settings are based [default: the machine's, or the upstream file of
    /// systemd-resolved].
    #[arg(long, help_heading = heading::NETWORK)]
    pub resolv_conf: Option<PathBuf>,
    /// The directory of static pod manifests. The node runs these pods even when no master is reachable.
    #[arg(long, help_heading = heading::PODS)]
    static_pods: Option<PathBuf>,
    /// The directory that CSI drivers and other plugins expect at /var/lib/kubelet. Nodes that share a machine need one
    /// each.
    #[arg(long, default_value = "/var/lib/kubelet", help_heading = heading::PODS)]
    kubelet_dir: PathBuf,
    /// The hard eviction thresholds; empty disables eviction.
    #[arg(long, default_value = keelstone_agent::EVICTION_DEFAULT, help_heading = heading::RESOURCES)]
    eviction_hard: String,
    /// The disk usage in percent at which image garbage collection starts; 100 disables it.
    #[arg(long, default_value_t = 85, value_parser = clap::value_parser!(u64).range(..=100))]
    #[arg(help_heading = heading::RESOURCES)]
    image_gc_high_threshold: u64,
    /// The disk usage in percent at which image garbage collection stops.
    #[arg(long, default_value_t = 80, value_parser = clap::value_parser!(u64).range(..=100))]
    #[arg(help_heading = heading::RESOURCES)]
    image_gc_low_threshold: u64,
    /// Resources reserved for the system, which pods cannot request: cpu=500m,memory=1Gi,ephemeral-storage=2Gi
    #[arg(long, visible_alias = "kube-reserved", help_heading = heading::RESOURCES)]
    system_reserved: Vec<Reserved>,
    /// Unsafe sysctls that pods may set: net.core.somaxconn,kernel.msg*
    #[arg(long, value_delimiter = ',', value_parser = sysctl_of_a_pod, help_heading = heading::PODS)]
    allowed_unsafe_sysctls: Vec<String>,
    /// The time for pods to terminate in a graceful node shutdown (needs systemd), in seconds; 0 disables it.
    #[arg(long, default_value_t = 0, help_heading = heading::PODS)]
    shutdown_grace_period_s: u64,
    /// The last part of --shutdown-grace-period-s, which is reserved for critical pods.
    #[arg(long, default_value_t = 0, help_heading = heading::PODS)]
    shutdown_grace_period_critical_pods_s: u64,
    /// Labels of the node: key=value,...
    #[arg(long, value_delimiter = ',', help_heading = heading::NODE)]
    node_labels: Vec<String>,
    /// Taints of the Node when the agent creates it: key=value:effect,...
    #[arg(long, value_delimiter = ',', value_parser = keelstone_agent::parse_taint, help_heading = heading::NODE)]
    register_with_taints: Vec<Taint>,
    /// Set to `external` if a cloud controller manager initializes the Node and sets its addresses.
    #[arg(long, value_parser = ["external", ""], hide_possible_values = true, help_heading = heading::NODE)]
    cloud_provider: Option<String>,
    /// The machine's ID at its cloud provider, as spec.providerID of the Node when the agent creates it.
    #[arg(long, help_heading = heading::NODE)]
    provider_id: Option<String>,
    /// The longest interval between updates of the node's status, in seconds.
    #[arg(long, default_value_t = 10, help_heading = heading::NODE)]
    node_status_period_s: u64,
    /// The interval between heartbeats, which renew the node's Lease, in seconds.
    #[arg(long, default_value_t = 10, help_heading = heading::NODE)]
    node_lease_renew_s: u64,
    /// The duration of the node's Lease, in seconds.
    #[arg(long, default_value_t = 40, help_heading = heading::NODE)]
    node_lease_duration_s: i32,
    /// The maximum number of pods on the node.
    #[arg(long, default_value_t = 110, help_heading = heading::RESOURCES)]
    max_pods: usize,
    /// The node's CPU capacity in millicores; 0 uses the machine's.
    #[arg(long, default_value_t = 0, help_heading = heading::RESOURCES)]
    cpu_millis: u64,
    /// The node's memory capacity in bytes; 0 uses the machine's.
    #[arg(long, default_value_t = 0, help_heading = heading::RESOURCES)]
    memory_bytes: u64,
    #[command(flatten)]
    profile: super::hardened::HardenedArgument,
    #[command(flatten)]
    tls: super::tls::TlsArguments,
    #[command(flatten)]
    pods: super::pods::PodArguments,
    #[command(flatten, next_help_heading = None)]
    skew: skew::SkewArguments,
}

impl AgentArguments {
    /// Whether the node is the only one of its machine. Others leave the machine's folders and priorities alone.
    fn has_the_machine(&self) -> bool {
        self.runtime == "cri" && self.cgroup_parent.trim_matches('/').is_empty()
    }

    fn options(&self) -> NodeOptions {
        let mut options = NodeOptions::default();
        options.pod_logs_dir = self.pod_logs_dir.clone().or_else(|| self.has_the_machine().then(|| POD_LOGS.into()));
        let has_links = self.has_the_machine() || options.pod_logs_dir == Some(POD_LOGS.into());
        options.container_logs_dir = has_links.then(|| CONTAINER_LOGS.into());
        options.external_cloud_provider = self.cloud_provider.as_deref() == Some("external");
        options.provider_id = self.provider_id.clone().filter(|id| !id.is_empty());
        options.taints.clone_from(&self.register_with_taints);
        options
    }

    /// The containers of the runtime `process` are the agent's children, and would inherit it.
    fn oom_score_adj(&self) -> Option<i32> {
        self.oom_score_adj.or(self.has_the_machine().then_some(OOM_SCORE_ADJ)).filter(|_| self.runtime == "cri")
    }
}

pub async fn run(mut arguments: AgentArguments, flags: &Flags) -> Result<(), Failure> {
    if arguments.pod_cidr_ipv6.is_some() && arguments.address_ipv6.is_none() {
        let Some(IpAddr::V6(address)) = crate::host::network::default_address_ipv6() else {
            return Err(Failure::Usage("this machine has no default route for IPv6: pass --address-ipv6".into()));
        };
        arguments.address_ipv6 = Some(address);
    }
    if let Some(score) = arguments.oom_score_adj()
        && let Err(error) = std::fs::write("/proc/self/oom_score_adj", score.to_string())
    {
        tracing::warn!(score, %error, "without CAP_SYS_RESOURCE the kernel may kill the agent before its pods");
    }
    let env = arguments.tls.env();
    let renew_errors = Arc::default();
    let member = Member::start(&env, &arguments.kubeconfig, Arc::clone(&renew_errors))?;
    let started = start(env, &arguments, renew_errors).await;
    let Some(member) = member else {
        let _agent = started?;
        skew::note_start(&arguments.root_dir);
        return asked_to_stop().await;
    };
    let changed = agent_member::settings_change(&member, flags);
    let agent = match started {
        Ok(agent) => agent,
        Err(failure) => return tokio::time::timeout(agent_member::CORRECTION_TIME, changed).await.map_err(|_| failure),
    };
    tokio::select! {
        biased;
        stopped = asked_to_stop() => stopped,
        () = changed => Ok(()),
        () = agent_member::serve(&member, flags, &arguments.root_dir, agent.port()) => Ok(()),
    }
}

/// Checks the flags that a cluster's settings can change, and the files that they name, as a start would.
pub fn check(arguments: &AgentArguments) -> Result<(), Failure> {
    arguments.services.check()?;
    arguments.pods.apply(&mut NodeOptions::default())
}

async fn start(env: Env, arguments: &AgentArguments, renew_errors: Arc<AtomicU64>) -> Result<Agent, Failure> {
    let pin = arguments.root_dir.join("cluster-uid");
    let cluster =
        ClusterPin::in_file(&env, pin.clone()).map_err(|e| Failure::Usage(format!("{}: {e}", pin.display())))?;
    let mut credentials = credentials(&arguments.kubeconfig)?;
    credentials.cluster = cluster;
    let parts = arguments.services.parts(&arguments.runtime);
    let config = config(arguments, &credentials, &parts)?;
    let (folder, masters, tls) = (&arguments.root_dir, &credentials.masters, Some(credentials.tls()));
    skew::Machine { role: Role::Worker, folder, masters, tls }.check_start(&arguments.skew).await?;
    let client = credentials.agent_client(&env, config.lease_renew_period)?;
    let runtime = runtime(&env, arguments).await?;
    node_services::start(&env, parts, arguments, &credentials)?;
    let mut options = arguments.options();
    arguments.pods.apply(&mut options)?;
    options.tls_files = credentials.tls_files().cloned();
    let agent = Agent::start_with(env, config, options, client, runtime).await?;
    agent.report(move |scrape| super::agent_metrics::collect(scrape, &credentials, &renew_errors));
    tracing::info!(node = %arguments.name, port = agent.port(), runtime = %arguments.runtime, "the agent serves");
    Ok(agent)
}

fn config(arguments: &AgentArguments, credentials: &Credentials, parts: &Parts) -> Result<AgentConfig, Failure> {
    let mut labels = BTreeMap::from([
        ("kubernetes.io/hostname".to_owned(), arguments.name.clone()),
        ("kubernetes.io/os".to_owned(), "linux".to_owned()),
        ("kubernetes.io/arch".to_owned(), keelstone_agent::architecture().to_owned()),
        (ANNOUNCES.to_owned(), parts.proxies().to_string()),
    ]);
    for label in &arguments.node_labels {
        let (key, value) = label.split_once('=').ok_or_else(|| Failure::Usage(format!("{label} is not key=value")))?;
        labels.insert(key.to_owned(), value.to_owned());
    }
    let machine = machine(&arguments.root_dir);
    let or = |given: u64, machine: u64| if given == 0 { machine } else { given };
    Ok(AgentConfig {
        node_name: arguments.name.clone(),
        address: arguments.address.clone(),
        port: arguments.port,
        labels,
        root_dir: arguments.root_dir.clone(),
        pod_cidr: arguments.pod_cidr.clone(),
        cluster_dns: arguments.services.dns_addresses(parts).iter().map(IpAddr::to_string).collect(),
        cluster_domain: arguments.cluster_domain.clone(),
        capacity: Capacity {
            cpu_millis: or(arguments.cpu_millis, machine.cpu_millis),
            memory_bytes: or(arguments.memory_bytes, machine.memory_bytes),
            ephemeral_storage_bytes: machine.ephemeral_storage_bytes,
            pods: arguments.max_pods,
        },
        status_period: Duration::from_secs(arguments.node_status_period_s.max(1)),
        lease_renew_period: Duration::from_secs(arguments.node_lease_renew_s.max(1)),
        lease_duration_s: arguments.node_lease_duration_s,
        server_tls: Some(ServerTls {
            certificate: credentials.certificate.clone(),
            key: credentials.key.clone(),
            client_ca: Some(credentials.ca.clone()),
            client_certificate_required: false,
            alpn: vec!["http/1.1".into()],
            only_version: None,
        }),
        clock: AgentClock { observe_every: Duration::from_millis(keelstone_agent::constants::OBSERVE_EVERY_MS) },
        settings: Settings {
            address_ipv6: arguments.address_ipv6.map(|address| address.to_string()),
            pod_cidr_ipv6: arguments.pod_cidr_ipv6.map(|range| range.to_string()),
            resolv_conf: arguments.resolv_conf.clone(),
            static_pods: arguments.static_pods.clone(),
            plugin_dir: arguments.kubelet_dir.clone(),
            network_gate: parts.network_gate(),
            eviction: Threshold::parse_all(&arguments.eviction_hard).map_err(Failure::Usage)?,
            image_disk_percent_high: arguments.image_gc_high_threshold,
            image_disk_percent_low: arguments.image_gc_low_threshold,
            reserved: arguments.system_reserved.clone(),
            allowed_sysctls: arguments.allowed_unsafe_sysctls.clone(),
            shutdown: (arguments.shutdown_grace_period_s > 0).then(|| ShutdownSettings {
                power: Arc::new(Logind::default()),
                grace: Duration::from_secs(arguments.shutdown_grace_period_s),
                critical_grace: Duration::from_secs(arguments.shutdown_grace_period_critical_pods_s),
            }),
            ..Settings::default()
        },
    })
}

/// Reads a name or a pattern of kernel parameters. Those outside a pod's namespaces would change the whole machine.
fn sysctl_of_a_pod(text: &str) -> Result<String, String> {
    const OF_A_POD: [&str; 5] = ["net.", "kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
    let name = text.replace('/', ".");
    match OF_A_POD.iter().any(|start| name.starts_with(start)) {
        true => Ok(name),
        false => Err(format!("not a namespaced sysctl: the name must start with one of {}", OF_A_POD.join(", "))),
    }
}

/// The size of the file system in which a folder lies, or will lie.
fn disk_bytes(folder: &Path) -> u64 {
    let folder = std::path::absolute(folder).unwrap_or_default();
    let found = folder.ancestors().find_map(|path| nix::sys::statvfs::statvfs(path).ok());
    found.map_or(0, |disk| disk.blocks().saturating_mul(disk.fragment_size()))
}

fn machine(root_dir: &Path) -> Capacity {
    let cores = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    let memory = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let total =
        memory.lines().find_map(|l| l.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok());
    Capacity {
        cpu_millis: cores * 1000,
        memory_bytes: total.unwrap_or(0) * 1024,
        ephemeral_storage_bytes: disk_bytes(root_dir),
        pods: keelstone_agent::constants::PODS_MAX,
    }
}

async fn runtime(env: &Env, arguments: &AgentArguments) -> Result<Arc<dyn Runtime>, Failure> {
    match arguments.runtime.as_str() {
        "cri" => {
            let options = CriOptions {
                socket: arguments.runtime_socket.clone(),
                node: arguments.name.clone(),
                cgroup_parent: arguments.cgroup_parent.clone(),
                cgroup_driver: match arguments.cgroup_driver.as_str() {
                    "cgroupfs" => Driver::Cgroupfs,
                    "systemd" => Driver::Systemd,
                    other => {
                        return Err(Failure::Usage(format!("--cgroup-driver {other}: expected cgroupfs or systemd")));
                    }
                },
            };
            Ok(Arc::new(CriRuntime::new(env.clone(), options).with_pod_pids_max(arguments.pods.pids_max())))
        }
        "process" => {
            let root = arguments.root_dir.join("process");
            let program = std::env::current_exe()?;
            let (bridge, cidr) = (&arguments.bridge, &arguments.pod_cidr);
            Ok(Arc::new(ProcessRuntime::new(env.clone(), &root, &program, bridge, cidr)?))
        }
        "hollow" => {
            let prefix = arguments.pod_cidr.rsplit_once('.').map_or("10.88.1", |(prefix, _)| prefix);
            Ok(Arc::new(HollowRuntime::new(env.clone(), HollowMachine::default(), prefix)))
        }
        other => Err(Failure::Usage(format!("--runtime {other}: expected cri, process or hollow"))),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn parse(flags: &str) -> Result<AgentArguments, clap::Error> {
        let line = format!("agent --name n --address 192.0.2.1 --kubeconfig k --root-dir r {flags}");
        let matches = AgentArguments::augment_args(Command::new("agent")).try_get_matches_from(line.split_whitespace());
        AgentArguments::from_arg_matches(&matches?)
    }

    #[test]
    fn only_a_node_that_has_its_machine_takes_its_log_folders_and_priority() {
        for (flags, pods, links, score) in [
            ("", Some(POD_LOGS), true, Some(-999)),
            ("--pod-logs-dir /mnt/logs --oom-score-adj -5", Some("/mnt/logs"), true, Some(-5)),
            ("--cgroup-parent /w1", None, false, None),
            ("--cgroup-parent /w1 --pod-logs-dir /w1/logs", Some("/w1/logs"), false, None),
            (
                "--cgroup-parent /w1 --pod-logs-dir /var/log/pods/ --oom-score-adj=-999",
                Some(POD_LOGS),
                true,
                Some(-999),
            ),
            ("--runtime process --oom-score-adj=-999", None, false, None),
        ] {
            let arguments = parse(flags).unwrap();
            let options = arguments.options();
            let found = (options.pod_logs_dir, options.container_logs_dir.is_some(), arguments.oom_score_adj());
            assert_eq!(found, (pods.map(PathBuf::from), links, score), "{flags}");
        }
    }

    #[test]
    fn ephemeral_storage_is_the_disk_of_the_agents_folder() {
        let of = |root: &str| machine(root.as_ref()).ephemeral_storage_bytes;
        assert_eq!(of("/proc/not/made/yet"), 0);
        assert!(of("not/made/yet") > 0);
    }

    #[test]
    fn the_flags_for_clouds_are_the_kubelets() {
        let flags =
            "--cloud-provider=external --provider-id=aws:///a/i-1 --register-with-taints=a=b:NoSchedule,c:NoExecute";
        let options = parse(flags).unwrap().options();
        assert!(options.external_cloud_provider);
        assert_eq!((options.provider_id.as_deref(), options.taints.len()), (Some("aws:///a/i-1"), 2));
        assert!(!parse("--cloud-provider=").unwrap().options().external_cloud_provider);
        assert!(parse("--cloud-provider=aws").is_err() && parse("--register-with-taints=a=b").is_err());
    }

    #[test]
    fn only_sysctls_of_a_pods_own_namespaces_may_be_allowed() {
        assert_eq!(sysctl_of_a_pod("net/core/somaxconn").as_deref(), Ok("net.core.somaxconn"));
        assert_eq!(sysctl_of_a_pod("kernel.msg*").as_deref(), Ok("kernel.msg*"));
        assert!(sysctl_of_a_pod("vm.swappiness").is_err() && sysctl_of_a_pod("kernel.*").is_err());
    }
}
