use std::time::Duration;

use serde_json::json;

use crate::{
    bed::{Bed, eventually, free_port},
    resolver::{MANY, Resolver},
};

#[tokio::test(flavor = "multi_thread")]
async fn outside_names_are_asked_for_once() {
    let folder = tempfile::tempdir().unwrap();
    let resolver = Resolver::start().await;
    // Nobody is at the first address.
    let bed = Bed::start(folder.path(), vec![free_port(), resolver.at]).await;
    for _ in 0..3 {
        assert_eq!(bed.dig("plain.test").await, "192.0.2.1\n");
        assert_eq!(bed.dig("alias.test").await, "plain.test.\n192.0.2.1\n");
        assert_eq!(bed.status("gone.test").await, "NXDOMAIN");
    }
    assert_eq!(["plain.test", "alias.test", "gone.test"].map(|name| resolver.asked(name)), [1, 1, 1]);

    let at_once = (0..5).map(|_| bed.dig("slow.test"));
    assert_eq!(futures::future::join_all(at_once).await, ["192.0.2.1\n"; 5]);
    assert_eq!(resolver.asked("slow.test"), 1);

    // An answer that a packet cannot hold is asked for again over TCP, by us and by dig.
    assert_eq!(bed.dig("many.test").await.lines().count(), usize::from(MANY));
    assert_eq!(resolver.asked("many.test"), 2);

    assert_eq!(bed.dig("short.test").await, "192.0.2.2\n");
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(bed.dig("short.test").await, "192.0.2.2\n");
    assert_eq!(resolver.asked("short.test"), 2, "its time to live was over");

    bed.api.put("namespaces", json!({"metadata": {"name": "shop"}}));
    bed.service("out", json!({"type": "ExternalName", "externalName": "alias.test"}));
    eventually(|| async { bed.dig("out.shop.svc.cluster.local").await == "alias.test.\nplain.test.\n192.0.2.1\n" })
        .await;
    let metrics = bed.http_text("/metrics").await;
    assert!(metrics.contains("\r\ncontent-type: text/plain; version=0.0.4"), "Prometheus 3 needs the type: {metrics}");
    assert!(
        metrics.contains("coredns_cache_entries{server=\"dns://:53\",zones=\".\",view=\"\",type=\"denial\"} 1"),
        "{metrics}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_resolver_is_left_for_another() {
    let folder = tempfile::tempdir().unwrap();
    let silent = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let resolver = Resolver::start().await;
    let bed = Bed::start(folder.path(), vec![silent.local_addr().unwrap(), resolver.at]).await;
    assert_eq!(bed.dig("plain.test").await, "192.0.2.1\n");
    assert_eq!(bed.dig("other.test").await, "192.0.2.1\n");
    let mut packet = [0; 512];
    assert!(silent.try_recv(&mut packet).is_ok());
    assert!(silent.try_recv(&mut packet).is_err(), "the resolver that replied is queried first");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_resolvers_outside_names_fail() {
    let folder = tempfile::tempdir().unwrap();
    let bed = Bed::start(folder.path(), vec![]).await;
    assert_eq!(bed.status("plain.test").await, "SERVFAIL");
}
