//! Pure: the nftables tables of the pod network. Each is replaced as a whole, in one transaction.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;

use super::{
    changes::vni,
    machines::Machines,
    plan::{Device, Tunnel},
};
use crate::{
    Family,
    constants::{MASQUERADE_MARK, PODS_TABLE, REPLIES_MARK, TUNNEL_TABLE, VXLAN_PORT},
};

/// Both tables have this chain.
pub const CHAIN: &str = "postrouting";

pub fn removal(family: Family, table: &str) -> String {
    // A missing table cannot be deleted, but an existing one can be added.
    format!("add table {0} {table}\ndelete table {0} {table}\n", family.name())
}

fn table(family: Family, table: &str, content: &str) -> String {
    format!("{}table {} {table} {{\n{content}}}\n", removal(family, table), family.name())
}

fn chain(name: &str, hook: &str, rules: &[String]) -> String {
    match rules {
        [] => String::new(),
        _ => format!("  chain {name} {{\n    type {hook}\n    {}\n  }}\n", rules.join("\n    ")),
    }
}

fn set(family: Family, name: &str, addresses: &BTreeSet<IpAddr>) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    let elements = if texts.is_empty() { String::new() } else { format!(" elements = {{ {} }};", texts.join(", ")) };
    format!("  set {name} {{ type {};{elements} }}\n", family.address_type())
}

/// Gives the node's address to what its pods send out of the cluster. `None`: it has no pods.
pub fn masquerade(family: Family, own: &[IpNet], cluster: &[IpNet]) -> Option<String> {
    let (own, cluster, ip) = (family.ranges(own)?, family.ranges(cluster)?, family.name());
    let rule = format!("{ip} saddr {own} {ip} daddr != {cluster} masquerade");
    Some(table(family, PODS_TABLE, &chain(CHAIN, "nat hook postrouting priority srcnat", &[rule])))
}

/// Guards a tunnel, and makes connections through it look as they do on one link. A machine without pods gets no rule
/// that needs connection tracking, which would limit a master's connections.
pub fn tunnel(family: Family, tunnel: &Tunnel, machines: &Machines) -> String {
    let (ip, source, device) = (family.name(), tunnel.source, format!("\"{}\"", tunnel.device.name()));
    let own = family.ranges(&machines.own);
    let mut sets = set(family, "peers", &tunnel.peers);
    let (mut input, mut forward, mut output, mut nat) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    // The mark selects the routes for replies, by which the kernel's reverse path filter then accepts the packet.
    let from_peer = format!("iifname {device} {ip} saddr @peers");
    let mut prerouting = vec![format!("{from_peer} meta mark set meta mark or {REPLIES_MARK:#x}")];
    // The outer packet inherits the marks: it would be routed into the tunnel again, or be masqueraded.
    let others = !(REPLIES_MARK | MASQUERADE_MARK);
    let mut postrouting = vec![format!("oifname {device} meta mark set meta mark and {others:#x}")];

    if let Some(own) = &own {
        let is_reply = format!("ct mark and {REPLIES_MARK:#x} != 0 ct direction reply");
        output.push(format!("{is_reply} meta mark set meta mark or {REPLIES_MARK:#x}"));
        prerouting.push(format!("{from_peer} ct state new ct mark set ct mark or {REPLIES_MARK:#x}"));
        prerouting.extend(output.clone());
        // Pods keep the MTU of their bridge, so their connections must learn that of the tunnel when they begin.
        let clamp = "tcp flags syn / syn,rst tcp option maxseg size set rt mtu";
        forward.extend(["iifname", "oifname"].map(|side| format!("{side} {device} {clamp}")));
        // The device has no address, so `masquerade` would take any of the machine's.
        let snat = format!("snat to {source} fully-random");
        nat.push(format!("oifname {device} meta mark and {MASQUERADE_MARK:#x} != 0 {snat}"));
        nat.push(format!("oifname {device} {ip} saddr != {own} {ip} saddr != {source} {snat}"));
    }
    if tunnel.device == Device::WireGuard {
        if let Some(pods) = family.ranges(machines.ranges()) {
            prerouting.insert(0, format!("iifname != {device} {ip} saddr {pods} drop"));
            postrouting.push(format!("oifname != {device} {ip} daddr {pods} drop"));
        }
    } else {
        // Whoever gets a VXLAN packet accepted can send to any pod from any address, past all network policies.
        let is_vxlan = format!("udp dport {VXLAN_PORT} @th,96,24 {}", vni(family));
        let mut wrong = vec![
            format!("{ip} saddr != @peers"),
            format!("{ip} daddr != {source}"),
            // A peer's address, on an interface that does not lead to the peer.
            "fib saddr . iif oif missing".to_owned(),
        ];
        if own.is_some() {
            // By masquerading, a pod has the address of its node: directly, or through a Service that leads here.
            wrong.push("ct status dnat".into());
            sets += &set(family, "machines", &machines.peers.iter().filter_map(|peer| peer.address(family)).collect());
            forward.push(format!("{is_vxlan} {ip} daddr @machines drop"));
        }
        input.extend(wrong.iter().map(|wrong| format!("{is_vxlan} {wrong} drop")));
    }
    let chains = [
        chain("prerouting", "filter hook prerouting priority -150", &prerouting),
        chain("input", "filter hook input priority -10", &input),
        chain("forward", "filter hook forward priority -150", &forward),
        chain("output", "route hook output priority -150", &output),
        // Before the service proxy masquerades, and after it.
        chain("sources", "nat hook postrouting priority 90", &nat),
        chain(CHAIN, "filter hook postrouting priority 110", &postrouting),
    ];
    table(family, TUNNEL_TABLE, &(sets + &chains.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_packets_that_leave_the_cluster_are_masqueraded() {
        let (own, cluster) = (["10.88.1.0/24".parse().unwrap()], ["10.88.0.0/16".parse().unwrap()]);
        assert_eq!(
            masquerade(Family::V4, &own, &cluster).unwrap(),
            "add table ip keelstone-pods\ndelete table ip keelstone-pods\ntable ip keelstone-pods {\n  \
             chain postrouting {\n    type nat hook postrouting priority srcnat\n    \
             ip saddr { 10.88.1.0/24 } ip daddr != { 10.88.0.0/16 } masquerade\n  }\n}\n"
        );
        assert_eq!(masquerade(Family::V6, &own, &cluster), None);
    }
}
