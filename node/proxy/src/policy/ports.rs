//! The rules for the pods' ports on the node's bridge.
//!
//! Policies know a pod by its addresses, so a pod must not send from other addresses, and an isolated pod must not be reached
//! at any other: its link-local address, a broadcast, a multicast. Only the bridge knows which pod a packet belongs to.

use std::{fmt::Write, io, net::IpAddr};

use crate::{bridge::BridgePort, family::Family, nft::PacketFilter};

pub const TABLE: &str = "bridge keelstone-policy";
/// Neighbours find each other by these packets, whatever policies say.
const NEIGHBOURS: &str =
    "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-report, mld2-listener-report } accept";

/// A pod of this node, and the directions in which policies isolate it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalPod {
    pub addresses: Vec<IpAddr>,
    pub isolates_ingress: bool,
    pub isolates_egress: bool,
}

impl LocalPod {
    fn is_at(&self, port: &BridgePort) -> bool {
        self.addresses.iter().any(|address| port.addresses.contains(address))
    }
}

/// The table's chains; empty if no port is a pod's.
fn chains(ports: &[BridgePort], pods: &[LocalPod]) -> String {
    let (mut chains, mut from, mut to) = (String::new(), Vec::new(), Vec::new());
    let mut chain = |name: &str, rules: &[String]| {
        let _ = writeln!(chains, "chain {name} {{\n  {}\n}}", rules.join("\n  "));
    };
    for port in ports {
        // While an address goes from one pod to the next, both have it.
        let pods: Vec<&LocalPod> = pods.iter().filter(|pod| pod.is_at(port)).collect();
        if pods.is_empty() {
            continue;
        }
        let own: Vec<ipnet::IpNet> = pods.iter().flat_map(|pod| &pod.addresses).map(|a| (*a).into()).collect();
        let accept = |family: Family, field: &str| Some(format!("{field} {} accept", family.ranges(&own)?));
        let index = port.index;

        // The filter of IP does not see a frame with a VLAN tag, which a pod accepts all the same.
        let mut rules = vec![format!("ether saddr != {} drop", port.mac), "ether type != { ip, ip6, arp } drop".into()];
        let sources = [(Family::V4, "ip saddr"), (Family::V6, "ip6 saddr"), (Family::V4, "arp saddr ip")];
        rules.extend(sources.into_iter().filter_map(|(family, field)| accept(family, field)));
        rules.push(NEIGHBOURS.into());
        if !pods.iter().any(|pod| pod.isolates_egress) {
            rules.push("ip6 saddr fe80::/10 accept".into());
        }
        rules.push("drop".into());
        chain(&format!("from-{index}"), &rules);
        from.push(format!("{index} : goto from-{index}"));

        if pods.iter().any(|pod| pod.isolates_ingress) {
            let destinations = [(Family::V4, "ip daddr"), (Family::V6, "ip6 daddr")];
            let own = destinations.into_iter().filter_map(|(family, field)| accept(family, field));
            let others = ["ether type arp accept", NEIGHBOURS, "drop"].map(str::to_owned);
            chain(&format!("to-{index}"), &own.chain(others).collect::<Vec<_>>());
            to.push(format!("{index} : goto to-{index}"));
        }
    }
    for (hook, field, ports) in [("prerouting", "iif", from), ("forward", "oif", to)] {
        if !ports.is_empty() {
            // Before the filter of IP, which may change the source.
            let kind = format!("type filter hook {hook} priority -200;");
            chain(hook, &[kind, format!("{field} vmap {{ {} }}", ports.join(", "))]);
        }
    }
    chains
}

/// Keeps the bridge's table. It is small, so each change writes all of it, in one transaction.
#[derive(Default)]
pub struct Ports {
    /// The ports of pods as they were first seen, before a container could change the other end.
    known: Vec<BridgePort>,
    /// The chains in the kernel; `None` if they are not known.
    written: Option<String>,
}

impl Ports {
    /// Brings the table up to date, also if somebody has deleted it.
    pub async fn keep(&mut self, filter: &dyn PacketFilter, pods: &[LocalPod]) -> io::Result<()> {
        self.known = if pods.is_empty() { Vec::new() } else { filter.bridge_ports(&self.known).await? };
        self.known.retain(|port| pods.iter().any(|pod| pod.is_at(port)));
        let chains = chains(&self.known, pods);
        if chains.is_empty() && self.written.as_ref() == Some(&chains) {
            return Ok(());
        }
        // A kernel without tables for bridges has none to list.
        let is_there = filter.has_chain(TABLE, "prerouting").await.unwrap_or(false);
        let delete = format!("add table {TABLE}\ndelete table {TABLE}\n");
        match self.written.take() {
            _ if chains.is_empty() && !is_there => {}
            _ if chains.is_empty() => filter.run(delete).await?,
            Some(written) if written == chains && is_there => {}
            _ => filter.run(format!("{delete}table {TABLE} {{\n{chains}}}\n")).await?,
        }
        self.written = Some(chains);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn a_pod_has_only_its_own_addresses_and_an_isolated_one_no_link_local_address() {
        let port = |index, texts: &[&str]| BridgePort {
            index,
            mac: format!("2:0:0:0:0:{index}"),
            addresses: addresses(texts),
        };
        let ports = [port(1, &["10.88.1.2", "fd88::2", "fe80::2"]), port(2, &["10.88.1.3", "10.88.1.9"]), port(3, &[])];
        let pods = [
            LocalPod { addresses: addresses(&["10.88.1.2", "fd88::2"]), isolates_ingress: true, isolates_egress: true },
            LocalPod { addresses: addresses(&["10.88.1.3"]), ..LocalPod::default() },
        ];
        let expected = "\
chain from-1 {
  ether saddr != 2:0:0:0:0:1 drop
  ether type != { ip, ip6, arp } drop
  ip saddr { 10.88.1.2/32 } accept
  ip6 saddr { fd88::2/128 } accept
  arp saddr ip { 10.88.1.2/32 } accept
  NEIGHBOURS
  drop
}
chain to-1 {
  ip daddr { 10.88.1.2/32 } accept
  ip6 daddr { fd88::2/128 } accept
  ether type arp accept
  NEIGHBOURS
  drop
}
chain from-2 {
  ether saddr != 2:0:0:0:0:2 drop
  ether type != { ip, ip6, arp } drop
  ip saddr { 10.88.1.3/32 } accept
  arp saddr ip { 10.88.1.3/32 } accept
  NEIGHBOURS
  ip6 saddr fe80::/10 accept
  drop
}
chain prerouting {
  type filter hook prerouting priority -200;
  iif vmap { 1 : goto from-1, 2 : goto from-2 }
}
chain forward {
  type filter hook forward priority -200;
  oif vmap { 1 : goto to-1 }
}
";
        assert_eq!(chains(&ports, &pods), expected.replace("NEIGHBOURS", NEIGHBOURS));
        assert_eq!(chains(&ports, &[]), "");
    }
}
