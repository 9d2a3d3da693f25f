//! Pure: which machines a cluster has.

mod check;
mod ranges;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

pub(crate) use self::check::check;
pub use self::{
    check::SERVICE_RANGE,
    ranges::{Ranges, dns_address_in},
};
use crate::config::ClusterConfig;

pub const MASTERS_MAX: usize = 7;
/// The format of `machines.json`. A release that knows only version 1 would write units without the encryption.
const VERSION: u32 = 2;
/// The addresses of all pods, by default.
const CLUSTER_CIDR: IpNet = IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(10, 88, 0, 0)), 16);
/// The pods of one worker have so many bits of their addresses in common.
const NODE_PREFIX_V4: u8 = 24;
const NODE_PREFIX_V6: u8 = 64;
/// Ports, as Kubernetes and etcd have them.
pub const API_PORT: u16 = 6443;
pub const STORE_CLIENT_PORT: u16 = 2379;
pub const STORE_PEER_PORT: u16 = 2380;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Machine {
    pub name: String,
    pub address: IpAddr,
}

impl Machine {
    /// An IPv4 address that is written as one of IPv6 is the same address to every client, so it is kept in one form.
    pub fn new(name: &str, address: IpAddr) -> Self {
        Self { name: name.to_owned(), address: address.to_canonical() }
    }

    /// Reads `name=address`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (name, address) = text.split_once('=').ok_or("expected name=address")?;
        Ok(Self::new(name, address.parse().map_err(|_| format!("{address} is not an IP address"))?))
    }

    pub fn at(&self, port: u16) -> String {
        SocketAddr::new(self.address, port).to_string()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Worker {
    #[serde(flatten)]
    pub machine: Machine,
    #[serde(with = "text")]
    pub pod_cidr: IpNet,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Plan {
    version: u32,
    pub masters: Vec<Machine>,
    #[serde(rename = "workers")]
    pub nodes: Vec<Worker>,
    pub endpoint: Option<String>,
    #[serde(with = "text")]
    pub cluster_cidr: IpNet,
    /// Masters that come to a cluster which is there already, and begin with an empty folder.
    #[serde(default)]
    pub joining: Vec<String>,
    /// A master has been moved, replaced or removed. From then on no unit may found a cluster.
    #[serde(default)]
    pub masters_changed: bool,
    /// The addresses of Services of type LoadBalancer, as masters take them.
    #[serde(default)]
    pub load_balancer_range: Option<String>,
    /// Workers serve Ingresses.
    #[serde(default)]
    pub ingress: bool,
    /// Only these do; `None`: all.
    #[serde(default)]
    pub ingress_workers: Option<Vec<String>>,
    /// Masters encrypt Secrets with the key in the folder `pki`.
    #[serde(default)]
    pub encrypted: bool,
    /// The names of workers that have left, whose certificates the masters refuse.
    #[serde(default)]
    pub removed_workers: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub imported: Option<Imported>,
    #[serde(default, skip_serializing_if = "Ranges::is_default")]
    pub ranges: Ranges,
}

/// The settings of a cluster that came from kubeadm. Its nodes keep their kubelets and their network plug-in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Imported {
    /// The masters' flags, in place of those for the pods' network; a value may be empty.
    pub flags: Vec<(String, String)>,
    /// Further names in the masters' certificates.
    pub hosts: Vec<String>,
    /// The certificates that verify kubelets, if these have CAs of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelet_ca: Option<String>,
}

/// Ranges of addresses as people write them.
pub mod text {
    use ipnet::IpNet;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(range: &IpNet, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(range)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<IpNet, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// The machines and settings that one call asks for.
#[derive(Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlanRequest {
    pub masters: Vec<Machine>,
    pub workers: Vec<Machine>,
    /// Masters whose disk is lost.
    pub replaced: Vec<String>,
    pub removed: Vec<String>,
    pub endpoint: Option<String>,
    pub cluster_cidr: Option<IpNet>,
    pub load_balancer_range: Option<String>,
    pub ingress: bool,
    pub ingress_workers: Option<Vec<String>>,
    pub imported: Option<Imported>,
    /// The pod CIDRs of nodes that are not in the plan.
    pub taken_ranges: Vec<IpNet>,
    /// Only for a new cluster.
    pub ranges: Ranges,
}

/// The changes that a call makes.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    pub plan: Plan,
    /// Machines whose certificates no longer fit.
    pub moved: Vec<String>,
    /// Machines that leave, masters before workers.
    pub leaving: Vec<Leaving>,
    /// Machines that are new, moved or replaced in a cluster that is there already, masters before workers.
    pub arriving: Vec<Machine>,
    /// New workers that have the name of a removed one.
    pub returning: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Leaving {
    Master(Machine),
    Worker(Machine),
}

impl Leaving {
    pub fn machine(&self) -> &Machine {
        match self {
            Self::Master(machine) | Self::Worker(machine) => machine,
        }
    }
}

impl Plan {
    pub fn parse(text: &str) -> Result<Self, String> {
        let plan: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        match plan.version {
            VERSION => Ok(plan),
            1 => Ok(Self { version: VERSION, masters_changed: !plan.joining.is_empty(), ..plan }),
            other => Err(format!("unsupported version {other}; expected 1 to {VERSION}")),
        }
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).unwrap_or_default()
    }

    pub fn workers(&self) -> Vec<Machine> {
        self.nodes.iter().map(|worker| worker.machine.clone()).collect()
    }

    pub fn worker(&self, name: &str) -> Result<&Worker, String> {
        let found = self.nodes.iter().find(|worker| worker.machine.name == name);
        found.ok_or_else(|| format!("the cluster has no worker {name}"))
    }

    /// The endpoint's name or address, for the masters' certificates.
    pub fn endpoint_host(&self) -> Option<String> {
        Some(self.endpoint.as_ref()?.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned())
    }

    pub fn kubelet_ca(&self) -> Option<&str> {
        self.imported.as_ref()?.kubelet_ca.as_deref()
    }

    /// All masters, then all workers.
    pub fn machines(&self) -> Vec<Machine> {
        [self.masters.clone(), self.workers()].concat()
    }

    /// Whether a master's unit may found the cluster. Masters that are only added leave it so: the first ones may not be
    /// installed yet.
    pub fn founds(&self, master: &Machine) -> bool {
        !self.masters_changed && !self.joining.contains(&master.name)
    }

    pub fn serves_ingresses(&self, worker: &str) -> bool {
        self.ingress && self.ingress_workers.as_ref().is_none_or(|chosen| chosen.iter().any(|name| name == worker))
    }

    /// Names and addresses of the masters' API servers.
    pub fn contexts(&self) -> Vec<(String, String)> {
        self.masters.iter().map(|master| (master.name.clone(), master.at(API_PORT))).collect()
    }
}

/// Merges the wanted machines and settings into the known plan.
///
/// # Errors
/// The reason why the request cannot be met, in the user's words.
pub fn join(known: Option<Plan>, request: PlanRequest) -> Result<Change, String> {
    join_with(known, request, &ClusterConfig::default())
}

/// As [`join`], for a cluster whose settings may override those of the plan.
pub(crate) fn join_with(known: Option<Plan>, request: PlanRequest, config: &ClusterConfig) -> Result<Change, String> {
    let PlanRequest { masters, workers, replaced, removed, endpoint, cluster_cidr, .. } = request;
    let mut moved = Vec::new();
    let mut plan = match known.clone() {
        Some(mut plan) => {
            if cluster_cidr.is_some_and(|range| range != plan.cluster_cidr) {
                return Err(format!("this cluster's pod CIDR is already set to {}", plan.cluster_cidr));
            }
            moved.extend(plan.take_masters(masters));
            plan
        }
        None => Plan { ranges: request.ranges, ..Plan::new(masters, cluster_cidr.unwrap_or(CLUSTER_CIDR)) },
    };
    for name in &replaced {
        if !plan.masters.iter().any(|master| master.name == *name) {
            return Err(format!("{name} is not one of the masters {}", names(&plan.masters)));
        }
        plan.joins(name);
        plan.masters_changed = true;
    }
    let leaving = removed.iter().map(|name| plan.remove(name)).collect::<Result<Vec<_>, _>>()?;
    if !(1..=MASTERS_MAX).contains(&plan.masters.len()) {
        return Err(format!("a cluster must have 1 to {MASTERS_MAX} masters; specify each with --master name=address"));
    }
    if let Some(endpoint) = endpoint.filter(|endpoint| plan.endpoint.as_ref() != Some(endpoint)) {
        keelstone_probe::split(&endpoint).map_err(|error| error.to_string())?;
        plan.endpoint = Some(endpoint);
        // It is a name in the certificates of all masters.
        moved.extend(plan.masters.iter().map(|master| master.name.clone()));
    }
    plan.load_balancer_range = request.load_balancer_range.or(plan.load_balancer_range);
    plan.ingress |= request.ingress || request.ingress_workers.is_some();
    plan.ingress_workers = request.ingress_workers.or(plan.ingress_workers);
    plan.imported = plan.imported.or(request.imported);
    if plan.imported.is_some() && !workers.is_empty() {
        return Err(
            "this cluster was imported from kubeadm and uses its own network plugin: add nodes with `kubeadm join`"
                .into(),
        );
    }
    moved.extend(plan.take_workers(workers, &request.taken_ranges)?);
    let mut returning: Vec<String> = plan.workers().into_iter().map(|worker| worker.name).collect();
    returning.retain(|name| plan.removed_workers.remove(name));
    check(&config.applied_to(&plan), known.as_ref().map(|known| config.applied_to(known)).as_ref())?;
    let before = known.as_ref().unwrap_or(&plan).machines();
    let mut arriving = plan.machines();
    arriving.retain(|machine| known.is_some() && (!before.contains(machine) || replaced.contains(&machine.name)));
    Ok(Change { plan, moved, leaving, arriving, returning })
}

impl Plan {
    fn new(masters: Vec<Machine>, cluster_cidr: IpNet) -> Self {
        Self {
            version: VERSION,
            masters,
            nodes: Vec::new(),
            endpoint: None,
            cluster_cidr: cluster_cidr.trunc(),
            joining: Vec::new(),
            masters_changed: false,
            load_balancer_range: None,
            ingress: false,
            ingress_workers: None,
            encrypted: true,
            removed_workers: BTreeSet::new(),
            imported: None,
            ranges: Ranges::default(),
        }
    }

    /// Masters that come later begin without data, as do masters that move to another machine. Returns the latter.
    fn take_masters(&mut self, masters: Vec<Machine>) -> Vec<String> {
        let mut moved = Vec::new();
        for machine in masters {
            match self.masters.iter_mut().find(|master| master.name == machine.name) {
                Some(master) if *master == machine => continue,
                Some(master) => {
                    moved.push(machine.name.clone());
                    master.address = machine.address;
                    self.masters_changed = true;
                }
                None => self.masters.push(machine.clone()),
            }
            self.joins(&machine.name);
        }
        moved
    }

    fn joins(&mut self, master: &str) {
        if !self.joining.iter().any(|name| name == master) {
            self.joining.push(master.to_owned());
        }
    }

    /// Returns the workers that have another address now.
    fn take_workers(&mut self, workers: Vec<Machine>, taken: &[IpNet]) -> Result<Vec<String>, String> {
        let mut moved = Vec::new();
        for machine in workers {
            match self.nodes.iter_mut().find(|worker| worker.machine.name == machine.name) {
                Some(worker) if worker.machine == machine => {}
                Some(worker) => {
                    moved.push(machine.name.clone());
                    worker.machine = machine;
                }
                None => {
                    let pod_cidr = free_range(self, taken)?;
                    self.nodes.push(Worker { machine, pod_cidr });
                }
            }
        }
        Ok(moved)
    }

    fn remove(&mut self, name: &str) -> Result<Leaving, String> {
        if let Some(at) = self.masters.iter().position(|master| master.name == name) {
            self.masters_changed = true;
            self.joining.retain(|joining| joining != name);
            return Ok(Leaving::Master(self.masters.remove(at)));
        }
        let at = self.nodes.iter().position(|worker| worker.machine.name == name);
        let at = at.ok_or_else(|| format!("the cluster has no machine {name}"))?;
        self.removed_workers.insert(name.to_owned());
        self.ingress_workers.iter_mut().for_each(|chosen| chosen.retain(|worker| worker != name));
        Ok(Leaving::Worker(self.nodes.remove(at).machine))
    }
}

/// The first range for pods that no worker has and that is not `taken`. The first of all is left out: its addresses look
/// like the cluster's.
pub fn free_range(plan: &Plan, taken: &[IpNet]) -> Result<IpNet, String> {
    let prefix = if plan.cluster_cidr.addr().is_ipv4() { NODE_PREFIX_V4 } else { NODE_PREFIX_V6 };
    let ranges = plan.cluster_cidr.subnets(prefix).map_err(|_| format!("{} is too small", plan.cluster_cidr))?;
    let taken: BTreeSet<&IpNet> = plan.nodes.iter().map(|worker| &worker.pod_cidr).chain(taken).collect();
    let mut free = ranges.skip(1).filter(|range| !taken.contains(range));
    free.next().ok_or_else(|| format!("{} has no pod range left for another worker", plan.cluster_cidr))
}

fn names(machines: &[Machine]) -> String {
    machines.iter().map(|machine| machine.name.as_str()).collect::<Vec<_>>().join(", ")
}
