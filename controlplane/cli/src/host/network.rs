//! The machine's routes, addresses and packet filter, as `ip` and `nft` list them.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use ipnet::IpNet;
use keelstone_proxy::{
    constants::{PODS_TABLE, POLICY_TABLE, SERVICES_TABLE},
    routes::MARK,
};
use serde_json::Value;

use super::POD_BRIDGE;

/// The interfaces that a worker makes.
pub const INTERFACES: [&str; 2] = [POD_BRIDGE, keelstone_dns::INTERFACE];
/// The tables of nftables that a worker makes, in each address family.
pub const TABLES: [&str; 3] = [SERVICES_TABLE, POLICY_TABLE, PODS_TABLE];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub to: IpNet,
    pub interface: String,
    pub is_ours: bool,
}

/// A chain at a hook of the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// With its family: `inet filter`.
    pub table: String,
    pub name: String,
    pub hook: String,
    pub drops: bool,
}

/// The entries of a list in JSON, at `pointer` in the program's output; none if the program fails.
pub fn listed(program: &str, arguments: &[&str], pointer: &str) -> Vec<Value> {
    let output = keelstone_programs::run(program, arguments, "").unwrap_or_default();
    let all: Value = serde_json::from_str(&output).unwrap_or_default();
    all.pointer(pointer).and_then(Value::as_array).cloned().unwrap_or_default()
}

pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

pub fn routes() -> Vec<Route> {
    let of_family = |(family, everywhere): (&str, &'static str)| {
        listed("ip", &["-json", "-Numeric", family, "route"], "").into_iter().filter_map(move |route| {
            let to = text(&route["dst"]).replace("default", everywhere);
            // A single address is listed without its length.
            let to = to.parse().or_else(|_| to.parse::<IpAddr>().map(IpNet::from)).ok()?;
            let interface = text(&route["dev"]);
            let is_ours = route["protocol"] == MARK || INTERFACES.contains(&interface.as_str());
            Some(Route { to, interface, is_ours })
        })
    };
    [("-4", "0.0.0.0/0"), ("-6", "::/0")].into_iter().flat_map(of_family).collect()
}

/// The machine's addresses, each with the length of its network's prefix.
pub fn addresses() -> Vec<IpNet> {
    let interfaces = listed("ip", &["-json", "address"], "");
    let all = interfaces.iter().filter_map(|interface| interface["addr_info"].as_array()).flatten();
    all.filter_map(|one| format!("{}/{}", text(&one["local"]), one["prefixlen"]).parse().ok()).collect()
}

pub fn chains() -> Vec<Chain> {
    let all = listed("nft", &["--json", "list", "chains"], "/nftables");
    let hooked = all.iter().map(|entry| &entry["chain"]).filter(|chain| chain["hook"].is_string());
    let chain = |chain: &Value| Chain {
        table: format!("{} {}", text(&chain["family"]), text(&chain["table"])),
        name: text(&chain["name"]),
        hook: text(&chain["hook"]),
        drops: chain["policy"] == "drop",
    };
    hooked.map(chain).collect()
}

/// The source address of packets to `peer`. No packet is sent.
pub fn source_address(peer: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(peer).and_then(|()| socket.local_addr()).ok().map(|own| own.ip())
}

/// By an address that is reserved for documentation: the gateway itself is usually link-local.
pub fn default_address_ipv6() -> Option<IpAddr> {
    source_address((Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1), 1).into())
}
