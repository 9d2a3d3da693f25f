//! The whole service on loopback, asked by `dig`, with an API in memory and resolvers of its own.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts programs, and takes what ports are free

mod bed;
mod entries;
#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;
mod outside;
#[path = "../../../../store/client/tests/common/ports.rs"]
mod ports;
mod resolver;

use std::time::Duration;

use bed::{Bed, eventually};
use fake::Fault;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn names_follow_the_masters_and_outlive_them() {
    let folder = tempfile::tempdir().unwrap();
    let slice = |address: &str| {
        json!({"metadata": {"namespace": "shop", "name": "db-1", "labels": {"kubernetes.io/service-name": "db"}},
            "addressType": "IPv4", "endpoints": [{"addresses": [address], "hostname": "db-0"}],
            "ports": [{"name": "sql", "port": 5432, "protocol": "TCP"}]})
    };
    let bed = Bed::start_with(folder.path(), vec![], |api| {
        api.put("namespaces", json!({"metadata": {"name": "shop"}}));
        let headless = json!({"clusterIP": "None", "ports": [{"name": "sql", "port": 5432, "protocol": "TCP"}]});
        api.put("services", json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": headless}));
        api.put("endpointslices", slice("10.88.0.5"));
    });
    let bed = bed.await;
    eventually(|| async { bed.dig("db-0.db.shop.svc.cluster.local").await == "10.88.0.5\n" }).await;
    assert_eq!(
        bed.dig("_sql._tcp.db.shop.svc.cluster.local SRV").await,
        "0 100 5432 db-0.db.shop.svc.cluster.local.\n"
    );
    assert_eq!(bed.dig("-x 10.88.0.5").await, "db-0.db.shop.svc.cluster.local.\n");

    // Without masters the last state stays, also for a server that starts anew.
    bed.state_has("10.88.0.5").await;
    bed.api.fail_all(Some(Fault::Refuse));
    bed.api.break_watches();
    assert_eq!(bed.dig("db.shop.svc.cluster.local").await, "10.88.0.5\n");
    let bed = bed.restart(folder.path()).await;
    eventually(|| async { bed.dig("db.shop.svc.cluster.local").await == "10.88.0.5\n" }).await;
    assert_eq!(bed.http("/ready").await, "200");

    // They come back with another one.
    bed.api.put("endpointslices", slice("10.88.0.6"));
    bed.api.fail_all(None);
    eventually(|| async { bed.dig("db.shop.svc.cluster.local").await == "10.88.0.6\n" }).await;
    bed.service("web", json!({"clusterIP": "10.96.0.20"}));
    eventually(|| async { bed.dig("web.shop.svc.cluster.local").await == "10.96.0.20\n" }).await;
    bed.api.remove("services", "shop", "web");
    eventually(|| async { bed.status("web.shop.svc.cluster.local").await == "NXDOMAIN" }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_does_not_deny_a_service_that_is_newer_than_the_saved_state() {
    let folder = tempfile::tempdir().unwrap();
    let shop = |api: &fake::FakeApi| drop(api.put("namespaces", json!({"metadata": {"name": "shop"}})));
    let bed = Bed::start_with(folder.path(), vec![], shop).await;
    bed.state_has("shop").await;
    bed.service("web", json!({"clusterIP": "10.96.0.20"}));
    // The first list takes longer than the first question.
    (0..3).for_each(|_| bed.api.fail_next(http::Method::GET, Fault::Unavailable));
    let bed = bed.restart(folder.path()).await;
    assert_eq!(bed.dig("web.shop.svc.cluster.local").await, "10.96.0.20\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_any_state_nothing_is_said_not_to_exist() {
    let folder = tempfile::tempdir().unwrap();
    let bed = Bed::start_with(folder.path(), vec![], |api| api.fail_all(Some(Fault::Refuse))).await;
    assert_eq!(bed.status("web.shop.svc.cluster.local").await, "SERVFAIL");
    assert_eq!((bed.http("/ready").await.as_str(), bed.http("/health").await.as_str()), ("503", "200"));
    bed.api.fail_all(None);
    eventually(|| async { bed.http("/ready").await == "200" }).await;
    assert_eq!(bed.status("web.shop.svc.cluster.local").await, "NXDOMAIN");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_takes_several_questions() {
    let folder = tempfile::tempdir().unwrap();
    let bed = Bed::start(folder.path(), vec![]).await;
    bed.api.put("namespaces", json!({"metadata": {"name": "shop"}}));
    for n in 1..=9 {
        bed.service(&format!("s{n}"), json!({"clusterIP": format!("10.96.0.{n}")}));
    }
    eventually(|| async { bed.dig("s9.shop.svc.cluster.local").await == "10.96.0.9\n" }).await;
    let names: Vec<String> = (1..=9).map(|n| format!("s{n}.shop.svc.cluster.local")).collect();
    let answers = bed.dig(&format!("+tcp +keepopen {}", names.join(" "))).await;
    assert_eq!(answers, (1..=9).map(|n| format!("10.96.0.{n}\n")).collect::<String>());

    // Sent at once, answered each.
    let answers = bed.by_one_connection(&names).await;
    assert_eq!(answers, 9);
    // Half a question and no more: the connection is not waited for by others.
    let _open = bed.half_a_question().await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(bed.dig("+tcp s1.shop.svc.cluster.local").await, "10.96.0.1\n");
}
