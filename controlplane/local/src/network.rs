//! A cluster's own network on one machine: a bridge on which every worker is a host of its own (a network namespace) and
//! every master has an address. Pods of all workers, masters and the machine reach each other with their own addresses;
//! what leaves the cluster is masqueraded.
//!
//! The plan is text for `ip -batch` and `nft`, made without looking at the machine.

use std::{
    fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use keelstone_agent::containerd;
use keelstone_programs::{ip, run};
use serde::{Deserialize, Serialize};

use super::{
    ipv6,
    spec::{ClusterSpec, WorkerSpec},
};

/// The second byte of the addresses of all clusters' nodes.
const NODES: u8 = 87;
/// Numbers of clusters: pods have them as second byte, so they lie beyond the range of Services (10.96.0.0/16).
const NUMBERS: std::ops::RangeInclusive<u8> = 100..=254;
/// A route to more addresses than this prefix has (a VPN's, a large site's) leaves room for a cluster in it.
const WIDE_PREFIX: u32 = 12;
/// The last bytes of the first and the last address for load balancers.
const LOAD_BALANCERS: [u8; 2] = [200, 250];
const NAMESPACES: &str = "/run/netns";
const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";

/// The ranges of a cluster, as `cluster.json` has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// The machine's own address, by which workers leave the cluster.
    pub gateway: Ipv4Addr,
    pub node_cidr: String,
    pub cluster_cidr: String,
    /// Nodes, pods and Services have IPv6 addresses, too.
    #[serde(default)]
    pub dual_stack: bool,
}

impl Network {
    /// The network with this number, one of [`NUMBERS`].
    pub fn numbered(number: u8) -> Self {
        Self {
            gateway: node_address(number, 1),
            node_cidr: format!("10.{NODES}.{number}.0/24"),
            cluster_cidr: format!("10.{number}.0.0/16"),
            dual_stack: false,
        }
    }

    /// The addresses for Services of type LoadBalancer, beyond the nodes' addresses.
    pub fn load_balancers(&self) -> String {
        let [a, b, c, _] = self.gateway.octets();
        let [first, last] = LOAD_BALANCERS.map(|last| Ipv4Addr::new(a, b, c, last));
        if self.dual_stack {
            return format!("{first}-{last},{}-{}", ipv6::address(first), ipv6::address(last));
        }
        format!("{first}-{last}")
    }

    /// A network that no route of this machine leads to. Where the search begins depends on the folder, so that two
    /// clusters of which one is stopped do not meet either.
    ///
    /// # Errors
    /// If none is free, or the routes cannot be read.
    pub fn free(dir: &Path) -> io::Result<u8> {
        let taken = routes(&ip(&["-4", "route", "show", "table", "all"])?);
        let begin = containerd::tag(dir).bytes().fold(0, |sum, letter| (sum * 7 + usize::from(letter)) % NUMBERS.len());
        let mut numbers = NUMBERS.cycle().skip(begin).take(NUMBERS.len());
        let free = numbers.find(|number| Self::numbered(*number).met_by(&taken).is_none());
        free.ok_or_else(|| io::Error::other("no free IP address range"))
    }

    /// The route among `taken` that leads to addresses of this cluster.
    fn met_by(&self, taken: &[Range]) -> Option<String> {
        let own = [&self.node_cidr, &self.cluster_cidr].map(|cidr| Range::parse(cidr));
        let met = taken.iter().find(|route| own.iter().flatten().any(|range| range.meets(route)));
        met.map(|route| format!("{}/{}", Ipv4Addr::from(route.address), route.prefix))
    }
}

/// The address of a node, a master or the machine: the last byte tells which.
pub fn node_address(number: u8, last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, NODES, number, last)
}

#[derive(Clone, Copy, Debug)]
struct Range {
    address: u32,
    prefix: u32,
}

impl Range {
    /// `a.b.c.d/n`, or one address.
    fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/').unwrap_or((text, "32"));
        let prefix = prefix.parse().ok().filter(|p| *p <= 32)?;
        Some(Self { address: address.parse::<Ipv4Addr>().ok()?.into(), prefix })
    }

    fn meets(&self, route: &Self) -> bool {
        let common = self.prefix.min(route.prefix);
        let first = |address: u32| address.checked_shr(32 - common).unwrap_or(0);
        route.prefix >= WIDE_PREFIX && first(self.address) == first(route.address)
    }
}

/// The ranges in a list of routes; a word such as `local` may come before one.
fn routes(list: &str) -> Vec<Range> {
    list.lines().filter_map(|line| line.split_whitespace().take(2).find_map(Range::parse)).collect()
}

/// The name of a cluster's bridge and of its table in the packet filter.
pub fn names(dir: &Path) -> (String, String) {
    let tag = containerd::tag(dir);
    (format!("ks{tag}"), format!("keelstone-{tag}"))
}

/// The name of a worker's namespace and of its port on the bridge (an interface's name has at most 15 letters).
fn namespace(dir: &Path, worker: &str) -> String {
    format!("ks{}-{worker}", containerd::tag(dir))
}

/// Where a worker's namespace is a file.
pub fn namespace_file(dir: &Path, worker: &str) -> PathBuf {
    Path::new(NAMESPACES).join(namespace(dir, worker))
}

/// A bridge without an address of its own choice takes another one with each new port, and its neighbours lose it.
fn hardware_address(ip: Ipv4Addr) -> String {
    let [a, b, c, d] = ip.octets();
    format!("02:4b:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// The commands that make a new worker's links: in the machine's namespace, then in the worker's.
fn worker_links(dir: &Path, worker: &WorkerSpec) -> [String; 2] {
    let port = namespace(dir, &worker.name);
    let (bridge, gateway) = (containerd::bridge(dir, &worker.name), pod_gateway(worker));
    [
        format!("link add {port} type veth peer name eth0 netns {port}\n"),
        format!("link add {bridge} address {} type bridge\n", hardware_address(gateway)),
    ]
}

/// The first address of a worker's pods is the worker's own.
fn pod_gateway(worker: &WorkerSpec) -> Ipv4Addr {
    let first = Range::parse(&worker.pod_cidr).map_or(0, |range| range.address);
    Ipv4Addr::from(first | 1)
}

/// Addresses and routes of the machine. May be repeated.
fn machine_settings(dir: &Path, network: &Network, spec: &ClusterSpec) -> String {
    let (bridge, _) = names(dir);
    let mut text = format!("link set {bridge} up\naddress replace {}/24 dev {bridge}\n", network.gateway);
    for master in &spec.masters {
        text.push_str(&format!("address replace {}/24 dev {bridge}\n", master.address));
    }
    for worker in &spec.workers {
        text.push_str(&format!("link set {} master {bridge} up\n", namespace(dir, &worker.name)));
        text.push_str(&format!("route replace {} via {}\n", worker.pod_cidr, worker.address));
    }
    if network.dual_stack {
        text.push_str(&ipv6::settings(spec, network.gateway, network.gateway.into(), &bridge));
    }
    text
}

/// Addresses and routes of one worker. May be repeated.
fn worker_settings(dir: &Path, network: &Network, spec: &ClusterSpec, worker: &WorkerSpec) -> String {
    let bridge = containerd::bridge(dir, &worker.name);
    let mut text = format!(
        "link set lo up\nlink set eth0 up\naddress replace {}/24 dev eth0\nroute replace default via {}\n\
         link set {bridge} up\naddress replace {}/24 dev {bridge}\n",
        worker.address,
        network.gateway,
        pod_gateway(worker)
    );
    for other in spec.workers.iter().filter(|other| other.name != worker.name) {
        text.push_str(&format!("route replace {} via {}\n", other.pod_cidr, other.address));
    }
    if network.dual_stack {
        text.push_str(&ipv6::settings(spec, network.gateway, worker.address, "eth0"));
    }
    text
}

/// Replaces the cluster's table in one transaction.
fn masquerade(table: &str, network: &Network) -> String {
    let inside = format!("{{ {}, {} }}", network.node_cidr, network.cluster_cidr);
    format!(
        "table ip {table}\ndelete table ip {table}\ntable ip {table} {{\n  chain postrouting {{\n    \
         type nat hook postrouting priority srcnat\n    ip saddr {inside} ip daddr != {inside} masquerade\n  }}\n}}\n"
    )
}

/// Makes what is missing of the cluster's network. Returns the workers whose namespace was made anew.
///
/// # Errors
/// The machine does not allow a step, or another network has taken a range by now.
pub fn make<'a>(dir: &Path, network: &Network, spec: &'a ClusterSpec) -> io::Result<Vec<&'a WorkerSpec>> {
    let (bridge, table) = names(dir);
    if ip(&["link", "show", &bridge]).is_err() {
        let taken = routes(&ip(&["-4", "route", "show", "table", "all"])?);
        if let Some(route) = network.met_by(&taken) {
            return Err(io::Error::other(format!(
                "this machine now has a route to {route}, which overlaps the cluster's {} and {}",
                network.node_cidr, network.cluster_cidr
            )));
        }
        ip(&["link", "add", &bridge, "address", &hardware_address(network.gateway), "type", "bridge"])?;
    }
    let mut anew = Vec::new();
    for worker in &spec.workers {
        let name = namespace(dir, &worker.name);
        if ip(&["-n", &name, "link", "show", "eth0"]).is_err() {
            remove_worker(&name);
            ip(&["netns", "add", &name])?;
            let [outside, inside] = worker_links(dir, worker);
            batch(None, &outside)?;
            batch(Some(&name), &inside)?;
            anew.push(worker);
        }
    }
    batch(None, &machine_settings(dir, network, spec))?;
    for worker in &spec.workers {
        let name = namespace(dir, &worker.name);
        let inside = format!("--net={}", namespace_file(dir, &worker.name).display());
        run("nsenter", &[&inside, "--", "sh", "-c", &format!("echo 1 >{FORWARDING}")], "")?;
        if network.dual_stack {
            run("nsenter", &[&inside, "--", "sh", "-c", ipv6::KERNEL_SETTINGS], "")?;
        }
        batch(Some(&name), &worker_settings(dir, network, spec, worker))?;
    }
    if fs::read_to_string(FORWARDING)?.trim() != "1" {
        fs::write(FORWARDING, "1")?;
    }
    run("nft", &["-f", "-"], &masquerade(&table, network))?;
    Ok(anew)
}

/// Cuts a worker off until [`make`] is called again.
///
/// # Errors
/// If it has no port.
pub fn unplug(dir: &Path, worker: &str) -> io::Result<()> {
    ip(&["link", "set", &namespace(dir, worker), "down"]).map(drop)
}

/// Takes the cluster's network away; what is not there is no matter.
pub fn remove(dir: &Path, spec: &ClusterSpec) {
    let (bridge, table) = names(dir);
    for worker in &spec.workers {
        remove_worker(&namespace(dir, &worker.name));
    }
    let _ = ip(&["link", "del", &bridge]);
    let _ = run("nft", &["delete", "table", "ip", &table], "");
}

fn remove_worker(name: &str) {
    // The port goes at once, the namespace only with its last process.
    let _ = ip(&["link", "del", name]);
    let _ = ip(&["netns", "del", name]);
}

fn batch(namespace: Option<&str>, text: &str) -> io::Result<String> {
    let inside: Vec<&str> = namespace.into_iter().flat_map(|name| ["-n", name]).collect();
    run("ip", &[&inside[..], &["-batch", "-"]].concat(), text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_range_is_left_alone() {
        let network = Network::numbered(142);
        for (list, met) in [
            ("default via 192.0.2.1 dev eth0\n192.0.2.0/24 dev eth0 proto kernel scope link", None),
            ("local 127.0.0.0/8 dev lo table local\n10.141.0.0/16 dev br0", None),
            ("10.0.0.0/8 dev tun0", None),
            ("10.128.0.0/9 dev tun0\n10.142.7.0/24 dev br0", Some("10.142.7.0/24")),
            ("local 10.87.142.9 dev br0 table local", Some("10.87.142.9/32")),
            ("unreachable 10.142.0.0/15", Some("10.142.0.0/15")),
        ] {
            assert_eq!(network.met_by(&routes(list)).as_deref(), met, "{list}");
        }
    }

    #[test]
    fn load_balancers_have_addresses_that_no_node_gets() {
        assert_eq!(Network::numbered(142).load_balancers(), "10.87.142.200-10.87.142.250");
        assert!(usize::from(LOAD_BALANCERS[0]) > 100 + crate::spec::WORKERS_MAX);
    }

    /// The whole plan for one master and two workers, as the tools are given it.
    #[test]
    fn the_plan_is_as_written() {
        let dir = Path::new("/somewhere/run");
        let spec = ClusterSpec::example(1, 2, Some(142));
        let network = spec.network.clone().unwrap();
        let mut plan = format!("# machine\n{}", machine_settings(dir, &network, &spec));
        for worker in &spec.workers {
            let [outside, inside] = worker_links(dir, worker);
            plan.push_str(&format!("# {}: new\n{outside}{inside}", worker.name));
            plan.push_str(&format!("# {}\n{}", worker.name, worker_settings(dir, &network, &spec, worker)));
        }
        plan.push_str(&format!("# nft\n{}", masquerade(&names(dir).1, &network)));
        assert_eq!(plan, include_str!("network_plan.txt"), "{plan}");
    }
}
