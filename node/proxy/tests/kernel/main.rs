//! Real connections through a real kernel: a node, its pods and a client outside, each a network namespace.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts processes, threads and servers

mod bed;
mod encrypted;
#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;
mod firewall;
mod routed;
mod scale;
mod site;
mod throughput;

use std::{
    io::ErrorKind::{ConnectionRefused, TimedOut},
    net::UdpSocket,
    time::Duration,
};

use bed::{Bed, NODE, OUTSIDE};
use fake::{FakeApi, Fault};
use keelstone_proxy::{ProxyConfig, announce::FloatingAddress, routes};
use serde_json::{Value, json};

const A: &str = "10.88.1.2";
const B: &str = "10.88.1.3";
const ELSEWHERE: &str = "10.88.2.2";

fn service(api: &FakeApi, name: &str, address: &str, mut spec: Value) {
    spec["clusterIPs"] = json!([address]);
    let protocol = if name == "udp" { "UDP" } else { "TCP" };
    let node_port = spec["nodePort"].take();
    spec["ports"] = json!([{"port": 80, "protocol": protocol, "nodePort": node_port}]);
    spec["type"] = if node_port.is_null() { "ClusterIP" } else { "NodePort" }.into();
    api.put("services", json!({"metadata": {"namespace": "n", "name": name}, "spec": spec}));
}

fn endpoints(api: &FakeApi, service: &str, addresses: &[&str]) {
    let protocol = if service == "udp" { "UDP" } else { "TCP" };
    let node = |address: &&str| if **address == *ELSEWHERE { "other" } else { "here" };
    let endpoints: Vec<Value> =
        addresses.iter().map(|address| json!({"addresses": [address], "nodeName": node(address)})).collect();
    api.put(
        "endpointslices",
        json!({"metadata": {"namespace": "n", "name": service, "labels": {"kubernetes.io/service-name": service}},
            "addressType": "IPv4", "endpoints": endpoints,
            "ports": [{"name": "", "port": 8080, "protocol": protocol}]}),
    );
}

fn cluster() -> FakeApi {
    let api = FakeApi::new();
    let node =
        json!({"metadata": {"name": "here"}, "status": {"addresses": [{"type": "InternalIP", "address": NODE}]}});
    api.put("nodes", node);
    service(&api, "both", "10.96.0.10", json!({"nodePort": 30080}));
    endpoints(&api, "both", &[A, B]);
    service(&api, "one", "10.96.0.11", json!({}));
    endpoints(&api, "one", &[A]);
    service(&api, "none", "10.96.0.12", json!({"nodePort": 30082}));
    service(&api, "local", "10.96.0.13", json!({"nodePort": 30083, "externalTrafficPolicy": "Local"}));
    endpoints(&api, "local", &[A, ELSEWHERE]);
    let away = json!({"nodePort": 30084, "externalTrafficPolicy": "Local", "internalTrafficPolicy": "Local"});
    service(&api, "away", "10.96.0.14", away);
    endpoints(&api, "away", &[ELSEWHERE]);
    let sticky = json!({"sessionAffinity": "ClientIP",
        "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 60}}, "nodePort": 30085});
    service(&api, "sticky", "10.96.0.15", sticky);
    endpoints(&api, "sticky", &[A, B]);
    service(&api, "udp", "10.96.0.16", json!({}));
    endpoints(&api, "udp", &[A]);
    service(&api, "external", "10.96.0.17", json!({"externalIPs": ["192.168.99.9"]}));
    endpoints(&api, "external", &[B]);
    api
}

fn config() -> ProxyConfig {
    ProxyConfig::new("here", vec!["10.88.0.0/16".parse().unwrap()], vec!["10.96.0.0/16".parse().unwrap()])
}

/// Waits until something holds; fails with what it was last.
#[track_caller]
fn until<T: std::fmt::Debug + PartialEq>(wanted: T, look: impl Fn() -> T) {
    let mut seen = None;
    // Shorter than the periodic check, which would hide a change that was missed.
    let longest = Duration::from_secs(if std::env::var_os("EMULATED").is_some() { 60 } else { 10 });
    let held =
        keelstone_env::eventually_blocking(longest, Duration::from_millis(50), || *seen.insert(look()) == wanted);
    assert!(held, "{:?} instead of {wanted:?}", seen.unwrap());
}

#[test]
fn the_kernel_says_whether_a_table_has_a_chain() {
    use keelstone_proxy::{Nft, PacketFilter};
    let Some(bed) = Bed::new("c") else { return };
    let check = async {
        for table in ["ip t", "ip6 t", "inet t"] {
            assert!(!Nft.has_chain(table, "frame").await.unwrap(), "{table}");
            Nft.run(format!("add table {table}\nadd chain {table} frame\n")).await.unwrap();
            assert!(Nft.has_chain(table, "frame").await.unwrap(), "{table}");
            assert!(!Nft.has_chain(table, "other").await.unwrap(), "{table}");
        }
    };
    bed.inside("node", || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(check));
}

#[test]
fn services_carry_traffic() {
    let Some(bed) = Bed::new("s") else { return };
    let api = cluster();
    let client = {
        let api = api.clone();
        move || api.client()
    };
    let proxy = bed.proxy(client.clone(), config());
    let said = |name: &str, peer: &str| Ok(format!("{name} {peer}"));

    // Cluster addresses, from pods with their own address, from others with the node's.
    until(vec!["a".to_owned(), "b".into()], || bed.answerers("b", "10.96.0.10:80"));
    assert_eq!(bed.ask("b", "10.96.0.11:80"), said("a", B));
    assert_eq!(bed.ask("node", "10.96.0.11:80"), said("a", "10.88.1.1"));
    assert_eq!(bed.ask("out", "10.96.0.11:80"), said("a", "10.88.1.1"));
    // A pod reaches itself, and does not see itself as the client.
    assert_eq!(bed.ask("a", "10.96.0.11:80"), said("a", "10.88.1.1"));
    // Nobody serves; an unknown port; an address without a Service.
    assert_eq!(bed.ask("b", "10.96.0.12:80"), Err(ConnectionRefused));
    assert_eq!(bed.ask("node", "10.96.0.12:80"), Err(ConnectionRefused));
    assert_eq!(bed.ask("b", "10.96.0.11:81"), Err(ConnectionRefused));
    assert_eq!(bed.ask("b", "10.96.9.9:80"), Err(TimedOut));

    // Node ports.
    assert_eq!(bed.answerers("out", "192.168.77.1:30080"), ["a", "b"]);
    assert_eq!(bed.answerers("node", "192.168.77.1:30080"), ["a", "b"]);
    assert_eq!(bed.answerers("a", "192.168.77.1:30080"), ["a", "b"]);
    assert_eq!(bed.ask("out", "192.168.77.1:30082"), Err(ConnectionRefused));
    assert_eq!(bed.ask("node", "127.0.0.1:30080"), Err(ConnectionRefused), "not on loopback addresses");
    // With the policy Local the client keeps its address, and endpoints elsewhere are out of reach.
    assert!((0..8).all(|_| bed.ask("out", "192.168.77.1:30083") == said("a", OUTSIDE)));
    assert_eq!(bed.ask("out", "192.168.77.1:30084"), Err(TimedOut));
    assert_eq!(bed.ask("b", "10.96.0.14:80"), Err(TimedOut));
    assert_eq!(bed.ask("out", "192.168.99.9:80"), said("b", "10.88.1.1"));

    // A client stays where it is, by whatever way it comes.
    assert_eq!(bed.answerers("b", "10.96.0.15:80").len(), 1);
    assert_eq!(bed.answerers("out", "192.168.77.1:30085").len(), 1);
    let chosen = bed.answerers("a", "10.96.0.15:80");

    // A UDP client that goes on sending is sent on to the endpoint that is left.
    let socket = bed.udp("node");
    let ask = |socket: &UdpSocket| {
        socket.send_to(b"?", "10.96.0.16:80").unwrap();
        let mut answer = [0; 64];
        socket.recv(&mut answer).map(|length| String::from_utf8_lossy(&answer[..length]).into_owned()).ok()
    };
    assert_eq!(ask(&socket).as_deref(), Some("a 10.88.1.1"));
    endpoints(&api, "udp", &[B]);
    until(Some("b 10.88.1.1".to_owned()), || ask(&socket));

    // Established connections, affinity and rules outlive the proxy; the next one finds all as it should be.
    let mut open = bed.connect("b", "10.96.0.10:80");
    let before = (open.ask(), bed.table());
    drop(proxy);
    assert_eq!(open.ask(), before.0);
    endpoints(&api, "one", &[B]);
    let proxy = bed.proxy(client, config());
    until(said("b", "10.88.1.1"), || bed.ask("out", "10.96.0.11:80"));
    assert_eq!(open.ask(), before.0);
    assert_eq!(bed.answerers("a", "10.96.0.15:80"), chosen);
    endpoints(&api, "one", &[A]);
    until(said("a", "10.88.1.1"), || bed.ask("out", "10.96.0.11:80"));
    let rules = |table: &str| -> Vec<String> {
        let mut lines: Vec<String> =
            table.lines().filter(|line| !line.contains("expires")).map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(rules(&bed.table()), rules(&before.1));

    // As many endpoints as no Service had before need a chain of their own.
    endpoints(&api, "both", &[A, B, ELSEWHERE]);
    until(true, || bed.table().contains("chain endpoints-3"));

    // The last endpoint goes: clients are refused at once.
    endpoints(&api, "one", &[]);
    until(Err(ConnectionRefused), || bed.ask("b", "10.96.0.11:80"));
    api.remove("services", "n", "both");
    until(Err(TimedOut), || bed.ask("b", "10.96.0.10:80"));
    drop(proxy);
}

fn policy(api: &FakeApi, name: &str, app: &str, mut spec: Value) {
    spec["podSelector"] = json!({"matchLabels": {"app": app}});
    api.put("networkpolicies", json!({"metadata": {"namespace": "n", "name": name}, "spec": spec}));
}

#[test]
fn policies_hold() {
    let Some(bed) = Bed::new("p") else { return };
    let api = cluster();
    api.put("namespaces", json!({"metadata": {"name": "n"}}));
    let pod = |app: &str, address: &str| {
        let ips = if address.is_empty() { json!([]) } else { json!([{"ip": address}]) };
        api.put(
            "pods",
            json!({"metadata": {"namespace": "n", "name": app, "labels": {"app": app}},
            "spec": {"nodeName": "here", "containers": []}, "status": {"podIPs": ips}}),
        );
    };
    pod("a", A);
    // Its address is not known to the API yet.
    pod("b", "");
    let mut config = config();
    let gate = config.policies.clone().unwrap();
    config.health_address = None;
    config.metrics_address = None;
    let client = {
        let api = api.clone();
        move || api.client()
    };
    policy(&api, "closed", "b", json!({}));
    let proxy = bed.proxy(client.clone(), config.clone());

    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(gate.cover("n", "b", &[B.parse().unwrap()]));
    let b = format!("{B}:8080");
    assert_eq!(bed.ask("a", &b), Err(TimedOut), "the gate opens when the rules are there");
    assert_eq!(bed.ask("out", &b), Err(TimedOut));
    assert_eq!(bed.ask("node", &b), Ok("b 10.88.1.1".into()), "probes come from the node");
    assert_eq!(bed.ask("b", &format!("{A}:8080")), Ok(format!("a {B}")), "only what comes in is closed");
    pod("b", B);

    // Traffic that any policy allows passes, also through a Service.
    let from_a =
        json!({"ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "a"}}}], "ports": [{"port": 8080}]}]});
    policy(&api, "from-a", "b", from_a);
    until(Ok(format!("b {A}")), || bed.ask("a", &b));
    assert_eq!(bed.answerers("a", "10.96.0.10:80"), ["a", "b"]);
    assert_eq!(bed.ask("out", &b), Err(TimedOut));

    // Both ends must allow a new connection; one that is open goes on.
    let mut open = bed.connect("a", &b);
    let range = |cidr: &str| json!({"policyTypes": ["Egress"], "egress": [{"to": [{"ipBlock": {"cidr": cidr}}]}]});
    policy(&api, "out", "a", range("192.168.77.0/24"));
    until(Err(TimedOut), || bed.ask("a", &b));
    assert_eq!(open.ask(), Ok(format!("b {A}")));
    policy(&api, "out", "a", range("10.88.1.3/32"));
    until(Ok(format!("b {A}")), || bed.ask("a", &b));

    // No policy knows another address, so the bridge drops what a pod sends from one.
    bed.serve("out");
    let outside = format!("{OUTSIDE}:8080");
    bed.host("a", "address add 10.88.1.9/24 dev eth0");
    bed.host("a", "route replace default via 10.88.1.1 src 10.88.1.9");
    assert!(bed.ask("a", &outside).is_err());

    // A proxy that starts without masters leaves the rules as they are.
    drop(proxy);
    api.fail_all(Some(Fault::Refuse));
    let proxy = bed.proxy(client, config);
    assert_eq!(bed.ask("out", &b), Err(TimedOut));
    assert!(bed.ask("a", &outside).is_err());
    assert_eq!(bed.ask("a", &b), Ok(format!("b {A}")));
    api.fail_all(None);

    for name in ["closed", "from-a", "out"] {
        api.remove("networkpolicies", "n", name);
    }
    until(Ok(format!("b {OUTSIDE}")), || bed.ask("out", &b));
    until(Ok("out 10.88.1.9".into()), || bed.ask("a", &outside));
    drop(proxy);
}

/// The machine outside plays another node: its pods have addresses of their own, and others beyond it.
#[test]
fn pods_of_other_nodes_are_reached_by_routes() {
    let Some(bed) = Bed::new("r") else { return };
    bed.host("out", "addr add 10.88.2.1/24 dev lo");
    bed.host("out", "addr add 192.168.99.1/24 dev lo");
    bed.serve("out");
    let api = FakeApi::new();
    let node = |name: &str, address: &str, range: &str| {
        api.put(
            "nodes",
            json!({"metadata": {"name": name}, "spec": {"podCIDR": range},
                "status": {"addresses": [{"type": "InternalIP", "address": address}]}}),
        );
    };
    node("here", NODE, "10.88.1.0/24");
    node("other", OUTSIDE, "10.88.2.0/24");
    // Its range is outside the cluster's: a route to it would cut off the machine outside.
    node("stranger", "192.168.77.3", "192.168.99.0/25");
    bed.host("node", "route del default");
    bed.host("node", "route add 192.168.99.0/24 via 192.168.77.2");
    assert!(bed.ask("a", "10.88.2.1:8080").is_err());
    let client = api.clone();
    let cluster = vec!["10.88.0.0/16".parse().unwrap()];
    let routes = bed.run_on_node(move || routes::run(client.client(), vec![NODE.parse().unwrap()], cluster));
    until(Ok(format!("out {A}")), || bed.ask("a", "10.88.2.1:8080"));
    // Out of the cluster nobody knows the addresses of pods.
    until(Ok(format!("out {NODE}")), || bed.ask("a", "192.168.99.1:8080"));
    bed.host("out", "addr add 192.168.77.9/24 dev eth0");
    node("other", "192.168.77.9", "10.88.2.0/24");
    until(true, || bed.command("ip route show 10.88.2.0/24").unwrap().contains("via 192.168.77.9"));
    api.remove("nodes", "", "other");
    until(true, || bed.ask("a", "10.88.2.1:8080").is_err());
    drop(routes);
}

/// As that of a bond does at a failover, with `fail_over_mac=active`.
#[test]
fn a_floating_address_follows_a_change_of_the_hardware_address() {
    let Some(bed) = Bed::new("h") else { return };
    let open = |host| bed.inside(host, || FloatingAddress::open("192.168.77.100".parse().unwrap(), &[]).unwrap());
    let (holder, neighbour) = (open("node"), open("out"));
    bed.inside("node", || holder.announce().unwrap());
    bed.host("node", "link set out address 02:00:00:00:00:07");
    bed.inside("node", || holder.announce().unwrap());
    until(Some([2, 0, 0, 0, 0, 7]), || neighbour.rival());
    assert_eq!(holder.rival(), None);
}
