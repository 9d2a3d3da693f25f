//! No way leads past the check of a body against the kind of its URL, for any resource that there is.

use crate::support::{TestServer, admin};
use bytes::Bytes;
use http::Request;
use keelstone_resources::all;

#[tokio::test(start_paused = true)]
async fn a_kind_that_cannot_be_checked_is_refused_everywhere() {
    let server = TestServer::start().await;
    let mut paths = 0;
    for resource in all() {
        let info = resource.info();
        let group = if info.group.is_empty() { "api".to_owned() } else { format!("apis/{}", info.group) };
        let namespace = if info.namespaced { "namespaces/default/" } else { "" };
        let base = format!("/{group}/{}/{namespace}{}", info.version, info.plural);
        let mut writes = Vec::new();
        if info.verbs.contains(&"create") {
            writes.push(("POST", base.clone()));
        }
        if info.verbs.contains(&"update") {
            writes.push(("PUT", format!("{base}/a")));
        }
        // Requests that are passed on to a node, and the options of streams, have no such bodies.
        for subresource in info.subresources.iter().filter(|subresource| !subresource.kind.ends_with("Options")) {
            let path = format!("{base}/a/{}", subresource.name);
            let of = |verb: &&str| match *verb {
                "create" => Some(("POST", path.clone())),
                "update" => Some(("PUT", path.clone())),
                _ => None,
            };
            writes.extend(subresource.verbs.iter().filter_map(of));
        }
        for (method, path) in writes {
            for body in [r#"{"kind":1}"#, r#"{"apiVersion":{}}"#, r#"{"kind":"Nothing","metadata":{"name":"a"}}"#] {
                let request = Request::builder().method(method).uri(&path).body(Bytes::from(body)).unwrap();
                let (code, _, answer) = server.send(admin(), request).await;
                assert_eq!(code, 400, "{method} {path} {body}: {}", String::from_utf8_lossy(&answer));
            }
            paths += 1;
        }
    }
    assert!(paths > 40, "{paths}");
    server.stop().await;
}

/// With a search for each port, this takes minutes.
#[tokio::test(start_paused = true)]
async fn a_dry_run_with_more_node_ports_than_there_are_fails_as_the_real_one_would() {
    let server = TestServer::start().await;
    for (count, expected) in [(2_768, 201), (2_769, 500), (20_000, 500)] {
        let ports: Vec<_> =
            (1..=count).map(|port| serde_json::json!({"name": format!("p{port}"), "port": port})).collect();
        let service = serde_json::json!({"metadata": {"name": "s"}, "spec": {"type": "NodePort", "ports": ports}});
        let (code, _) = server.json(admin(), "POST", "/api/v1/namespaces/default/services?dryRun=All", &service).await;
        assert_eq!(code, expected, "{count}");
    }
    server.stop().await;
}
