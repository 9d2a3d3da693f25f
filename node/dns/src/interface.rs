//! The cluster's DNS addresses on an interface of their own. Pods reach the DNS service of their own node without
//! NAT, and without any other node.

use std::{io, net::IpAddr};

use keelstone_programs::ip;

/// The interface that has the addresses of cluster DNS.
pub const INTERFACE: &str = "keelstone-dns";

/// Creates the interface if it is missing, and gives it exactly these addresses.
///
/// # Errors
/// If the process may not change interfaces.
pub fn ensure(addresses: &[IpAddr]) -> io::Result<()> {
    if ip(&["link", "show", INTERFACE]).is_err() {
        // Small kernels lack the dummy driver. A bridge without ports is the same.
        ip(&["link", "add", INTERFACE, "type", "dummy"])
            .or_else(|_| ip(&["link", "add", INTERFACE, "type", "bridge"]))?;
    }
    let held = ip(&["-o", "addr", "show", "dev", INTERFACE, "scope", "global"])?;
    // `7: keelstone-dns    inet 10.96.0.10/32 scope global keelstone-dns ...`
    let held: Vec<&str> = held.lines().filter_map(|line| line.split_whitespace().nth(3)).collect();
    let wanted: Vec<String> =
        addresses.iter().map(|address| format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 })).collect();
    for old in held.iter().filter(|held| !wanted.iter().any(|wanted| wanted == *held)) {
        ip(&["addr", "del", old, "dev", INTERFACE])?;
    }
    for new in wanted.iter().filter(|wanted| !held.contains(&wanted.as_str())) {
        // A new IPv6 address cannot be bound until duplicate detection ends, unless that is off.
        let flags: &[&str] = if new.contains(':') { &["nodad"] } else { &[] };
        ip(&[&["addr", "add", new, "dev", INTERFACE], flags].concat())?;
    }
    ip(&["link", "set", INTERFACE, "up"]).map(drop)
}
