//! Pure: reads what `ip -json` and `bridge -json` list, and writes the commands that lead from there to a plan.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use serde_json::Value;

use super::{
    MARK,
    plan::{Device, Hop, Kind, Routes, Tunnel, gateway, mac},
};
use crate::{
    Family,
    constants::{CLOSED_METRIC, REPLIES_TABLE, VXLAN_PORT},
};

/// The VXLAN network identifier.
pub fn vni(family: Family) -> u32 {
    if family == Family::V4 { 7504 } else { 7506 }
}

fn address(value: &Value) -> Option<IpAddr> {
    value.as_str()?.parse().ok()
}

/// Our routes in what `ip route show table all` lists.
pub fn found_routes(listed: &[Value]) -> Routes {
    let route = |route: &Value| {
        // A single address is listed without its length.
        let to = route["dst"].as_str()?.parse::<IpNet>().ok().or_else(|| address(&route["dst"]).map(IpNet::from))?;
        let kind = match (route["table"].as_str(), route["type"].as_str()) {
            (None, None) => Kind::Pods,
            (None, Some("unreachable")) => Kind::Closed,
            (Some(REPLIES_TABLE), None) => Kind::Replies,
            _ => return None,
        };
        let tunnel = route["dev"].as_str().and_then(Device::named).zip(address(&route["prefsrc"]));
        Some(((kind, to), Hop { gateway: address(&route["gateway"]), tunnel }))
    };
    listed.iter().filter_map(route).collect()
}

/// Commands for `ip -batch`. A route that changes is deleted first: if the new one fails, the old one, which may be
/// unencrypted, must not stay. Ranges are closed before that, and opened last.
pub fn routes(found: &Routes, desired: &Routes) -> String {
    let differing = |these: &'_ Routes, others: &'_ Routes| -> (Vec<_>, Vec<_>) {
        let all = these.iter().filter(|(place, hop)| others.get(place) != Some(hop));
        all.map(|(place, hop)| (*place, *hop)).partition(|((kind, _), _)| *kind == Kind::Closed)
    };
    let ((opened, old), (closed, new)) = (differing(found, desired), differing(desired, found));
    let delete = |(to, _): ((Kind, IpNet), Hop)| format!("route del {} proto {MARK}\n", place(to));
    let add = |(to, hop): ((Kind, IpNet), Hop)| format!("route replace {}{} proto {MARK}\n", place(to), way(hop));
    let first = closed.into_iter().map(add).chain(old.into_iter().map(delete));
    first.chain(new.into_iter().map(add)).chain(opened.into_iter().map(delete)).collect()
}

fn place((kind, to): (Kind, IpNet)) -> String {
    match kind {
        Kind::Closed => format!("unreachable {to} metric {CLOSED_METRIC}"),
        Kind::Pods => to.to_string(),
        Kind::Replies => format!("{to} table {REPLIES_TABLE}"),
    }
}

fn way(hop: Hop) -> String {
    match (hop.gateway, hop.tunnel) {
        (None, None) => String::new(),
        (Some(gateway), None) => format!(" via {gateway}"),
        (None, Some((device, source))) => format!(" dev {} src {source}", device.name()),
        (Some(gateway), Some((device, source))) => format!(" via {gateway} dev {} onlink src {source}", device.name()),
    }
}

/// Commands for `ip -batch` that make a device, or repair the one that `ip -details link show` has `found`.
pub fn device(found: Option<&Value>, device: Device, mtu: u32, source: Option<IpAddr>) -> String {
    let name = device.name();
    let (kind, is_same) = match (device, source) {
        (Device::Vxlan(family), Some(source)) => {
            let (id, mac) = (vni(family), mac(source));
            let is_same = found.is_some_and(|link| {
                let data = &link["linkinfo"]["info_data"];
                let local = address(&data["local"]).or_else(|| address(&data["local6"]));
                link["address"] == mac && data["id"] == id && data["port"] == VXLAN_PORT && local == Some(source)
            });
            (format!("address {mac} type vxlan id {id} local {source} dstport {VXLAN_PORT} nolearning"), is_same)
        }
        _ => ("type wireguard".to_owned(), true),
    };
    let add = format!("link add {name} group {MARK} mtu {mtu} up {kind}\n");
    let is_up = |link: &Value| link["flags"].as_array().is_some_and(|flags| flags.contains(&"UP".into()));
    match found {
        None => add,
        Some(_) if !is_same => format!("link del {name}\n{add}"),
        Some(link) if link["mtu"] != mtu || !is_up(link) => format!("link set {name} mtu {mtu} up\n"),
        Some(_) => String::new(),
    }
}

/// Commands for `ip -batch` that give each peer's next hop its hardware address.
pub fn neighbours(listed: &[Value], tunnel: &Tunnel) -> String {
    let name = tunnel.device.name();
    let desired = tunnel.peers.iter().map(|peer| (gateway(*peer), mac(*peer))).collect();
    let (old, new) = differences(listed, "lladdr", &desired);
    let old = old.iter().map(|(hop, _)| format!("neigh del {hop} dev {name}\n"));
    old.chain(new.iter().map(|(hop, mac)| format!("neigh replace {hop} lladdr {mac} dev {name} nud permanent\n")))
        .collect()
}

/// Commands for `bridge -batch` that send the frames for each hardware address to its peer.
pub fn forwarding(listed: &[Value], tunnel: &Tunnel) -> String {
    let name = tunnel.device.name();
    let (old, new) = differences(listed, "mac", &tunnel.peers.iter().map(|peer| (*peer, mac(*peer))).collect());
    let old = old.iter().map(|(peer, mac)| format!("fdb del {mac} dev {name} dst {peer} self\n"));
    old.chain(new.iter().map(|(peer, mac)| format!("fdb replace {mac} dev {name} dst {peer} self permanent\n")))
        .collect()
}

/// Addresses, each with a hardware address.
type Entries = BTreeSet<(IpAddr, String)>;

/// The listed entries that must go, and those that are missing.
fn differences(listed: &[Value], mac_field: &str, desired: &Entries) -> (Entries, Entries) {
    let entry = |entry: &Value| Some((address(&entry["dst"])?, entry[mac_field].as_str()?.to_owned()));
    let found: Entries = listed.iter().filter_map(entry).collect();
    (&found - desired, desired - &found)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::routes::plan::closed;

    #[test]
    fn only_what_differs_is_changed_and_ranges_are_closed_first() {
        let found = found_routes(&[
            json!({"dst": "10.88.2.0/24", "dev": "keelstone-wg", "prefsrc": "10.0.0.1"}),
            json!({"dst": "10.88.3.0/24", "gateway": "10.0.0.3", "dev": "eth0"}),
            json!({"dst": "10.0.0.9", "dev": "keelstone-wg", "prefsrc": "10.0.0.1", "table": "7500"}),
            json!({"dst": "10.99.0.0/16", "type": "unreachable", "metric": 7500}),
            json!({"dst": "10.88.4.0/24", "gateway": "10.0.0.4", "dev": "eth0", "table": "100"}),
        ]);
        let hop = Hop { gateway: None, tunnel: Some((Device::WireGuard, "10.0.0.1".parse().unwrap())) };
        let mut desired = closed(&["10.88.0.0/16".parse().unwrap()]);
        desired.extend(["10.88.2.0/24", "10.88.3.0/24"].map(|range| ((Kind::Pods, range.parse().unwrap()), hop)));
        assert_eq!(
            routes(&found, &desired),
            "route replace unreachable 10.88.0.0/16 metric 7500 proto 75\n\
             route del 10.88.3.0/24 proto 75\n\
             route del 10.0.0.9/32 table 7500 proto 75\n\
             route replace 10.88.3.0/24 dev keelstone-wg src 10.0.0.1 proto 75\n\
             route del unreachable 10.99.0.0/16 metric 7500 proto 75\n"
        );
    }
}
