//! The fixed parts of a family's table, which do not depend on the Services.

use crate::{
    config::{NodePorts, ProxyConfig},
    constants::MASQUERADE_MARK,
    family::Family,
    objects::Node,
    table::{Frame, Part},
};

/// Marks packets that get the node's address when they leave: the bit that kube-proxy uses too.
pub const MASQUERADE: &str = "meta mark set meta mark or 0x4000";
/// Refuses a connection at once, instead of leaving its client to wait.
pub const REFUSE: &str = "goto refuse";

/// How the names of maps begin that number endpoints; see [`numbered`].
const NUMBERED: &[&str] = &["endpoints", "local-endpoints", "nodeport-endpoints", "nodeport-local-endpoints"];

/// The declaration of the map for Services with `count` endpoints, and the rule that draws one of them.
///
/// There is a map for each count because `nft` 1.0 cannot read back what it wrote of their types: a rule can only name a
/// map that its own transaction adds.
pub fn numbered(family: Family, map: &str, count: usize) -> (String, String) {
    let ip = family.name();
    let address = if map.starts_with("nodeport") { String::new() } else { format!("{ip} daddr . ") };
    let key = format!("{address}meta l4proto . th dport");
    (
        format!("typeof {key} . numgen inc mod 2 : {ip} daddr . th dport;"),
        format!("dnat {ip} addr . port to {key} . numgen random mod {count} map @{map}-{count}"),
    )
}

pub fn frame(family: Family) -> Frame {
    let address = family.address_type();
    let ip = family.name();
    let mut declarations = String::new();
    let by_address = format!("type {address} . inet_proto . inet_service : verdict");
    let by_port = "type inet_proto . inet_service : verdict";
    for (name, declaration) in [
        ("service-ips", &*by_address),
        ("service-nodeports", by_port),
        ("no-endpoint-services", &by_address),
        ("no-endpoint-nodeports", by_port),
        ("firewall-ips", &by_address),
    ] {
        declarations += &format!("map {name} {{ {declaration}; }}\n");
    }
    for map in NUMBERED {
        // With others of these, a table of an earlier version is another one.
        let (declaration, rule) = numbered(family, map, 0);
        declarations += &format!("# {map}: {declaration} {rule}\n");
    }
    for (name, kind) in [("cluster-ips", address), ("announced-ips", address)] {
        declarations += &format!("set {name} {{ type {kind}; }}\n");
    }
    declarations += &format!("set hairpin {{ type {address} . {address}; }}\n");
    for (chain, hook) in [
        ("filter-prerouting-pre-dnat", "filter hook prerouting priority -110"),
        ("filter-output-pre-dnat", "filter hook output priority -110"),
        ("filter-input", "filter hook input priority 0"),
        ("filter-forward", "filter hook forward priority 0"),
        ("filter-output", "filter hook output priority 0"),
        ("nat-prerouting", "nat hook prerouting priority -100"),
        ("nat-output", "nat hook output priority -100"),
        ("nat-postrouting", "nat hook postrouting priority 100"),
    ] {
        declarations += &format!("chain {chain} {{ type {hook}; }}\n");
    }
    Frame { table: format!("{ip} {}", crate::constants::SERVICES_TABLE), declarations, numbered: NUMBERED }
}

/// The rules of the fixed chains.
pub fn rules(family: Family, config: &ProxyConfig, here: &Node) -> Part {
    let ip = family.name();
    let by_address = format!("{ip} daddr . meta l4proto . th dport vmap");
    let mut part = Part::default();
    let mut chain = |name: &str, rules: &[String]| part.chain(name, rules);
    chain("refuse", &["reject".into()]);

    let firewall = [format!("ct state new {by_address} @firewall-ips")];
    chain("filter-prerouting-pre-dnat", &firewall);
    chain("filter-output-pre-dnat", &firewall);

    let without = format!("ct state new {by_address} @no-endpoint-services");
    let node_ports = node_ports(family, config, here);
    let with_node_ports = |state: &str, map: &str| {
        node_ports.as_ref().map(|condition| format!("{state}{condition} meta l4proto . th dport vmap @{map}"))
    };
    let mut input: Vec<String> = with_node_ports("ct state new ", "no-endpoint-nodeports").into_iter().collect();
    input.push(without.clone());
    // An address of a load balancer leads to its Service alone, not to what else this node serves.
    input.push(format!("ct state new {ip} daddr @announced-ips meta l4proto {{ tcp, udp, sctp }} goto refuse"));
    chain("filter-input", &input);
    let mut unknown = vec![format!("ct state new {ip} daddr @cluster-ips goto refuse")];
    if let Some(cidrs) = family.ranges(&config.service_cidrs) {
        // An address of the node itself is served by somebody on it.
        unknown.push(format!("ct state new {ip} daddr {cidrs} fib daddr type != local drop"));
    }
    chain("unknown-services", &unknown);
    let filter = [without, "jump unknown-services".into()];
    chain("filter-forward", &filter);
    chain("filter-output", &filter);

    let mut services = Vec::new();
    let others = if config.masquerade_all { Some(String::new()) } else { config.pods.rule(family, "!= ") };
    services.extend(others.map(|others| format!("{ip} daddr @cluster-ips {others} {MASQUERADE}")));
    services.push(format!("{by_address} @service-ips"));
    services.extend(with_node_ports("", "service-nodeports"));
    chain("services", &services);
    chain("nat-prerouting", &["jump services".into()]);
    chain("nat-output", &["jump services".into()]);
    let mark = format!("{MASQUERADE_MARK:#x}");
    chain(
        "nat-postrouting",
        &[
            format!("meta mark & {mark} != 0 meta mark set meta mark xor {mark} masquerade fully-random"),
            // A pod that reached itself through a Service would not know the answer for one.
            format!("ct status dnat {ip} saddr . {ip} daddr @hairpin masquerade fully-random"),
        ],
    );
    part
}

/// Matches the places where node ports are open; `None` if there are none.
fn node_ports(family: Family, config: &ProxyConfig, here: &Node) -> Option<String> {
    let ip = family.name();
    let ranges = match &config.node_ports {
        NodePorts::All => return Some(format!("{ip} daddr != {} fib daddr type local", family.loopback())),
        NodePorts::Within(ranges) => ranges.clone(),
        NodePorts::Primary => here.addresses.iter().map(|address| (*address).into()).collect(),
    };
    let ranges = family.ranges(&ranges)?;
    Some(format!("{ip} daddr {ranges} {ip} daddr != {} fib daddr type local", family.loopback()))
}
