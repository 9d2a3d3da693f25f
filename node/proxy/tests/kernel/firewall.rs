//! A node whose firewall drops by default, as with Docker or ufw.

use std::io::ErrorKind::TimedOut;

use serde_json::json;

use super::{A, B, NODE, OUTSIDE, bed::Bed, cluster, config, endpoints, policy, service, until};

fn pods_get_through(program: &str) {
    let Some(bed) = Bed::new(program) else { return };
    if let Err(why) = bed.command(&format!("{program} -S")) {
        return keelstone_skip::test(why);
    }
    let firewall = |words: &str| bed.command(&format!("{program} {words}")).unwrap();
    for words in ["-P FORWARD DROP", "-P INPUT DROP", "-A FORWARD -d 192.168.77.9 -j DROP"] {
        firewall(words);
    }
    let before = firewall("-S");
    bed.serve("out");
    bed.serve("node");
    let outside = format!("{OUTSIDE}:8080");
    assert_eq!(bed.ask("a", &outside), Err(TimedOut));

    let api = cluster();
    service(&api, "host", "10.96.0.20", json!({}));
    endpoints(&api, "host", &[NODE]);
    let client = api.clone();
    let proxy = bed.proxy(move || client.client(), config());
    until(Ok(format!("out {A}")), || bed.ask("a", &outside));
    until(Ok(format!("a {B}")), || bed.ask("b", "10.96.0.11:80"));
    assert_eq!(bed.answerers("out", "192.168.77.1:30080"), ["a", "b"]);
    assert_eq!(bed.ask("a", "10.96.0.20:80"), Ok(format!("node {A}")));
    // As cluster DNS does, the node serves an address of the Services' range itself.
    bed.host("node", "address add 10.96.0.53/32 dev lo");
    assert_eq!(bed.ask("a", "10.96.0.53:8080"), Ok(format!("node {A}")));
    assert_eq!(bed.ask("a", &format!("{NODE}:8080")), Err(TimedOut), "the node's own ports stay closed");

    api.put("namespaces", json!({"metadata": {"name": "n"}}));
    let pod = json!({"metadata": {"namespace": "n", "name": "a", "labels": {"app": "a"}},
        "spec": {"nodeName": "here", "containers": []}, "status": {"podIPs": [{"ip": A}]}});
    api.put("pods", pod);
    policy(&api, "closed", "a", json!({}));
    until(Err(TimedOut), || bed.ask("b", "10.96.0.11:80"));

    drop(proxy);
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    bed.inside("node", || runtime().block_on(keelstone_proxy::clean_up())).unwrap();
    assert_eq!(firewall("-S"), before);
}

#[test]
fn pods_get_through_iptables_and_policies_still_hold() {
    pods_get_through("iptables");
}

#[test]
fn pods_get_through_the_older_kind_of_iptables() {
    pods_get_through("iptables-legacy");
}
