//! Faults as text for `nft`. The receiver drops or delays a packet, so that its sender learns nothing, as on a real network.

use std::{cmp::Reverse, collections::BTreeSet};

use super::list::{Fault, Links};
use crate::{ipv6, spec::ClusterSpec};

/// Passes as ARP does: it counts only on the device at which it arrives.
const NEIGHBOUR_DISCOVERY: &str = "    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept\n";

/// The packet filter of one network namespace.
pub struct Filter<'a> {
    /// `None`: the machine's own namespace, which has the masters.
    pub worker: Option<&'a str>,
    /// Replaces the table in one transaction.
    pub table: String,
    /// Each needs its [`delay_device`] before the table is written.
    pub delays_ms: BTreeSet<u64>,
}

pub fn delay_device(bridge: &str, delay_ms: u64) -> String {
    format!("{bridge}d{delay_ms}")
}

pub fn filters<'a>(bridge: &str, spec: &'a ClusterSpec, faults: &[Fault]) -> Vec<Filter<'a>> {
    let of_links = faults.iter().filter_map(|fault| match fault {
        Fault::Partition { links } => Some((None, links)),
        Fault::SlowLink { links, delay_ms } => Some((Some(*delay_ms), links)),
        Fault::SlowDisk { .. } => None,
    });
    // The first rule that matches decides: losses, then the longest delay.
    let mut of_links: Vec<_> = of_links.collect();
    of_links.sort_by_key(|(delay_ms, _)| delay_ms.map(Reverse));
    let filter = |worker: Option<&'a str>| {
        let (mut rules, mut delays_ms) = (String::new(), BTreeSet::new());
        for (delay_ms, links) in &of_links {
            let verdict = delay_ms.map_or("drop".into(), |ms| format!("fwd to \"{}\"", delay_device(bridge, ms)));
            for packets in matches(spec, links, worker) {
                rules += &format!("    {packets} {verdict}\n");
                delays_ms.extend(*delay_ms);
            }
        }
        let mut table = format!("table netdev {bridge}-faults\ndelete table netdev {bridge}-faults\n");
        let mut chain = |device: &str, rules: &str| {
            let hook = format!("type filter hook ingress device \"{device}\" priority 0");
            table += &format!("table netdev {bridge}-faults {{\n  chain {device} {{\n    {hook}\n{rules}  }}\n}}\n");
        };
        match worker {
            _ if rules.is_empty() => {}
            Some(_) => chain("eth0", &format!("{NEIGHBOUR_DISCOVERY}{rules}")),
            None => ["lo", bridge].iter().for_each(|device| chain(device, &rules)),
        }
        // A delayed frame has the hardware address of the device at which it first arrived.
        delays_ms
            .iter()
            .for_each(|ms| chain(&delay_device(bridge, *ms), "    meta pkttype other meta pkttype set host\n"));
        Filter { worker, table, delays_ms }
    };
    [None].into_iter().chain(spec.workers.iter().map(|worker| Some(worker.name.as_str()))).map(filter).collect()
}

/// The packets that arrive over `links` at a worker, or else at the masters.
fn matches(spec: &ClusterSpec, links: &Links, worker: Option<&str>) -> Vec<String> {
    let from = |family: &str, ranges: Vec<String>| {
        (!ranges.is_empty()).then(|| format!("{family} saddr {{ {} }}", ranges.join(", ")))
    };
    let ipv4 = |receiver| from("ip", links.senders_to(receiver).flat_map(|host| ipv4_ranges(spec, host)).collect());
    let Some(worker) = worker else {
        let masters = spec.masters.iter();
        return masters.filter_map(|m| Some(format!("{} ip daddr {}", ipv4(&m.name)?, m.address))).collect();
    };
    let ipv6 = from("ip6", links.senders_to(worker).flat_map(|host| ipv6_ranges(spec, host)).collect());
    ipv4(worker).into_iter().chain(ipv6).collect()
}

fn ipv4_ranges(spec: &ClusterSpec, host: &str) -> Vec<String> {
    let master = spec.masters.iter().filter(|master| master.name == host).map(|master| master.address.to_string());
    let worker = spec.workers.iter().filter(|worker| worker.name == host);
    master.chain(worker.flat_map(|worker| [worker.address.to_string(), worker.pod_cidr.clone()])).collect()
}

/// Masters have no IPv6 addresses.
fn ipv6_ranges(spec: &ClusterSpec, host: &str) -> Vec<String> {
    let is_dual_stack = spec.network.as_ref().is_some_and(|network| network.dual_stack);
    let worker = spec.workers.iter().filter(|worker| is_dual_stack && worker.name == host);
    worker.flat_map(|worker| [ipv6::address(worker.address), ipv6::pod_cidr(worker)]).collect()
}
