//! Pod traffic across a router.

use std::{
    io::ErrorKind::{HostUnreachable, TimedOut},
    net::{SocketAddr, UdpSocket},
};

use serde_json::json;

use crate::{
    site::{MASTER, Machine, Site, W2, W3, W4},
    until,
};

/// TCP's timestamps take this much of each segment.
const OPTIONS_BYTES: u32 = 12;

#[test]
fn pods_and_masters_reach_pods_across_a_router_and_leave_nothing_behind() {
    let Some(site) = Site::new("v", &[W2, W3, W4, MASTER]) else { return };
    site.bed.shell(W4.name, "ip link set eth0 mtu 1400");
    let running = [W2, W3, W4, MASTER].map(|machine| site.routes(machine, false));
    for (from, to) in [(W2, W3), (W2, W4), (W4, W3)] {
        site.reaches(from.pod.unwrap(), &from.pod_addresses(), to);
        site.reaches(from.name, &from.addresses(), to);
        site.reaches(MASTER.name, &MASTER.addresses()[..1], to);
    }
    // Connections that a pod opens to a master need no tunnel.
    site.bed.serve(MASTER.name);
    assert_eq!(site.bed.ask("p2", "192.168.3.5:8080"), Ok("m5 192.168.1.2".into()));

    // Pods keep their MTU of 1500, and the smaller side of a tunnel decides.
    let segments = |to: Machine| to.pod_addresses().map(|at| site.echo("p2", to.pod.unwrap(), at) + OPTIONS_BYTES);
    assert_eq!((segments(W3), segments(W4)), ([1460, 1440], [1400 - 50 - 40, 1400 - 70 - 60]));
    assert_eq!(site.echo(MASTER.name, "p4", W4.pod_addresses()[0]) + OPTIONS_BYTES, 1400 - 50 - 40);
    for (from, to) in W4.pod_addresses().into_iter().zip(W2.pod_addresses()) {
        let socket = site.bed.inside("p4", || UdpSocket::bind((from, 0)).unwrap());
        let server = site.bed.inside("p2", || UdpSocket::bind((to, 0)).unwrap());
        server.set_nonblocking(true).unwrap();
        until(Some(1400), || {
            socket.send_to(&[0; 1400], server.local_addr().unwrap()).unwrap();
            server.recv(&mut [0; 2000]).ok()
        });
    }

    site.api.remove("nodes", "", W4.name);
    until(false, || ["192.168.2.4", "fd00:2::4", "10.88.4.", "vx6"].iter().any(|it| site.state(W2).contains(it)));
    site.reaches(MASTER.name, &MASTER.addresses()[..1], W2);
    // One link is left, with only what 0.2.0 knows and maintains.
    site.api.remove("endpointslices", "default", "kubernetes");
    let flat = "table ip keelstone-pods table ip6 keelstone-pods 10.88.3.0/24 via 192.168.1.3 dev eth0 \
                fd88:0:0:3::/64 via fd00:1::3 dev eth0 metric 1024 pref medium";
    until(flat.to_owned(), || site.state(W2).split_whitespace().collect::<Vec<_>>().join(" "));
    drop(running);
    for machine in [W2, W4, MASTER] {
        site.clean_up(machine);
        assert_eq!(site.state(machine), "");
    }
}

#[test]
fn services_and_network_policies_work_through_the_tunnel() {
    let Some(site) = Site::new("y", &[W2, W3, W4, MASTER]) else { return };
    let _routes = [W2, W3, W4, MASTER].map(|machine| site.routes(machine, false));
    let _proxies = [W2, W4].map(|machine| site.proxy(machine));
    crate::service(&site.api, "web", "10.96.0.10", json!({"nodePort": 30080}));
    crate::endpoints(&site.api, "web", &["10.88.4.2"]);
    until(Ok("p4 10.88.2.2".into()), || site.bed.ask("p2", "10.96.0.10:80"));
    for (client, address) in [("w2", "10.96.0.10:80"), ("router", "192.168.1.2:30080"), ("m5", "192.168.1.2:30080")] {
        until(Ok("p4 192.168.1.2".into()), || site.bed.ask(client, address));
    }

    site.api.put("namespaces", json!({"metadata": {"name": "n"}}));
    for machine in [W2, W3, W4] {
        let (name, address) = (machine.pod.unwrap(), machine.pod_addresses()[0]);
        let metadata = json!({"namespace": "n", "name": name, "labels": {"name": name}});
        let status = json!({"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]});
        let spec = json!({"nodeName": machine.name, "containers": []});
        site.api.put("pods", json!({"metadata": metadata, "spec": spec, "status": status}));
    }
    let from = json!([{"podSelector": {"matchLabels": {"name": "p2"}}}, {"ipBlock": {"cidr": "192.168.3.5/32"}}]);
    let selector = json!({"matchLabels": {"name": "p4"}});
    let spec = json!({"podSelector": selector, "policyTypes": ["Ingress"], "ingress": [{"from": from}]});
    site.api.put("networkpolicies", json!({"metadata": {"namespace": "n", "name": "web"}, "spec": spec}));
    until(Err(TimedOut), || site.bed.ask("p3", "10.88.4.2:8080"));
    site.reaches("p2", &W2.pod_addresses()[..1], W4);
    site.reaches(MASTER.name, &MASTER.addresses()[..1], W4);
}

#[test]
fn vxlan_passes_a_link_that_checks_source_addresses() {
    let Some(site) = Site::new("a", &[W2, W3]) else { return };
    let check = "table inet link { chain in { type filter hook prerouting priority -400; \
                 iifname eth0 ip saddr 10.88.0.0/16 drop; iifname eth0 ip6 saddr fd88::/48 drop; }; }";
    let direct = [W2, W3].map(|machine| site.routes(machine, false));
    site.reaches("p2", &W2.pod_addresses(), W3);
    [W2, W3].iter().for_each(|machine| drop(site.bed.shell(machine.name, &format!("nft '{check}'"))));
    assert_eq!(site.bed.ask("p2", "10.88.3.2:8080"), Err(TimedOut));
    drop(direct);
    let _tunneled = [W2, W3].map(|machine| site.routes_with(machine, |config| config.always_vxlan(true)));
    site.reaches("p2", &W2.pod_addresses(), W3);
    site.reaches(W3.name, &W3.addresses(), W2);
}

/// A VXLAN packet for w4, with a UDP packet from w2's pod to `port` of w4's pod.
fn vxlan_packet(port: u16, payload: u8) -> Vec<u8> {
    let mut ip = vec![0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0, 10, 88, 2, 2, 10, 88, 4, 2];
    let sum: u32 = ip.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    ip[10..12].copy_from_slice(&(!((sum & 0xffff) + (sum >> 16)) as u16).to_be_bytes());
    let (vxlan, ethernet) = ([8, 0, 0, 0, 0, 0x1d, 0x50, 0], [2, 0, 192, 168, 2, 4, 2, 0, 192, 168, 1, 2, 8, 0]);
    [&vxlan[..], &ethernet, &ip, &[0, 9], &port.to_be_bytes(), &[0, 9, 0, 0, payload]].concat()
}

#[test]
fn only_the_machines_of_the_cluster_can_send_into_the_tunnel() {
    let Some(site) = Site::new("i", &[W2, W4]) else { return };
    let _running = [W2, W4].map(|machine| (site.routes(machine, false), site.proxy(machine)));
    site.reaches("p2", &W2.pod_addresses()[..1], W4);
    // A Service of the test's own that leads to the tunnel's port.
    crate::service(&site.api, "udp", "10.96.0.10", json!({"nodePort": 30080}));
    let metadata = json!({"namespace": "n", "name": "udp", "labels": {"kubernetes.io/service-name": "udp"}});
    let (endpoints, ports) = (json!([{"addresses": ["192.168.2.4"]}]), json!([{"port": 4789, "protocol": "UDP"}]));
    let slice = json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints, "ports": ports});
    site.api.put("endpointslices", slice);
    for machine in [W2, W4] {
        until(true, || site.bed.shell(machine.name, "nft list table ip keelstone || true").contains(". 4789"));
    }
    // Only the tunnel's own rules are to stop a pod that uses another address.
    site.bed.shell("w4", "for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$file; done");
    site.bed.shell("p4", "ip address add 192.168.1.2/32 dev eth0");

    let pod = site.bed.udp("p4");
    let send = |host: &str, from: &str, to: &str, payload: u8| {
        let socket = site.bed.inside(host, || UdpSocket::bind((from, 0)).unwrap());
        let packet = vxlan_packet(pod.local_addr().unwrap().port(), payload);
        socket.send_to(&packet, to.parse::<SocketAddr>().unwrap()).unwrap();
    };
    send("router", "192.168.2.1", "192.168.2.4:4789", 1);
    send("p2", "10.88.2.2", "192.168.2.4:4789", 2);
    send("p2", "10.88.2.2", "10.96.0.10:80", 3);
    send("p2", "10.88.2.2", "192.168.2.4:30080", 4);
    send("p2", "10.88.2.2", "10.88.4.1:4789", 5);
    send("p4", "10.88.4.2", "192.168.2.4:4789", 6);
    send("p4", "192.168.1.2", "192.168.2.4:4789", 7);
    let receive = || {
        let mut payload = [0];
        pod.recv(&mut payload).ok().map(|_| payload[0])
    };
    assert_eq!(receive(), None);
    until(Some(8), || {
        send("w2", "192.168.1.2", "192.168.2.4:4789", 8);
        receive()
    });
}

#[test]
fn a_master_leaves_the_network_to_the_agent_on_its_machine() {
    let Some(site) = Site::new("b", &[W2, W3, MASTER]) else { return };
    let _running = [W2, W3, MASTER].map(|machine| site.routes(machine, false));
    site.reaches(MASTER.name, &MASTER.addresses()[..1], W2);
    until(true, || site.state(W2).contains("ip6 keelstone-pods"));
    let before = site.state(W2);
    // It does not follow the other masters, so it would remove the tunnel to them.
    let _master = site.routes(Machine { pod: None, ..W2 }, false);
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(site.state(W2), before);
}

/// The other node has no key, so this holds on kernels with and without WireGuard.
#[test]
fn encryption_never_falls_back_to_plain_routes() {
    let Some(site) = Site::new("e", &[W2, W3, W4]) else { return };
    let [plain, _others @ ..] = [W2, W3, W4].map(|machine| site.routes(machine, false));
    site.reaches("p2", &W2.pod_addresses(), W3);
    site.reaches("p2", &W2.pod_addresses(), W4);
    drop(plain);
    let _encrypted = site.routes(W2, true);
    until(false, || ["via", "vx"].iter().any(|it| site.state(W2).contains(it)));
    for address in ["10.88.3.2:8080", "[fd88:0:0:4::2]:8080", "10.88.99.2:8080"] {
        until(Err(HostUnreachable), || site.bed.ask("w2", address));
    }
    assert!(site.bed.ask("p2", "10.88.3.2:8080").is_err());
    let has_wireguard = site.bed.shell("router", "! ip link add probe type wireguard || echo yes") == "yes\n";
    let is_told = |event: &serde_json::Value| event.to_string().contains("the kernel has no WireGuard");
    until(!has_wireguard, || site.api.all("events").iter().any(is_told));
}
