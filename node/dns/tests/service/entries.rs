use keelstone_dns::Entries;
use serde_json::json;

use crate::{
    bed::{Bed, eventually, free_port},
    resolver::Resolver,
};

fn list<T: std::str::FromStr<Err = String>>(text: &str) -> Vec<T> {
    text.split(',').map(|entry| entry.parse().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_rewrites_and_stub_domains_are_served() {
    let folder = tempfile::tempdir().unwrap();
    let (usual, corp, lab) = (Resolver::start().await, Resolver::start().await, Resolver::start().await);
    let long = ["a".repeat(63), "a".repeat(63), "a".repeat(63)].join(".");
    let entries = Entries::new(
        &list("DB.corp=10.1.2.3,db.corp.=fd00::3,old.shop.svc.cluster.local=10.1.2.4"),
        &list(&format!(
            "shop.example=web.shop.svc.cluster.local,*.shop.example=*.shop.svc.cluster.local,sql.example=db.corp,\
             *.apps.test=gate.apps.test,*.test=*.again.test,*.long={long},*.longer=*.{long}"
        )),
        // Nobody is at the first address.
        &list(&format!("corp={},corp={},lab.corp={}", free_port(), corp.at, lab.at)),
    );
    let bed = Bed::start_with_entries(folder.path(), vec![usual.at], entries).await;
    bed.api.put("namespaces", json!({"metadata": {"name": "shop"}}));
    bed.service("web", json!({"clusterIPs": ["10.96.0.7"]}));
    bed.service("db", json!({"type": "ExternalName", "externalName": "sql.example"}));
    eventually(|| async { bed.dig("db.shop.svc.cluster.local").await == "sql.example.\ndb.corp.\n10.1.2.3\n" }).await;

    for (question, answer) in [
        ("dB.Corp", "10.1.2.3\n"),
        ("db.corp AAAA", "fd00::3\n"),
        ("old.shop.svc.cluster.local", "10.1.2.4\n"),
        ("shop.example", "web.shop.svc.cluster.local.\n10.96.0.7\n"),
        ("web.shop.example +tcp", "web.shop.svc.cluster.local.\n10.96.0.7\n"),
        ("a.b.apps.test", "gate.apps.test.\n192.0.2.1\n"),
        ("gate.apps.test", "192.0.2.1\n"),
        // The new name matches the rewrite too.
        ("plain.test", "plain.again.test.\n192.0.2.1\n"),
    ] {
        assert_eq!(bed.dig(question).await, answer, "{question}");
    }
    assert_eq!((bed.status("db.corp MX").await, bed.dig("db.corp MX").await), ("NOERROR".into(), String::new()));
    assert_eq!(bed.status("none.shop.example").await, "NXDOMAIN");
    let statuses = (bed.status(&format!("{long}.long")).await, bed.status(&format!("{long}.longer")).await);
    assert_eq!(statuses, ("NOERROR".into(), "NXDOMAIN".into()));

    for (name, asked) in [("corp", [0, 1, 0]), ("a.corp", [0, 1, 0]), ("a.lab.corp", [0, 0, 1]), ("acorp", [1, 0, 0])] {
        assert_eq!(bed.dig(name).await, "192.0.2.1\n");
        assert_eq!([&usual, &corp, &lab].map(|resolver| resolver.asked(name)), asked, "{name}");
    }
    assert_eq!(corp.asked("db.corp"), 0);
}
