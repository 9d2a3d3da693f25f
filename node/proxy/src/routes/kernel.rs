//! Brings the kernel to a plan. A step that fails holds up only what depends on it.

use std::{collections::BTreeMap, io};

use ipnet::IpNet;
use keelstone_env::Env;
use serde_json::Value;

use super::{
    MARK, changes, ip,
    keys::{self, Key},
    machines::Machines,
    plan::{Device, Plan, Routes, Tunnel, closed},
    rules,
    wireguard::WireGuard,
};
use crate::{
    Family,
    constants::{REPLIES_MARK, REPLIES_TABLE, TUNNEL_TABLE},
    nft::{Nft, PacketFilter},
};

#[derive(Default)]
pub struct Outcome {
    pub failed: Vec<io::Error>,
    /// The public key of the WireGuard device.
    pub key: Option<Key>,
    pub is_key_old: bool,
}

pub async fn keep(env: &Env, mut plan: Plan, machines: &Machines) -> Outcome {
    let mut outcome = Outcome::default();
    let found = match devices().await {
        Ok(found) => found,
        Err(error) => return Outcome { failed: vec![error], ..outcome },
    };
    // No device is without its table, which guards it.
    for (family, tunnel) in plan.tunnels.clone() {
        if let Err(error) = Nft.run(rules::tunnel(family, &tunnel, machines)).await {
            outcome.failed.push(io::Error::other(format!("a tunnel needs nftables: {error}")));
            if !has_table(family, TUNNEL_TABLE).await {
                plan.give_up(tunnel.device);
            }
        }
    }
    for (device, mtu) in plan.devices.clone() {
        let source = plan.tunnels.values().find(|tunnel| tunnel.device == device).map(|tunnel| tunnel.source);
        if let Err(error) = ip::batch("ip", changes::device(found.get(&device), device, mtu, source)).await {
            outcome.failed.push(explained(device, &error));
            if !found.contains_key(&device) {
                plan.give_up(device);
            }
        }
    }
    if plan.devices.contains_key(&Device::WireGuard) {
        outcome.is_key_old = found.get(&Device::WireGuard).is_some_and(|link| keys::is_old(link, env.unix_time_s()));
        let kept = keep_wireguard(env, &plan, &mut outcome.key).await;
        outcome.failed.extend(kept.err());
    }
    for (family, tunnel) in &plan.tunnels {
        outcome.failed.extend(keep_tunnel(*family, tunnel).await.err());
    }
    outcome.failed.extend(change_routes(|_| plan.routes.clone()).await.err());
    outcome.failed.extend(remove_stale(&plan, &found).await.err());
    outcome
}

/// Takes away all unencrypted routes to pods. It needs no master, so it can come before the first pod's packet.
pub async fn close(cluster: &[IpNet]) -> io::Result<()> {
    change_routes(|found| {
        let encrypted = found.iter().filter(|(_, hop)| hop.gateway.is_none()).map(|(place, hop)| (*place, *hop));
        encrypted.chain(closed(cluster)).collect()
    })
    .await
}

/// Whether one of the tables of [`rules`] is there. It needs no `nft`, which a master may lack.
pub async fn has_table(family: Family, table: &str) -> bool {
    Nft.has_chain(&format!("{} {table}", family.name()), rules::CHAIN).await.unwrap_or_default()
}

/// Our devices, as `ip` lists them.
pub async fn devices() -> io::Result<BTreeMap<Device, Value>> {
    let listed = ip::list("ip", &format!("-details link show group {MARK}")).await?;
    Ok(listed.into_iter().filter_map(|link| Some((Device::named(link["ifname"].as_str()?)?, link))).collect())
}

fn explained(device: Device, error: &io::Error) -> io::Error {
    let is_missing = error.to_string().contains("Unknown device type");
    io::Error::other(match device {
        Device::WireGuard if is_missing => "the kernel has no WireGuard, so pod traffic to other machines is blocked: \
                                            install the module `wireguard`, or turn off pod-network-encryption"
            .to_owned(),
        Device::Vxlan(_) if is_missing => "the kernel has no VXLAN: install the module `vxlan`".to_owned(),
        _ => format!("failed to set up {}: {error}", device.name()),
    })
}

async fn keep_wireguard(env: &Env, plan: &Plan, key: &mut Option<Key>) -> io::Result<()> {
    let (own, found) = env.offload(|| WireGuard::open()?.read()).await?;
    // Before the peers: each gets a handshake as soon as it is added.
    *key = if own.is_some() { own } else { keys::renew(env).await? };
    let desired = plan.wireguard.clone();
    env.offload(move || {
        let mut device = WireGuard::open()?;
        device.listen()?;
        device.set_peers(&found, &desired)
    })
    .await
}

async fn keep_tunnel(family: Family, tunnel: &Tunnel) -> io::Result<()> {
    let name = tunnel.device.name();
    if tunnel.device != Device::WireGuard {
        let listed = ip::list("bridge", &format!("fdb show dev {name}")).await?;
        ip::batch("bridge", changes::forwarding(&listed, tunnel)).await?;
        let listed = ip::list("ip", &format!("neigh show dev {name} nud permanent")).await?;
        ip::batch("ip", changes::neighbours(&listed, tunnel)).await?;
    }
    keep_rule(family, true).await?;
    match family {
        Family::V4 => ip::turn_on(&format!("conf/{name}/src_valid_mark")),
        Family::V6 => Ok(()),
    }
}

/// Adds or removes the routing rule that leads marked packets to the routes for replies.
async fn keep_rule(family: Family, is_wanted: bool) -> io::Result<()> {
    let option = ip::option(family);
    let listed = ip::list("ip", &format!("{option} rule show pref {MARK}")).await?;
    if listed.iter().any(|rule| rule["table"] == REPLIES_TABLE) != is_wanted {
        let verb = if is_wanted { "add" } else { "del" };
        let rule = format!("pref {MARK} fwmark {REPLIES_MARK:#x}/{REPLIES_MARK:#x} lookup {REPLIES_TABLE}");
        ip::run("ip", &format!("{option} rule {verb} {rule}"), String::new()).await?;
    }
    Ok(())
}

async fn change_routes(desired: impl FnOnce(&Routes) -> Routes) -> io::Result<()> {
    let (mut found, mut listing) = (Routes::new(), Ok(()));
    for option in Family::ALL.map(ip::option) {
        match ip::list("ip", &format!("{option} route show table all proto {MARK}")).await {
            Ok(listed) => found.extend(changes::found_routes(&listed)),
            // A kernel without one family still needs the routes of the other.
            Err(error) => listing = Err(error),
        }
    }
    ip::batch("ip", changes::routes(&found, &desired(&found))).await.and(listing)
}

/// Removes devices with their neighbours, then rules, then tables: a table that is left marks unfinished work.
async fn remove_stale(plan: &Plan, found: &BTreeMap<Device, Value>) -> io::Result<()> {
    let stale: Vec<&Device> = found.keys().filter(|device| !plan.devices.contains_key(device)).collect();
    ip::batch("ip", stale.iter().map(|device| format!("link del {}\n", device.name())).collect()).await?;
    for family in Family::ALL.into_iter().filter(|family| !plan.tunnels.contains_key(family)) {
        let has_table = has_table(family, TUNNEL_TABLE).await;
        if has_table || stale.iter().any(|device| [Device::Vxlan(family), Device::WireGuard].contains(device)) {
            keep_rule(family, false).await?;
        }
        if has_table {
            Nft.run(rules::removal(family, TUNNEL_TABLE)).await?;
        }
    }
    Ok(())
}
