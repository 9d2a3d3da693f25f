//! Removes what masters and workers have put into the kernel's network.

use keelstone_programs::{ip, run};
use keelstone_proxy::{
    constants::{ADDRESS_S, PODS_TABLE},
    routes::MARK,
};
use serde_json::Value;

use super::{iptables, nftables};
use crate::{
    failure::Failure,
    host::{
        self,
        network::{INTERFACES, TABLES, listed, routes, text},
        service::Service,
    },
};

pub async fn remove_routes() -> Result<(), Failure> {
    for route in routes().iter().filter(|route| route.is_ours && !INTERFACES.contains(&route.interface.as_str())) {
        ip(&["route", "del", &route.to.to_string(), "proto", MARK])?;
        println!("removed the route to {}", route.to);
    }
    // A master has this one too, if a node has its address.
    remove_tables(&[PODS_TABLE])?;
    if host::has_program("ip") {
        let tunnels = keelstone_proxy::routes::tunnels().await?;
        keelstone_proxy::routes::clean_up().await?;
        tunnels.iter().for_each(|name| println!("removed the interface {name}"));
    }
    Ok(())
}

fn remove_tables(names: &[&str]) -> Result<(), Failure> {
    for entry in listed("nft", &["--json", "list", "tables"], "/nftables") {
        let (family, name) = (text(&entry["table"]["family"]), text(&entry["table"]["name"]));
        if names.contains(&name.as_str()) {
            run("nft", &["delete", "table", &family, &name], "")?;
            println!("removed the table {family} {name}");
        }
    }
    Ok(())
}

/// Removes the virtual IP that a killed master has left.
pub fn remove_virtual_ip(master: &Service) {
    let Ok(address) = keelstone_virtual_ip::parse(&master.value("virtual-ip")) else { return };
    for interface in listed("ip", &["-json", "address", "show", "to", &address.to_string()], "") {
        if interface["addr_info"].as_array().is_some_and(|all| all.iter().any(is_announced)) {
            // It may have ended just now.
            if ip(&["address", "del", &ipnet::IpNet::from(address).to_string(), "dev", &text(&interface["ifname"])])
                .is_ok()
            {
                println!("removed the virtual IP {address}");
            }
        }
    }
}

/// Removes a worker's tables, rules, interfaces and announced addresses. `bridge` is that of the runtime `process`.
pub async fn remove_workers(bridge: &str) -> Result<(), Failure> {
    if host::has_program("nft") {
        println!("removing the rules of Services and network policies");
        keelstone_proxy::clean_up().await?;
    }
    remove_tables(&TABLES)?;
    remove_host_ports()?;
    let is_ours = |name: &str| INTERFACES.contains(&name) || name == bridge;
    for interface in listed("ip", &["-json", "address"], "") {
        let name = text(&interface["ifname"]);
        let is_pods = interface["master"] == host::POD_BRIDGE && name.starts_with("veth");
        if is_ours(&name) || is_pods {
            // A pod's interface goes by itself, some time after its network namespace.
            ip(&["link", "del", &name]).or_else(|error| if is_pods { Ok(String::new()) } else { Err(error) })?;
            println!("removed the interface {name}");
            continue;
        }
        for address in interface["addr_info"].as_array().into_iter().flatten().filter(|one| is_announced(one)) {
            let address = format!("{}/{}", text(&address["local"]), address["prefixlen"]);
            ip(&["address", "del", &address, "dev", &name])?;
            println!("removed the load balancer's address {address}");
        }
    }
    Ok(())
}

/// Call it before the pods' bridge is removed, whose routes show which addresses are pods.
fn remove_host_ports() -> Result<(), Failure> {
    let of_bridge = routes().into_iter().filter(|route| route.interface == host::POD_BRIDGE);
    let networks: Vec<_> = of_bridge.map(|route| route.to).collect();
    for family in ["ip", "ip6"] {
        let table = listed("nft", &["--json", "list", "table", family, nftables::TABLE], "/nftables");
        let changes = nftables::removal(family, &table, &networks);
        if !changes.is_empty() {
            run("nft", &["--file", "-"], &changes)?;
            println!("removed the pods' host ports from the table {family} {}", nftables::TABLE);
        }
    }
    for program in ["iptables", "ip6tables"].into_iter().filter(|program| host::has_program(program)) {
        // It fails on a kernel without this family.
        let changes = iptables::removal(&run(&format!("{program}-save"), &[], "").unwrap_or_default());
        if !changes.is_empty() {
            run(&format!("{program}-restore"), &["--wait", "--noflush"], &changes)?;
            println!("removed the pods' host ports from {program}");
        }
    }
    Ok(())
}

/// An announced address has no network, is never a source, and ends soon unless it is renewed.
fn is_announced(address: &Value) -> bool {
    let bits = if address["family"] == "inet" { 32 } else { 128 };
    address["prefixlen"] == bits
        && address["preferred_life_time"] == 0
        && address["valid_life_time"].as_u64().is_some_and(|seconds| seconds <= ADDRESS_S)
}
