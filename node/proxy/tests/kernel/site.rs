//! A cluster in several subnets, behind a router that drops packets with foreign source addresses.
//!
//! Machine `n` in subnet `s` has the addresses 192.168.s.n and fd00:s::n. Its pod, the host `p<n>`, has 10.88.n.2 and
//! fd88:0:0:n::2.

use std::{
    io::{Read, Write},
    net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use keelstone_proxy::{
    IpNet, ProxyConfig,
    routes::{self, RoutesConfig},
};
use serde_json::{Value, json};

use crate::{
    bed::{Bed, Running},
    fake::FakeApi,
};

#[derive(Clone, Copy)]
pub struct Machine {
    pub name: &'static str,
    pub subnet: u8,
    pub number: u8,
    /// Masters have none.
    pub pod: Option<&'static str>,
}

pub const W2: Machine = Machine { name: "w2", subnet: 1, number: 2, pod: Some("p2") };
pub const W3: Machine = Machine { name: "w3", subnet: 1, number: 3, pod: Some("p3") };
pub const W4: Machine = Machine { name: "w4", subnet: 2, number: 4, pod: Some("p4") };
pub const MASTER: Machine = Machine { name: "m5", subnet: 3, number: 5, pod: None };

impl Machine {
    pub fn addresses(&self) -> [IpAddr; 2] {
        let Self { subnet, number, .. } = self;
        [format!("192.168.{subnet}.{number}"), format!("fd00:{subnet}::{number}")].map(|text| text.parse().unwrap())
    }

    pub fn pod_addresses(&self) -> [IpAddr; 2] {
        let number = self.number;
        [format!("10.88.{number}.2"), format!("fd88:0:0:{number}::2")].map(|text| text.parse().unwrap())
    }

    fn node(&self) -> Value {
        let addresses = self.addresses().map(|address| json!({"type": "InternalIP", "address": address}));
        let ranges = [format!("10.88.{}.0/24", self.number), format!("fd88:0:0:{}::/64", self.number)];
        json!({"metadata": {"name": self.name}, "spec": {"podCIDRs": ranges}, "status": {"addresses": addresses}})
    }
}

pub struct Site {
    pub bed: Bed,
    pub api: FakeApi,
}

fn cluster() -> Vec<IpNet> {
    vec!["10.88.0.0/16".parse().unwrap(), "fd88::/48".parse().unwrap()]
}

/// Addresses can be used at once, and the kernel checks reverse paths as strictly as it can.
const SETTINGS: &str =
    "echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad; echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter";
const FORWARD: &str = "echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding";

impl Site {
    pub fn new(name: &str, machines: &[Machine]) -> Option<Self> {
        let site = Self { bed: Bed::with(name, "router")?, api: FakeApi::new() };
        site.bed.shell("router", &format!("{SETTINGS}; {FORWARD}"));
        // Its bridges are the subnets' switches, which check nothing.
        site.bed.shell("router", "for file in /proc/sys/net/bridge/*tables; do [ ! -e $file ] || echo 0 >$file; done");
        let checks = "table inet checks { chain in { type filter hook prerouting priority 0; \
                      ip saddr != 192.168.0.0/16 drop; ip6 saddr fd88::/48 drop; }; }";
        site.bed.shell("router", &format!("nft '{checks}'"));
        machines.iter().for_each(|machine| site.add(machine));
        let masters = machines.iter().filter(|machine| machine.pod.is_none());
        let endpoints: Vec<Value> = masters.map(|master| json!({"addresses": [master.addresses()[0]]})).collect();
        let labels = json!({"kubernetes.io/service-name": "kubernetes"});
        let metadata = json!({"namespace": "default", "name": "kubernetes", "labels": labels});
        site.api.put("endpointslices", json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints}));
        Some(site)
    }

    fn add(&self, machine: &Machine) {
        let (bed, Machine { name, subnet, number, pod }) = (&self.bed, *machine);
        bed.add(name);
        // An address that the others do not know comes first, as on a machine with several networks.
        bed.shell(name, &format!("{SETTINGS}; ip address add 172.30.0.{number}/32 dev lo"));
        bed.shell(
            "router",
            &format!(
                "if ip link add net{subnet} up type bridge; then
                    ip address add 192.168.{subnet}.1/24 dev net{subnet}
                    ip address add fd00:{subnet}::1/64 dev net{subnet}
                fi
                ip link add {name} master net{subnet} up type veth peer name eth0 netns {}",
                bed.namespace(name)
            ),
        );
        let [v4, v6] = machine.addresses();
        let routers = [format!("192.168.{subnet}.1"), format!("fd00:{subnet}::1")];
        self.connect(name, [format!("{v4}/24"), format!("{v6}/64")], routers);
        let Some(pod) = pod else { return };
        bed.add(pod);
        bed.shell(pod, SETTINGS);
        bed.shell(
            name,
            &format!(
                "{FORWARD}; ip link add pods up type bridge
                ip address add 10.88.{number}.1/24 dev pods; ip address add fd88:0:0:{number}::1/64 dev pods
                ip link add pod master pods up type veth peer name eth0 netns {}",
                bed.namespace(pod)
            ),
        );
        let [v4, v6] = machine.pod_addresses();
        let routers = [format!("10.88.{number}.1"), format!("fd88:0:0:{number}::1")];
        self.connect(pod, [format!("{v4}/24"), format!("{v6}/64")], routers);
        bed.serve_at(pod, "[::]:8080");
        self.api.put("nodes", machine.node());
    }

    fn connect(&self, host: &str, [v4, v6]: [String; 2], [by_v4, by_v6]: [String; 2]) {
        let addresses = format!("ip address add {v4} dev eth0; ip address add {v6} dev eth0; ip link set eth0 up");
        let routes = format!("ip route add default via {by_v4}; ip route add default via {by_v6}");
        self.bed.shell(host, &format!("{addresses}; {routes}"));
    }

    pub fn routes(&self, machine: Machine, is_encrypted: bool) -> Running {
        self.routes_with(machine, move |config| config.encrypted(is_encrypted))
    }

    pub fn routes_with(
        &self,
        machine: Machine,
        set: impl Fn(RoutesConfig) -> RoutesConfig + Send + 'static,
    ) -> Running {
        let api = self.api.clone();
        self.bed.run_on(machine.name, move || {
            let config = match machine.pod {
                Some(_) => RoutesConfig::node(machine.name, api.client(), machine.addresses().to_vec(), cluster()),
                None => RoutesConfig::master(machine.addresses()[..1].to_vec(), cluster()),
            };
            routes::run_with(api.client(), set(config))
        })
    }

    pub fn proxy(&self, machine: Machine) -> Running {
        let (api, mut config) =
            (self.api.clone(), ProxyConfig::new(machine.name, cluster(), vec!["10.96.0.0/16".parse().unwrap()]));
        (config.health_address, config.metrics_address) = (None, None);
        self.bed.run_on(machine.name, || async move {
            let ended = keelstone_proxy::run(api.client(), config).await;
            panic!("the proxy ended: {ended:?}");
        })
    }

    /// Waits until `host` reaches the pod of `machine`, which sees the client's own address: `sources`, one a family.
    #[track_caller]
    pub fn reaches(&self, host: &str, sources: &[IpAddr], machine: Machine) {
        for (source, address) in sources.iter().zip(machine.pod_addresses()) {
            let address = SocketAddr::new(address, 8080).to_string();
            crate::until(Ok(format!("{} {source}", machine.pod.unwrap())), || self.bed.ask(host, &address));
        }
    }

    /// Sends more than a packet holds, and expects it back. Returns the connection's segment size.
    pub fn echo(&self, from: &str, to: &str, address: IpAddr) -> u32 {
        let listener = self.bed.inside(to, || TcpListener::bind((address, 0)).unwrap());
        let mut client = self.bed.inside(from, || TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let segment_bytes = socket2::SockRef::from(&client).tcp_mss().unwrap();
        thread::spawn(move || {
            let (mut server, mut all) = (listener.accept().unwrap().0, Vec::new());
            server.read_to_end(&mut all).and_then(|_| server.write_all(&all))
        });
        let (sent, mut received) = (vec![7; 200_000], Vec::new());
        client.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        client.write_all(&sent).and_then(|()| client.shutdown(Shutdown::Write)).unwrap();
        client.read_to_end(&mut received).unwrap();
        assert!(sent == received);
        segment_bytes
    }

    /// What the pod network has put into a machine's kernel.
    pub fn state(&self, machine: Machine) -> String {
        let script = "ip -o link show group 75 | cut -d ' ' -f 2,5; nft list tables | grep -e tunnel -e pods || true
            for family in -4 -6; do ip $family rule show pref 75; ip $family route show table all proto 75; done
            ip neigh show nud permanent; bridge fdb | grep dst || true";
        self.bed.shell(machine.name, script)
    }

    pub fn clean_up(&self, machine: Machine) {
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        self.bed.inside(machine.name, || runtime().block_on(routes::clean_up()).unwrap());
    }
}
