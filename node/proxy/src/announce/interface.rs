use std::{io, net::IpAddr};

use ipnet::IpNet;
use keelstone_programs::ip;

/// An interface of the node, as `ip -o` shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    /// The interface's hardware address; zeros if the interface has none.
    pub hardware: [u8; 6],
    addresses: Vec<IpNet>,
}

pub struct Interfaces(Vec<Interface>);

impl Interfaces {
    /// The machine's interfaces. Blocks.
    pub fn list() -> io::Result<Self> {
        Ok(Self::read(&ip(&["-o", "address", "show"])?, &ip(&["-o", "link", "show"])?))
    }

    /// Reads what `ip -o address show` and `ip -o link show` print.
    fn read(addresses: &str, links: &str) -> Self {
        let mut all: Vec<Interface> = links.lines().filter_map(link).collect();
        for line in addresses.lines() {
            // `2: eth0    inet 10.0.0.5/24 brd 10.0.0.255 scope global eth0 ...`
            let mut words = line.split_whitespace();
            let index = words.next().and_then(|word| word.trim_end_matches(':').parse::<u32>().ok());
            let address: Option<IpNet> = words.nth(2).and_then(|word| word.parse().ok());
            let interface = all.iter_mut().find(|interface| Some(interface.index) == index);
            interface.into_iter().for_each(|interface| interface.addresses.extend(address));
        }
        Self(all)
    }

    /// Where an address is announced: on the network that it is of, or else on the node's own.
    pub fn of(&self, address: &IpAddr, node: &[IpAddr]) -> Option<&Interface> {
        let networks = self.0.iter().flat_map(|interface| interface.addresses.iter().map(move |net| (net, interface)));
        let own = networks.clone().filter(|(net, _)| net.prefix_len() < net.max_prefix_len() && net.contains(address));
        let nodes = || networks.filter(|(net, _)| node.contains(&net.addr())).map(|(_, interface)| interface).next();
        own.max_by_key(|(net, _)| net.prefix_len()).map(|(_, interface)| interface).or_else(nodes)
    }

    /// Whether an interface has `address` with a network, which no announced address has.
    pub fn is_own(&self, address: &IpAddr) -> bool {
        let mut all = self.0.iter().flat_map(|interface| &interface.addresses);
        all.any(|net| net.addr() == *address && *net != single(address))
    }

    /// The interfaces that have `address` alone, without a network.
    pub fn with<'a>(&'a self, address: &'a IpAddr) -> impl Iterator<Item = &'a Interface> {
        self.0.iter().filter(|interface| interface.addresses.contains(&single(address)))
    }
}

/// An address without a network.
pub fn single(address: &IpAddr) -> IpNet {
    (*address).into()
}

/// `2: eth0@if7: <BROADCAST,UP> mtu 1500 ... link/ether 02:4b:0a:57:01:01 brd ff:ff:ff:ff:ff:ff ...`
fn link(line: &str) -> Option<Interface> {
    let mut words = line.split_whitespace();
    let index = words.next()?.trim_end_matches(':').parse().ok()?;
    let name = words.next()?.trim_end_matches(':').split('@').next()?.to_owned();
    let hardware = words.skip_while(|word| *word != "link/ether").nth(1).unwrap_or_default();
    let bytes: Vec<u8> = hardware.split(':').filter_map(|byte| u8::from_str_radix(byte, 16).ok()).collect();
    Some(Interface { index, name, hardware: bytes.try_into().unwrap_or_default(), addresses: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESSES: &str = "\
1: lo    inet 127.0.0.1/8 scope host lo\\       valid_lft forever preferred_lft forever
2: eth0    inet 10.87.1.101/24 scope global eth0\\       valid_lft forever preferred_lft forever
2: eth0    inet 10.87.1.201/32 scope global deprecated dynamic eth0\\       valid_lft 100sec preferred_lft 0sec
2: eth0    inet6 fd87::5/64 scope global \\       valid_lft forever preferred_lft forever
3: pods    inet 10.88.1.1/24 scope global pods\\       valid_lft forever preferred_lft forever
";
    const LINKS: &str = "\
1: lo: <LOOPBACK,UP> mtu 65536 qdisc noqueue state UNKNOWN\\    link/loopback 00:00:00:00:00:00 brd 00:00:00:00:00:00
2: eth0@if7: <BROADCAST,UP> mtu 1500 state UP\\    link/ether 02:4b:0a:57:01:ff brd ff:ff:ff:ff:ff:ff link-netnsid 0
3: pods: <BROADCAST,UP> mtu 1500 state UP\\    link/ether 02:4b:0a:58:01:01 brd ff:ff:ff:ff:ff:ff
";

    #[test]
    fn an_address_is_announced_on_its_network_or_on_the_nodes() {
        let interfaces = Interfaces::read(ADDRESSES, LINKS);
        let node = ["10.87.1.101".parse().unwrap(), "fd87::5".parse().unwrap()];
        let of = |address: &str| interfaces.of(&address.parse().unwrap(), &node).map(|i| i.name.as_str());
        assert_eq!(
            [of("10.87.1.202"), of("10.88.1.7"), of("192.0.2.1"), of("fd01::1")].map(Option::unwrap),
            ["eth0", "pods", "eth0", "eth0"]
        );
        assert!(interfaces.of(&"192.0.2.1".parse().unwrap(), &[]).is_none());
        let held = "10.87.1.201".parse().unwrap();
        let with: Vec<&Interface> = interfaces.with(&held).collect();
        assert_eq!((with.len(), with[0].index, with[0].hardware), (1, 2, [2, 0x4b, 10, 87, 1, 0xff]));
        assert_eq!(interfaces.with(&node[0]).count(), 0, "the node's own address has a network");
        assert!(interfaces.is_own(&node[0]) && !interfaces.is_own(&held));
    }
}
