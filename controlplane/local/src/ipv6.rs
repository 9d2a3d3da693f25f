//! The IPv6 side of a dual-stack cluster's network. Its addresses repeat the numbers of the IPv4 ones: the node 10.87.142.21 is
//! fd4b:142::21, and its pods are in fd4b:142:1:21::/64. They stay on this machine, whose own forwarding is left off: a host that
//! forwards IPv6 no longer takes its routes from its router.

use std::net::{IpAddr, Ipv4Addr};

use super::spec::{ClusterSpec, WorkerSpec};

pub const SERVICE_RANGES: &str = "10.96.0.0/16,fd4b:96::/112";
/// The command that makes a worker forward packets and use new links at once: all addresses are planned, so none needs
/// to be tested for a duplicate.
pub const KERNEL_SETTINGS: &str =
    "cd /proc/sys/net/ipv6/conf && echo 1 >all/forwarding && for link in *; do echo 0 >$link/accept_dad; done";

/// The numbers of the cluster and of the host in an address on the cluster's bridge.
fn numbers(address: IpAddr) -> [u8; 2] {
    let [.., cluster, host] = match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    };
    [cluster, host]
}

/// The IPv6 twin of an address on the cluster's bridge.
pub fn address(twin: impl Into<IpAddr>) -> String {
    let [cluster, last] = numbers(twin.into());
    format!("fd4b:{cluster}::{last}")
}

/// The range of all pods of the cluster with this gateway.
pub fn cluster_cidr(gateway: Ipv4Addr) -> String {
    format!("fd4b:{}:1::/48", gateway.octets()[2])
}

pub fn pod_cidr(worker: &WorkerSpec) -> String {
    let [cluster, last] = numbers(worker.address);
    format!("fd4b:{cluster}:1:{last}::/64")
}

/// The address and the routes of the host `own`, for `ip -batch`. May be repeated.
pub fn settings(spec: &ClusterSpec, gateway: Ipv4Addr, own: IpAddr, link: &str) -> String {
    let mut text = format!("address replace {}/64 dev {link} nodad\n", address(own));
    for worker in spec.workers.iter().filter(|worker| worker.address != own) {
        text.push_str(&format!("route replace {} via {}\n", pod_cidr(worker), address(worker.address)));
    }
    // A packet for a Service needs a route before the packet filter sees it.
    if own != gateway {
        text.push_str(&format!("route replace fd4b::/16 via {}\n", address(gateway)));
    }
    text
}
