//! The network of a bed: a bridge, and for each host a named network namespace with a cable to it.

use std::{fmt::Write, net::Ipv4Addr};

use keelstone_link::{Delay, Link};

use crate::{Outcome, constants::BRIDGE, shell, tool};

/// Creates the bridge, with its own address `first` and any `others`.
pub fn create_bridge(first: Ipv4Addr, others: impl IntoIterator<Item = Ipv4Addr>) -> Outcome<()> {
    let mut commands = format!("link add {BRIDGE} address {} up type bridge\n", mac(first));
    for address in std::iter::once(first).chain(others) {
        let _ = writeln!(commands, "address add {address}/24 dev {BRIDGE}");
    }
    tool(&["ip", "-batch", "-"], Some(&commands)).map(drop)
}

/// Creates the namespace `host`, whose `eth0` leads to `port` on the bridge. With a `delay`, the cable is the returned
/// link, which must be kept.
pub fn connect(host: &str, port: &str, address: Ipv4Addr, delay: Option<&Delay>) -> Outcome<Option<Link>> {
    let card = format!("card-{port}");
    let link = delay.map(|delay| Link::make(&card, port, delay)).transpose()?;
    let cable = match link {
        Some(_) => format!("link set dev {card} netns {host} name eth0"),
        None => format!("link add name {port} type veth peer name eth0 netns {host}"),
    };
    shell(&["ip", "netns", "add", host])?;
    tool(&["ip", "-batch", "-"], Some(&format!("{cable}\nlink set dev {port} master {BRIDGE} up\n")))?;
    let inside =
        format!("link set lo up\nlink set eth0 address {} up\naddress add {address}/24 dev eth0\n", mac(address));
    tool(&["ip", "-n", host, "-batch", "-"], Some(&inside))?;
    Ok(link)
}

/// Undoes [`connect`], as far as that succeeded.
pub fn disconnect(host: &str, port: &str) -> Outcome<()> {
    tool(&["ip", "-force", "-batch", "-"], Some(&format!("link delete dev {port}\nnetns delete {host}\n"))).map(drop)
}

/// The file of a host's namespace.
pub fn namespace(host: &str) -> String {
    format!("/run/netns/{host}")
}

/// A host that returns has the same MAC address, so the ARP caches of the others stay valid.
fn mac(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("02:00:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}
