//! The description of a cluster on one machine; kept in `cluster.json`, so that a second `up` finds the same
//! ports and data.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr},
    ops::Range,
    path::{Path, PathBuf},
};

use keelstone_env::Env;
use keelstone_lifecycle::config::POD_PIDS_DEFAULT;
use serde::{Deserialize, Serialize};

use super::{
    network::{Network, node_address},
    ports,
};

/// Masters and workers of one machine's cluster are so many at the most.
pub const WORKERS_MAX: usize = 50;

/// The format of `cluster.json`. Version 1 had no network: all of its clusters are on loopback addresses.
const VERSION: u32 = 2;

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The ports of Kubernetes and etcd, which parts with an address of their own have where they are free.
const API_PORT: u16 = 6443;
const STORE_CLIENT_PORT: u16 = 2379;
const STORE_PEER_PORT: u16 = 2380;
const AGENT_PORT: u16 = 10250;
/// Last bytes of node addresses: masters come after the first, workers after the second.
const MASTERS_AFTER: u8 = 10;
const WORKERS_AFTER: u8 = 100;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterSpec {
    pub version: u32,
    /// Where the balancer listens.
    pub host: IpAddr,
    pub balancer_port: u16,
    pub masters: Vec<MasterSpec>,
    pub workers: Vec<WorkerSpec>,
    /// `cri`, `process` or `hollow`, as decided at the first start.
    pub runtime: String,
    pub timings: Timings,
    /// `None`: all is on loopback addresses.
    #[serde(default)]
    pub network: Option<Network>,
    /// The workers that serve Ingresses; `None`: all.
    #[serde(default)]
    pub ingress_workers: Option<Vec<String>>,
    /// The agents' `--pod-max-pids`. A cluster of 0.2.0 or earlier keeps its pods without a limit.
    #[serde(default)]
    pub pod_max_pids: Option<String>,
    /// Whether the masters have a backup. Those of a cluster of 0.2.0 or earlier have none.
    #[serde(default)]
    pub keeps_history: bool,
    /// Whether it has containers without root, and so runs in namespaces of its own.
    #[serde(default)]
    pub has_user_namespace: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MasterSpec {
    pub name: String,
    #[serde(default = "localhost")]
    pub address: IpAddr,
    pub api_port: u16,
    pub store_client_port: u16,
    pub store_peer_port: u16,
}

fn localhost() -> IpAddr {
    LOCALHOST
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WorkerSpec {
    pub name: String,
    pub address: IpAddr,
    pub agent_port: u16,
    pub pod_cidr: String,
}

/// The periods that decide how fast failures are acted upon, in seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timings {
    pub node_monitor_grace_period_s: u64,
    pub node_monitor_period_s: u64,
    pub eviction_toleration_s: u64,
    pub node_status_period_s: u64,
    pub leader_lease_s: u64,
    pub leader_renew_deadline_s: u64,
    pub leader_retry_s: u64,
}

impl Timings {
    /// Kubernetes' defaults.
    pub const DEFAULT: Self = Self {
        node_monitor_grace_period_s: 50,
        node_monitor_period_s: 5,
        eviction_toleration_s: 300,
        node_status_period_s: 10,
        leader_lease_s: 15,
        leader_renew_deadline_s: 10,
        leader_retry_s: 2,
    };

    /// Short timings for nodes, for one machine and for people who watch. A lost master's Leases are taken early, so
    /// leader election keeps its defaults.
    pub const FAST: Self = Self {
        node_monitor_grace_period_s: 8,
        node_monitor_period_s: 1,
        eviction_toleration_s: 5,
        node_status_period_s: 2,
        ..Self::DEFAULT
    };
}

/// The cluster that `up` was asked for.
pub struct ClusterRequest {
    pub masters: usize,
    pub workers: usize,
    /// 0: any free port.
    pub port: u16,
    /// Where free ports come from.
    pub free_ports: Range<u16>,
    pub runtime: String,
    pub timings: Timings,
    /// The number of the network of its own that it gets.
    pub network: Option<u8>,
}

impl ClusterSpec {
    pub(crate) fn file(dir: &Path) -> PathBuf {
        dir.join("cluster.json")
    }

    pub fn is_in(dir: &Path) -> bool {
        Self::file(dir).exists()
    }

    /// Reads the cluster that was made in `dir`; `None` if there is none.
    pub fn load(dir: &Path) -> io::Result<Option<Self>> {
        let text = match fs::read_to_string(Self::file(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let spec: Self = serde_json::from_str(&text)?;
        if !(1..=VERSION).contains(&spec.version) {
            let said =
                format!("{} has format version {}; expected 1 to {VERSION}", Self::file(dir).display(), spec.version);
            return Err(io::Error::new(io::ErrorKind::InvalidData, said));
        }
        Ok(Some(spec))
    }

    pub fn save(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)?;
        // Masters read it when they start.
        Env::os().disk().write_atomically(&Self::file(dir), &serde_json::to_vec_pretty(self)?)
    }

    /// Plans a new cluster.
    pub fn plan(request: &ClusterRequest) -> io::Result<Self> {
        let mut unused = request.free_ports.clone().filter(|port| *port != request.port);
        let mut free = || unused.next().ok_or_else(|| io::Error::other("too few ports were reserved"));
        let balancer_port = match request.port {
            0 => free()?,
            asked => ports::check(LOCALHOST, asked).map(|()| asked)?,
        };
        let (mut masters, mut workers) = (Vec::new(), Vec::new());
        for i in 1..=u8::try_from(request.masters).map_err(io::Error::other)? {
            let address = request.network.map(|number| node_address(number, MASTERS_AFTER + i).into());
            let mut port =
                |usual| if address.is_some() && is_free_on_new_addresses(usual) { Ok(usual) } else { free() };
            masters.push(MasterSpec {
                name: format!("m{i}"),
                address: address.unwrap_or(LOCALHOST),
                api_port: port(API_PORT)?,
                store_client_port: port(STORE_CLIENT_PORT)?,
                store_peer_port: port(STORE_PEER_PORT)?,
            });
        }
        let agent_port = if request.network.is_some() { AGENT_PORT } else { free()? };
        for i in 1..=u8::try_from(request.workers).map_err(io::Error::other)? {
            let (address, pod_cidr) = match request.network {
                Some(number) => (node_address(number, WORKERS_AFTER + i), format!("10.{number}.{i}.0/24")),
                None => (Ipv4Addr::new(127, 0, 10, 10 + i), format!("10.88.{}.0/24", 10 + i)),
            };
            workers.push(WorkerSpec { name: format!("w{i}"), address: address.into(), agent_port, pod_cidr });
        }
        Ok(Self {
            version: VERSION,
            host: LOCALHOST,
            balancer_port,
            masters,
            workers,
            runtime: request.runtime.clone(),
            timings: request.timings.clone(),
            network: request.network.map(Network::numbered),
            ingress_workers: None,
            pod_max_pids: Some(POD_PIDS_DEFAULT.to_owned()),
            keeps_history: true,
            has_user_namespace: false,
        })
    }

    /// The ports of all processes, on whichever address.
    pub fn ports(&self) -> impl Iterator<Item = u16> + '_ {
        let masters = self.masters.iter().flat_map(|m| [m.api_port, m.store_client_port, m.store_peer_port]);
        masters.chain(self.workers.iter().map(|w| w.agent_port)).chain([self.balancer_port])
    }

    pub fn api_addresses(&self) -> Vec<String> {
        self.masters.iter().map(|m| format!("{}:{}", m.address, m.api_port)).collect()
    }

    pub fn balancer_address(&self) -> String {
        format!("{}:{}", self.host, self.balancer_port)
    }

    /// `m1=127.0.0.1:2380,...`: names and peer addresses of the store's members.
    pub fn initial_cluster(&self) -> String {
        let members: Vec<String> =
            self.masters.iter().map(|m| format!("{}={}:{}", m.name, m.address, m.store_peer_port)).collect();
        members.join(",")
    }
}

/// A port is free on an address that does not exist yet unless a server listens on all addresses of the machine. An
/// unused loopback address shows that.
fn is_free_on_new_addresses(port: u16) -> bool {
    ports::check(Ipv4Addr::new(127, 0, 87, 1).into(), port).is_ok()
}

#[cfg(test)]
impl ClusterSpec {
    /// A plan whose ports are not reserved.
    pub fn example(masters: usize, workers: usize, network: Option<u8>) -> Self {
        let (free_ports, runtime, timings) = (ports::blocks().next().unwrap(), "cri".into(), Timings::FAST);
        Self::plan(&ClusterRequest { masters, workers, port: 0, free_ports, runtime, timings, network }).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use keelstone_lifecycle::plan::MASTERS_MAX;

    use super::*;

    #[test]
    fn the_largest_cluster_fits_a_block_and_has_no_port_twice() {
        for network in [None, Some(142)] {
            let spec = ClusterSpec::example(MASTERS_MAX, WORKERS_MAX, network);
            let mut ports = vec![(spec.host, spec.balancer_port)];
            for m in &spec.masters {
                ports.extend([m.api_port, m.store_client_port, m.store_peer_port].map(|port| (m.address, port)));
            }
            ports.extend(spec.workers.iter().map(|w| (w.address, w.agent_port)));
            let count = ports.len();
            ports.sort_unstable();
            ports.dedup();
            assert_eq!(ports.len(), count);
        }
    }

    /// A folder of the first format starts as it was laid out: all of it on loopback addresses.
    #[test]
    fn a_cluster_of_version_1_is_found_again() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(ClusterSpec::file(dir.path()), include_str!("cluster_version_1.json")).unwrap();
        let spec = ClusterSpec::load(dir.path()).unwrap().unwrap();
        assert_eq!(spec.network, None);
        assert_eq!(spec.api_addresses(), ["127.0.0.1:35801", "127.0.0.1:36157"]);
        assert_eq!(spec.initial_cluster(), "m1=127.0.0.1:41383,m2=127.0.0.1:43721");
        assert_eq!(spec.workers[0].address.to_string(), "127.0.10.11");
    }

    #[test]
    fn a_later_version_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mut spec = ClusterSpec::example(1, 1, None);
        spec.version = VERSION + 1;
        spec.save(dir.path()).unwrap();
        assert!(ClusterSpec::load(dir.path()).unwrap_err().to_string().contains("format version 3; expected 1 to 2"));
    }
}
