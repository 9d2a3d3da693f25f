//! What a server tells of itself: health checks, metrics, status and flags.

use crate::support::{TestServer, admin};
use bytes::Bytes;
use http::Request;
use keelstone_access::User;
use serde_json::{Value, json};

/// The code, the content type and the body.
async fn get(server: &TestServer, path: &str, accept: &str) -> (u16, String, String) {
    let request = Request::get(path).header("accept", accept).body(Bytes::new()).unwrap();
    let (code, headers, body) = server.send(admin(), request).await;
    (code, headers["content-type"].to_str().unwrap().to_owned(), String::from_utf8_lossy(&body).into_owned())
}

#[tokio::test(start_paused = true)]
async fn the_reason_is_withheld_from_strangers() {
    let server = TestServer::start().await;
    server.kv.set_down(true);
    for (who, line) in
        [(User::anonymous(), "[-]etcd failed: reason withheld\n"), (admin(), "[-]etcd failed: etcdserver: no leader\n")]
    {
        let (code, _, text) = server.send(who, Request::get("/readyz?verbose").body(Bytes::new()).unwrap()).await;
        let text = String::from_utf8_lossy(&text).into_owned();
        assert!(code == 500 && text.contains(line), "{text}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn checks_have_the_names_of_kubernetes_and_their_results_are_counted() {
    let server = TestServer::start().await;
    for endpoint in ["healthz", "livez", "readyz"] {
        for check in ["log", "etcd", "poststarthook/rbac/bootstrap-roles", "autoregister-completion"] {
            assert_eq!(get(&server, &format!("/{endpoint}/{check}"), "").await.0, 200, "{endpoint} {check}");
        }
    }
    server.kv.set_down(true);
    for (path, code) in [("/readyz", 500), ("/readyz?exclude=etcd", 200), ("/livez", 200), ("/healthz", 200)] {
        assert_eq!(get(&server, path, "").await.0, code, "{path}");
    }
    let (_, _, text) = get(&server, "/metrics/slis", "").await;
    for sample in [
        r#"kubernetes_healthcheck{name="etcd",type="readyz"} 0"#,
        r#"kubernetes_healthcheck{name="etcd",type="livez"} 1"#,
        r#"kubernetes_healthchecks_total{name="etcd",status="error",type="readyz"} 1"#,
        r#"kubernetes_healthchecks_total{name="etcd",status="success",type="readyz"} 1"#,
    ] {
        assert!(text.lines().any(|line| line == sample), "{sample}\n{text}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn metrics_are_protobuf_only_for_a_client_that_wants_it_most() {
    let server = TestServer::start().await;
    let protobuf = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited";
    for (accept, wanted) in [
        (format!("{protobuf};q=0.6,application/openmetrics-text;q=0.7,text/plain;q=0.3"), "application/vnd.google"),
        (format!("{protobuf};q=0.2,text/plain;version=0.0.4;q=0.3"), "text/plain"),
        ("application/vnd.google.protobuf".to_owned(), "text/plain"),
        (String::new(), "text/plain"),
    ] {
        let (code, content_type, body) = get(&server, "/metrics", &accept).await;
        assert!(code == 200 && content_type.starts_with(wanted), "{accept}: {content_type}");
        assert_eq!(body.contains("apiserver_request_duration_seconds_bucket"), wanted == "text/plain");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn status_and_flags_are_text_or_objects() {
    let server = TestServer::start().await;
    server.running.show_flags([("name".to_owned(), "m1".to_owned())].into());
    assert!(get(&server, "/statusz", "").await.2.contains("\nEmulation version: 1.37\n"));
    assert!(get(&server, "/flagz", "application/json, */*").await.2.ends_with("\nname=m1\n"));
    assert_eq!(get(&server, "/statusz", "application/json").await.0, 406);
    for (kind, field, wanted) in
        [("Statusz", "emulationVersion", json!("1.37")), ("Flagz", "flags", json!({"name": "m1"}))]
    {
        let accept = format!("application/json;as={kind};g=config.k8s.io;v=v1beta1");
        let (_, _, body) = get(&server, &format!("/{}", kind.to_lowercase()), &accept).await;
        let object: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(
            [&object["apiVersion"], &object["kind"], &object[field]],
            [&json!("config.k8s.io/v1beta1"), &json!(kind), &wanted]
        );
    }
    server.stop().await;
}
