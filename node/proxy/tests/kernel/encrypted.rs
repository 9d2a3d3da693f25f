//! Pod traffic through the kernel's WireGuard.

use std::time::Instant;

use crate::{
    site::{MASTER, Machine, Site, W2, W3, W4},
    until,
};

/// The router hides w4's subnet behind its own address, and lets nobody connect to it.
const NAT: &str = "table inet nat {
    chain out { type nat hook postrouting priority 100; iifname net2 masquerade fully-random; }
    chain in { type filter hook forward priority 0; oifname net2 ct state new drop; }
}";
/// Counts what a machine sends in the clear, apart from what finds its neighbours.
const PLAIN: &str = "table inet plain { chain out { type filter hook postrouting priority 500;
    oifname eth0 udp sport != 51875 counter; oifname eth0 meta l4proto tcp counter; }; }";

#[test]
#[ignore = "needs a kernel with WireGuard: make e2e-wireguard"]
fn pods_masters_and_a_worker_behind_nat_talk_only_through_wireguard() {
    let all = [W2, W3, W4, MASTER];
    let Some(site) = Site::new("w", &all) else { return };
    site.bed.shell("router", &format!("nft '{NAT}'"));
    all.iter().for_each(|machine| drop(site.bed.shell(machine.name, &format!("nft '{PLAIN}'"))));
    let key = |machine: Machine| {
        let node = site.api.get("nodes", "", machine.name).unwrap();
        node["metadata"]["annotations"]["keelstone.io/wireguard-key"].as_str().map(str::to_owned)
    };
    let check = || {
        for (from, to) in [(W2, W3), (W4, W2), (W3, W4)] {
            site.reaches(from.pod.unwrap(), &from.pod_addresses(), to);
            site.reaches(from.name, &from.addresses(), to);
            site.reaches(MASTER.name, &MASTER.addresses()[..1], to);
        }
    };
    let running = all.map(|machine| site.routes(machine, true));
    until(true, || all.iter().all(|machine| site.state(*machine).contains("unreachable 10.88.0.0/16")));
    check();
    assert_eq!(W4.pod_addresses().map(|address| site.echo("p2", "p4", address) + 12), [1440 - 40, 1440 - 60]);

    // A restart keeps a key, unless it is old.
    let before = [W2, W3, W4].map(key);
    drop(running);
    for machine in [W3, W4, MASTER] {
        site.bed.shell(machine.name, "ip link set keelstone-wg alias key-since-0");
    }
    let running = all.map(|machine| site.routes(machine, true));
    until([true, false, false], || [0, 1, 2].map(|n| key(all[n]) == before[n]));
    let rotated = Instant::now();
    check();
    println!("all connections were checked {:?} after three machines had rotated their keys", rotated.elapsed());
    for machine in all {
        let counted = site.bed.shell(machine.name, "nft list table inet plain");
        assert_eq!(counted.matches("counter packets 0 ").count(), 2, "{}: {counted}", machine.name);
    }

    // A Node that is deleted is shut out, although it still has its key.
    let [w2, w3, others @ ..] = running;
    drop(w3);
    site.api.remove("nodes", "", W3.name);
    until(true, || site.bed.ask("p3", "10.88.2.2:8080").is_err());
    site.clean_up(W3);
    assert_eq!(site.state(W3), "");

    drop((w2, others));
    site.bed.shell("router", "nft delete table inet nat");
    let _plain = [W2, W4].map(|machine| site.routes(machine, false));
    until([None, None], || [W2, W4].map(key));
    site.reaches("p2", &W2.pod_addresses(), W4);
    assert!(!site.state(W2).contains("wg") && !site.state(W2).contains("unreachable"));
}
