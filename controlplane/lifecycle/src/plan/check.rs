//! Pure: whether the names and addresses of a plan can work.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use ipnet::IpNet;
use keelstone_controllers::load_balancer::Range;

use super::Plan;

/// The longest name that is a label of DNS.
const NAME_LETTERS_MAX: usize = 63;
/// The default of `--service-cluster-ip-range`, whose first address is in the masters' certificates.
pub const SERVICE_RANGE: IpNet = IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(10, 96, 0, 0)), 16);
/// The names of files that lie beside the machines' files.
const RESERVED: [&str; 16] = [
    "pki",
    "kubeconfig",
    "ca",
    "store-ca",
    "front-proxy-ca",
    "sa",
    "recovery",
    "admin",
    "super-admin",
    "kubelet-client",
    "front-proxy-client",
    "scheduler",
    "controller-manager",
    "node-services",
    "ingress",
    "store-client",
];
/// A master's certificate for the store is in a file of its name with this.
const STORE: &str = "-store";

/// # Errors
/// The first fault of `plan`. An overlap that `known` has too is none: that cluster runs, and must stay changeable.
pub fn check(plan: &Plan, known: Option<&Plan>) -> Result<(), String> {
    check_machines(plan, known)?;
    plan.check_families()?;
    let accepted = known.map(overlaps).transpose()?.unwrap_or_default();
    overlaps(plan)?.into_iter().find(|overlap| !accepted.contains(overlap)).map_or(Ok(()), Err)
}

fn check_machines(plan: &Plan, known: Option<&Plan>) -> Result<(), String> {
    // An earlier release has reserved fewer names.
    let accepted: BTreeSet<String> = known.into_iter().flat_map(Plan::machines).map(|machine| machine.name).collect();
    let (workers, all) = (plan.workers(), plan.machines());
    for (i, machine) in all.iter().enumerate() {
        let name = &machine.name;
        let is_inner = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
        let is_label = !name.is_empty() && name.len() <= NAME_LETTERS_MAX && name.chars().all(is_inner);
        let is_taken = (RESERVED.contains(&name.as_str()) && !accepted.contains(name)) || name.ends_with(STORE);
        if !is_label || name.starts_with('-') || name.ends_with('-') || is_taken {
            return Err(format!(
                "{name:?} is not a valid machine name: use lowercase letters, digits and '-'; some names are reserved"
            ));
        }
        if all[..i].iter().any(|other| other.name == *name) {
            return Err(format!(
                "two machines are called {name}; a master that also runs pods needs a second name as a worker"
            ));
        }
    }
    for machines in [&plan.masters, &workers] {
        for (i, machine) in machines.iter().enumerate() {
            if let Some(other) = machines[..i].iter().find(|other| other.address == machine.address) {
                return Err(format!("{} and {} have the same address", other.name, machine.name));
            }
        }
    }
    let unknown = plan.ingress_workers.iter().flatten().find(|name| workers.iter().all(|worker| worker.name != **name));
    unknown.map_or(Ok(()), |name| Err(format!("--ingress-workers: the cluster has no worker {name}")))
}

/// Addresses that have two uses, each in the user's words.
fn overlaps(plan: &Plan) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    if plan.imported.is_some() {
        // Its ranges are in its flags, which `keelstone preflight` checks on each machine.
        return Ok(found);
    }
    let (machines, mut inner) = (plan.machines(), Vec::new());
    for (pods, services) in plan.cluster_cidrs().into_iter().zip(plan.service_cidrs()) {
        if pods.contains(&services) || services.contains(&pods) {
            found.push(format!("--cluster-cidr {pods} overlaps the Services' range {services}: choose another"));
        }
        inner.extend([("pods'", pods), ("Services'", services)]);
    }
    for (whose, range) in &inner {
        for machine in machines.iter().filter(|machine| range.contains(&machine.address)) {
            found.push(format!("{} ({}) is in the {whose} range {range}", machine.name, machine.address));
        }
    }
    for text in plan.load_balancer_range.iter().flat_map(|all| all.split(',')).map(str::trim) {
        let range: Range = text.parse().map_err(|why| format!("--load-balancer-range: {why}"))?;
        for machine in machines.iter().filter(|machine| range.contains(&machine.address)) {
            found.push(format!("{} ({}) is in --load-balancer-range {text}", machine.name, machine.address));
        }
        for (whose, other) in &inner {
            let begins_inside = range.addresses().next().is_some_and(|first| other.contains(&first));
            if begins_inside || range.contains(&other.network()) {
                found.push(format!("--load-balancer-range {text} overlaps the {whose} range {other}"));
            }
        }
    }
    Ok(found)
}
