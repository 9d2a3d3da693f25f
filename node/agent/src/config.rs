use std::{collections::BTreeMap, fmt, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;
use keelstone_env::ServerTls;

use crate::{constants::IMAGE_PULLS_MAX, eviction::signals::Threshold, offer::Reserved, shutdown::ShutdownSettings};

/// The configuration that an agent is started with.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    pub node_name: String,
    /// The node's address; the agent's server listens on it.
    pub address: String,
    pub port: u16,
    pub labels: BTreeMap<String, String>,
    /// Pods' volumes are kept below this folder, and their logs unless [`crate::NodeOptions`] names another.
    pub root_dir: PathBuf,
    pub pod_cidr: String,
    pub cluster_dns: Vec<String>,
    pub cluster_domain: String,
    /// The resources that the node has to give.
    pub capacity: Capacity,
    /// The node's status is written at least so often, and at once when it changes.
    pub status_period: Duration,
    /// The node's lease is renewed so often.
    pub lease_renew_period: Duration,
    pub lease_duration_s: i32,
    /// The server's side: certificate, key, and the authority of the clients that may ask.
    pub server_tls: Option<ServerTls>,
    pub clock: AgentClock,
    pub settings: Settings,
}

impl AgentConfig {
    /// The node's address of each family.
    pub(crate) fn addresses(&self) -> Vec<String> {
        std::iter::once(&self.address).chain(&self.settings.address_ipv6).cloned().collect()
    }
}

/// The operator's settings for the node's service to its pods. The defaults are the kubelet's.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The second address of a dual-stack node, and the second range of its pods.
    pub address_ipv6: Option<String>,
    pub pod_cidr_ipv6: Option<String>,
    /// The resolver's file that pods follow. Without one it is the machine's, or what stands behind it where that only
    /// names the machine itself (systemd-resolved).
    pub resolv_conf: Option<PathBuf>,
    /// The folder whose files describe pods that this node runs by itself.
    pub static_pods: Option<PathBuf>,
    /// The gate that holds containers back until their pod's network is as it has to be.
    pub network_gate: Option<Arc<dyn NetworkGate>>,
    /// Where operators and their tools put files for a node: credentials for registries (`config.json`) and seccomp
    /// profiles (`seccomp/`).
    pub kubelet_dir: PathBuf,
    /// The directory that pods and plugins know as `/var/lib/kubelet`. Nodes that share a machine have one each.
    pub plugin_dir: PathBuf,
    /// Kernel parameters that pods may set beside the ones that concern them alone: `net.core.somaxconn`,
    /// `kernel.msg*`.
    pub allowed_sysctls: Vec<String>,
    /// Pulls at one time.
    pub image_pulls: usize,
    /// Unused images are removed once their disk is so full, until it is no fuller than the lower mark.
    pub image_disk_percent_high: u64,
    pub image_disk_percent_low: u64,
    /// From when on the node is short of something, and pods are evicted. The kubelet's are [`crate::EVICTION_DEFAULT`];
    /// without any, nothing is ever short.
    pub eviction: Vec<Threshold>,
    /// The resources that pods are not given, because the machine's own programs need them.
    pub reserved: Vec<Reserved>,
    /// Pods are given time to end before the machine does.
    pub shutdown: Option<ShutdownSettings>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            address_ipv6: None,
            pod_cidr_ipv6: None,
            resolv_conf: None,
            static_pods: None,
            network_gate: None,
            kubelet_dir: "/var/lib/kubelet".into(),
            plugin_dir: "/var/lib/kubelet".into(),
            allowed_sysctls: Vec::new(),
            image_pulls: IMAGE_PULLS_MAX,
            image_disk_percent_high: 85,
            image_disk_percent_low: 80,
            eviction: Vec::new(),
            reserved: Vec::new(),
            shutdown: None,
        }
    }
}

/// The rules of network policies, which a pod's network needs before its first container starts.
#[async_trait]
pub trait NetworkGate: fmt::Debug + Send + Sync + 'static {
    /// Returns once the rules for the pod at these addresses hold. It may be dropped at any moment.
    async fn cover(&self, namespace: &str, name: &str, addresses: &[IpAddr]);

    /// Waits for the pod's rules, and decides whether its first container may start. A static pod, and a pod that has run
    /// before, must not wait for masters. It may be dropped at any moment.
    ///
    /// # Errors
    /// Why the pod is held back; the agent asks again after a pause.
    async fn admit(&self, pod: &Pod, addresses: &[IpAddr], _may_wait_for_masters: bool) -> Result<(), String> {
        self.cover(pod.namespace(), pod.name(), addresses).await;
        Ok(())
    }

    /// The Node's condition `NetworkPolicyUnavailable`; `None` leaves it as it is.
    fn condition(&self) -> Option<PolicyCondition> {
        None
    }
}

/// Whether a node fails to enforce network policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyCondition {
    /// `True` if it does fail, `False` or `Unknown`.
    pub status: &'static str,
    pub reason: &'static str,
    pub message: String,
}

/// The agent's own periods; short in tests.
#[derive(Clone, Debug)]
pub struct AgentClock {
    pub observe_every: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capacity {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
    pub ephemeral_storage_bytes: u64,
    pub pods: usize,
}

#[cfg(test)]
impl AgentConfig {
    /// A node for tests of pure functions.
    pub fn example() -> Self {
        Self {
            node_name: "n1".into(),
            address: "192.0.2.10".into(),
            port: 0,
            labels: BTreeMap::new(),
            root_dir: PathBuf::new(),
            pod_cidr: String::new(),
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".into(),
            capacity: Capacity { cpu_millis: 4000, memory_bytes: 8 << 30, ephemeral_storage_bytes: 1 << 40, pods: 110 },
            status_period: Duration::from_secs(10),
            lease_renew_period: Duration::from_secs(10),
            lease_duration_s: 40,
            server_tls: None,
            clock: AgentClock { observe_every: Duration::from_secs(1) },
            settings: Settings::default(),
        }
    }
}
