//! Pure: which machines a cluster has.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use keelstone_proxy::IpNet;
use serde::{Deserialize, Serialize};

use super::check;
use crate::up::MASTERS_MAX;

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
pub struct Machine {
    pub name: String,
    pub address: IpAddr,
}

impl Machine {
    pub fn at(&self, port: u16) -> String {
        SocketAddr::new(self.address, port).to_string()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    #[serde(flatten)]
    pub machine: Machine,
    #[serde(with = "text")]
    pub pod_cidr: IpNet,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
}

/// The settings of a cluster that came from kubeadm. Its nodes keep their kubelets and their network plug-in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// The masters' flags, in place of those for the pods' network; a value may be empty.
    pub flags: Vec<(String, String)>,
    /// Further names in the masters' certificates.
    pub hosts: Vec<String>,
}

/// Ranges of addresses as people write them.
pub mod text {
    use keelstone_proxy::IpNet;
    use serde::{de::Error, Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(range: &IpNet, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(range)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<IpNet, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// The machines and settings that one call asks for.
#[derive(Default)]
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
}

/// The changes that a call makes.
#[derive(Debug, PartialEq, Eq)]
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
            other => Err(format!("it is of version {other}, not 1 to {VERSION}")),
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
    let PlanRequest { masters, workers, replaced, removed, endpoint, cluster_cidr, .. } = request;
    let mut moved = Vec::new();
    let mut plan = match known.clone() {
        Some(mut plan) => {
            if cluster_cidr.is_some_and(|range| range != plan.cluster_cidr) {
                return Err(format!("the pods of this cluster have addresses of {}", plan.cluster_cidr));
            }
            moved.extend(plan.take_masters(masters));
            plan
        }
        None => Plan::new(masters, cluster_cidr.unwrap_or(CLUSTER_CIDR)),
    };
    for name in &replaced {
        if !plan.masters.iter().any(|master| master.name == *name) {
            return Err(format!("{name} is none of the masters {}", names(&plan.masters)));
        }
        plan.joins(name);
        plan.masters_changed = true;
    }
    let leaving = removed.iter().map(|name| plan.remove(name)).collect::<Result<Vec<_>, _>>()?;
    if !(1..=MASTERS_MAX).contains(&plan.masters.len()) {
        return Err(format!("a cluster has 1 to {MASTERS_MAX} masters; --master name=address names one"));
    }
    if let Some(endpoint) = endpoint.filter(|endpoint| plan.endpoint.as_ref() != Some(endpoint)) {
        crate::probe::split(&endpoint).map_err(|error| error.to_string())?;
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
            "this cluster came from kubeadm, and its network plug-in is not ours: add nodes with `kubeadm join`".into(),
        );
    }
    moved.extend(plan.take_workers(workers, &request.taken_ranges)?);
    let mut returning: Vec<String> = plan.workers().into_iter().map(|worker| worker.name).collect();
    returning.retain(|name| plan.removed_workers.remove(name));
    check::check(&plan, known.as_ref())?;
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
    free.next().ok_or_else(|| format!("{} has no room for the pods of one more worker", plan.cluster_cidr))
}

fn names(machines: &[Machine]) -> String {
    machines.iter().map(|machine| machine.name.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machines(texts: &[&str]) -> Vec<Machine> {
        texts.iter().map(|text| super::super::machine(text).unwrap()).collect()
    }

    fn first() -> Plan {
        let masters = machines(&["m1=10.0.0.11", "m2=10.0.0.12", "m3=10.0.0.13"]);
        join(None, PlanRequest { masters, workers: machines(&["w1=10.0.0.21"]), ..PlanRequest::default() })
            .unwrap()
            .plan
    }

    #[test]
    fn workers_are_added_and_keep_their_pods() {
        let known = Plan::parse(&first().to_json()).unwrap();
        assert_eq!(known, first());
        let workers = machines(&["w2=10.0.0.22", "w1=10.0.0.31"]);
        let Change { plan, moved, .. } = join(Some(known), PlanRequest { workers, ..PlanRequest::default() }).unwrap();
        let ranges: Vec<String> = plan.nodes.iter().map(|w| format!("{} {}", w.machine.at(1), w.pod_cidr)).collect();
        assert_eq!(ranges, ["10.0.0.31:1 10.88.1.0/24", "10.0.0.22:1 10.88.2.0/24"]);
        assert_eq!(moved, ["w1"]);
    }

    #[test]
    fn a_new_endpoint_is_in_the_certificates_of_all_masters() {
        let endpoint = || PlanRequest { endpoint: Some("api.example.org:443".into()), ..PlanRequest::default() };
        let Change { plan, moved, .. } = join(Some(first()), endpoint()).unwrap();
        assert_eq!(moved, ["m1", "m2", "m3"]);
        let again = join(Some(plan.clone()), endpoint()).unwrap();
        assert_eq!((again.plan, again.moved, again.arriving), (plan, Vec::new(), Vec::new()));
    }

    #[test]
    fn masters_come_move_and_leave() {
        let request = PlanRequest {
            masters: machines(&["m1=10.0.0.11", "m2=10.0.0.32", "m4=10.0.0.14"]),
            replaced: vec!["m3".into()],
            removed: vec!["m1".into(), "w1".into()],
            ..PlanRequest::default()
        };
        let Change { plan, moved, leaving, arriving, .. } = join(Some(first()), request).unwrap();
        assert_eq!(names(&arriving), "m2, m3, m4");
        assert_eq!(names(&plan.masters), "m2, m3, m4");
        assert_eq!(plan.joining, ["m2", "m4", "m3"]);
        assert_eq!(moved, ["m2"]);
        let [m1, w1] = ["m1=10.0.0.11", "w1=10.0.0.21"].map(|text| machines(&[text]).remove(0));
        assert_eq!(leaving, [Leaving::Master(m1), Leaving::Worker(w1)]);
    }

    #[test]
    fn no_unit_founds_a_cluster_once_a_master_has_left_it() {
        let founders = |request| {
            let plan = join(Some(first()), request).unwrap().plan;
            plan.masters.iter().filter(|master| plan.founds(master)).count()
        };
        assert_eq!(
            founders(PlanRequest { masters: first().masters, removed: vec!["w1".into()], ..PlanRequest::default() }),
            3
        );
        assert_eq!(founders(PlanRequest { masters: machines(&["m4=10.0.0.14"]), ..PlanRequest::default() }), 3);
        assert_eq!(founders(PlanRequest { masters: machines(&["m2=10.0.0.32"]), ..PlanRequest::default() }), 0);
        assert_eq!(founders(PlanRequest { removed: vec!["m1".into()], ..PlanRequest::default() }), 0);
        assert_eq!(founders(PlanRequest { replaced: vec!["m1".into()], ..PlanRequest::default() }), 0);
    }

    #[test]
    fn a_removed_worker_is_listed_until_its_name_is_used_again() {
        let without =
            join(Some(first()), PlanRequest { removed: vec!["w1".into()], ..PlanRequest::default() }).unwrap().plan;
        assert_eq!(without.removed_workers, ["w1".to_owned()].into());
        let again = join(Some(without), PlanRequest { workers: machines(&["w1=10.0.0.22"]), ..PlanRequest::default() })
            .unwrap();
        assert_eq!((again.returning, again.plan.removed_workers), (vec!["w1".to_owned()], BTreeSet::new()));
    }

    /// Two masters and the Services' range for pods, which a new cluster is refused.
    #[test]
    fn a_plan_of_version_1_goes_on_as_it_is() {
        let text = r#"{"version": 1, "masters": [{"name": "m1", "address": "10.0.0.11"}, {"name": "m2", "address": "10.0.0.12"}],
            "workers": [], "endpoint": null, "cluster_cidr": "10.96.0.0/16", "joining": [], "ingress": true}"#;
        let request = PlanRequest { workers: machines(&["w1=10.0.0.21"]), ..PlanRequest::default() };
        let plan = join(Some(Plan::parse(text).unwrap()), request).unwrap().plan;
        assert!(!plan.encrypted && plan.serves_ingresses("w1"));
    }

    #[test]
    fn what_cannot_be_is_said() {
        let masters = |texts: &[&str]| PlanRequest { masters: machines(texts), ..PlanRequest::default() };
        let workers = |texts: &[&str]| PlanRequest { workers: machines(texts), ..masters(&["m1=10.0.0.1"]) };
        let pods = |range: &str| PlanRequest { cluster_cidr: range.parse().ok(), ..workers(&["w1=10.0.0.2"]) };
        let balancers = |range: &str| PlanRequest { load_balancer_range: Some(range.into()), ..PlanRequest::default() };
        for (known, request, said) in [
            (None, masters(&[]), "1 to 7 masters"),
            (None, masters(&["m=10.0.0.1", "m=10.0.0.2"]), "two machines are called m"),
            (None, masters(&["m1=10.0.0.1", "m2=10.0.0.1"]), "m1 and m2 have the same address"),
            (None, masters(&["M1=10.0.0.1"]), "\"M1\" cannot be the name"),
            (None, workers(&["pki=10.0.0.1"]), "\"pki\" cannot be the name"),
            (None, workers(&["../m=10.0.0.1"]), "cannot be the name"),
            (None, workers(&["ingress=10.0.0.1"]), "cannot be the name"),
            (None, workers(&["m1-store=10.0.0.1"]), "cannot be the name"),
            (None, pods("10.88.1.0/24"), "no room for the pods"),
            (None, pods("10.88.1.0/25"), "too small"),
            (None, masters(&["m1=10.0.0.1", "m2=10.0.0.2"]), "two masters"),
            (None, pods("10.96.0.0/16"), "--cluster-cidr 10.96.0.0/16 overlaps the Services' range"),
            (None, pods("10.96.128.0/20"), "overlaps the Services' range"),
            (None, pods("10.0.0.0/16"), "m1 (10.0.0.1) is in the pods' range"),
            (Some(first()), workers(&["w2=10.96.0.9"]), "w2 (10.96.0.9) is in the Services' range"),
            (
                Some(first()),
                balancers("10.0.0.64/27, 10.0.0.12-10.0.0.15"),
                "m2 (10.0.0.12) is in --load-balancer-range",
            ),
            (Some(first()), balancers("10.88.3.0/28"), "overlaps the pods' range"),
            (Some(first()), balancers("10.95.0.0-10.97.0.0"), "overlaps the Services' range"),
            (Some(first()), balancers("all"), "--load-balancer-range: "),
            (
                Some(first()),
                PlanRequest { ingress_workers: Some(vec!["m1".into()]), ..PlanRequest::default() },
                "no worker m1",
            ),
            (Some(first()), masters(&["m4=10.0.0.11"]), "m1 and m4 have the same address"),
            (
                Some(first()),
                PlanRequest { replaced: vec!["w1".into()], ..PlanRequest::default() },
                "none of the masters m1, m2, m3",
            ),
            (Some(first()), PlanRequest { removed: vec!["w2".into()], ..PlanRequest::default() }, "no machine w2"),
            (
                Some(first()),
                PlanRequest { removed: ["m1", "m2", "m3"].map(Into::into).into(), ..PlanRequest::default() },
                "1 to 7",
            ),
            (Some(first()), PlanRequest { endpoint: Some("here".into()), ..PlanRequest::default() }, "here"),
        ] {
            let error = join(known, request).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
