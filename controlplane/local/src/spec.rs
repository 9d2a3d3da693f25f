//! The description of a cluster on one machine; kept in `cluster.json`, so that a second `up` finds the same
//! ports and data.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
};

use keelstone_env::Env;
use keelstone_lifecycle::config::POD_PIDS_DEFAULT;
use serde::{Deserialize, Serialize};

use super::network::{node_address, Network};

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

    /// Plans a new cluster on free ports.
    pub fn plan(request: &ClusterRequest) -> io::Result<Self> {
        let mut ports = Ports::default();
        let balancer_port = ports.free(LOCALHOST, request.port)?;
        let (mut masters, mut workers) = (Vec::new(), Vec::new());
        for i in 1..=u8::try_from(request.masters).map_err(io::Error::other)? {
            let name = format!("m{i}");
            masters.push(match request.network {
                Some(number) => MasterSpec {
                    name,
                    address: node_address(number, MASTERS_AFTER + i).into(),
                    api_port: ports.usual(i, API_PORT)?,
                    store_client_port: ports.usual(i, STORE_CLIENT_PORT)?,
                    store_peer_port: ports.usual(i, STORE_PEER_PORT)?,
                },
                None => MasterSpec {
                    name,
                    address: LOCALHOST,
                    api_port: ports.free(LOCALHOST, 0)?,
                    store_client_port: ports.free(LOCALHOST, 0)?,
                    store_peer_port: ports.free(LOCALHOST, 0)?,
                },
            });
        }
        for i in 1..=u8::try_from(request.workers).map_err(io::Error::other)? {
            let name = format!("w{i}");
            workers.push(match request.network {
                Some(number) => WorkerSpec {
                    name,
                    address: node_address(number, WORKERS_AFTER + i).into(),
                    agent_port: AGENT_PORT,
                    pod_cidr: format!("10.{number}.{i}.0/24"),
                },
                None => {
                    let address = Ipv4Addr::new(127, 0, 10, 10 + i).into();
                    let agent_port = ports.free(address, 0)?;
                    WorkerSpec { name, address, agent_port, pod_cidr: format!("10.88.{}.0/24", 10 + i) }
                }
            });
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

/// Ports that were found free, held together so that none is given out twice.
#[derive(Default)]
struct Ports(Vec<TcpListener>);

impl Ports {
    /// `port`, or any one for 0.
    fn free(&mut self, address: IpAddr, port: u16) -> io::Result<u16> {
        let listener = TcpListener::bind(SocketAddr::new(address, port))?;
        let port = listener.local_addr()?.port();
        self.0.push(listener);
        Ok(port)
    }

    /// The usual port of the `i`th master, whose address is still to be made: free unless somebody listens on all
    /// addresses of the machine, which a loopback address that nobody has shows.
    fn usual(&mut self, i: u8, port: u16) -> io::Result<u16> {
        let nobodys = IpAddr::V4(Ipv4Addr::new(127, 0, 87, i));
        self.free(nobodys, port).or_else(|_| self.free(nobodys, 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(network: Option<u8>) -> ClusterRequest {
        ClusterRequest { masters: 7, workers: 5, port: 0, runtime: "hollow".into(), timings: Timings::FAST, network }
    }

    #[test]
    fn no_port_is_given_out_twice() {
        for network in [None, Some(142)] {
            let spec = ClusterSpec::plan(&request(network)).unwrap();
            let mut ports = vec![(spec.host, spec.balancer_port)];
            for m in &spec.masters {
                ports.extend([m.api_port, m.store_client_port, m.store_peer_port].map(|port| (m.address, port)));
            }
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
        let mut spec = ClusterSpec::plan(&request(None)).unwrap();
        spec.version = VERSION + 1;
        spec.save(dir.path()).unwrap();
        assert!(ClusterSpec::load(dir.path()).unwrap_err().to_string().contains("format version 3; expected 1 to 2"));
    }
}
