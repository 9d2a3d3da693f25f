//! The traces left behind by requests that no client should send.

use crate::support::{TestServer, admin, user};
use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};

const REQUESTS: usize = 10_000;
/// More than the server and this test make of served names, far less than one row for each request.
const ROWS_MAX: usize = 1000;

async fn rows(server: &TestServer) -> usize {
    let (code, _, text) = server.send(admin(), Request::get("/metrics").body(Bytes::new()).unwrap()).await;
    assert_eq!(code, 200);
    String::from_utf8_lossy(&text).lines().filter(|line| !line.starts_with('#') && !line.contains("_bucket{")).count()
}

#[tokio::test(start_paused = true)]
async fn invented_methods_and_paths_make_no_metrics_of_their_own() {
    let server = TestServer::start().await;
    for i in 0..REQUESTS {
        let (method, path) = match i % 5 {
            0 => (format!("M{i}"), "/api/v1/namespaces/default/pods/p".to_owned()),
            1 => ("GET".to_owned(), format!("/api/v1/namespaces/default/pods/p/s{i}")),
            2 => (format!("M{i}"), format!("/apis/g{i}/v{i}/r{i}/n/s{i}")),
            3 => (format!("M{i}"), format!("/p{i}")),
            _ => ("POST".to_owned(), format!("/api/v1/nodes/n/s{i}/r{i}")),
        };
        let who = if i % 2 == 0 { admin() } else { user("system:anonymous", "") };
        let request = Request::builder().method(method.as_str()).uri(path).body(Bytes::new()).unwrap();
        let (code, ..) = server.send(who, request).await;
        assert!((400..500).contains(&code), "{method}: {code}");
    }
    let rows = rows(&server).await;
    assert!(rows < ROWS_MAX, "{rows} rows");
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_method_that_is_called_like_a_verb_is_not_that_verb() {
    let server = TestServer::start().await;
    for method in ["LIST", "WATCH", "CREATE", "DELETECOLLECTION", "IMPERSONATE"] {
        let request = || Request::builder().method(method).uri("/api/v1/nodes/n").body(Bytes::new()).unwrap();
        assert_eq!(server.send(admin(), request()).await.0, 405, "{method}");
        assert_eq!(server.send(user("alice", ""), request()).await.0, 403, "{method}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_head_request_learns_the_length_alone() {
    let server = TestServer::start().await;
    for path in ["/version", "/api/v1/namespaces/default", "/nothing"] {
        let request = |method| Request::builder().method(method).uri(path).body(Bytes::new()).unwrap();
        let (code, _, body) = server.send(admin(), request("GET")).await;
        let (same, headers, none) = server.send(admin(), request("HEAD")).await;
        assert_eq!((same, none.len()), (code, 0), "{path}");
        assert_eq!(headers["content-length"], body.len().to_string(), "{path}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn rights_in_a_namespace_reach_no_cluster_scoped_resource() {
    let server = TestServer::start().await;
    let binding = json!({
        "metadata": {"name": "ann"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "ann"}],
    });
    server.create("/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings", &binding).await;
    let (get, body) = (
        async |path: &str| server.json(user("ann", ""), "GET", path, &Value::Null).await,
        json!({"metadata": {"name": "other"}}),
    );
    server.create("/api/v1/namespaces", &body).await;
    assert_eq!(get("/api/v1/namespaces/default").await.0, 200);
    let groups = get("/apis").await.1;
    let versions = groups["groups"].as_array().unwrap().iter().flat_map(|group| group["versions"].as_array().unwrap());
    let roots = versions.map(|version| format!("/apis/{}", version["groupVersion"].as_str().unwrap()));
    for root in roots.chain(["/api/v1".to_owned()]) {
        let list = get(&root).await.1;
        let scoped = list["resources"].as_array().unwrap().iter().filter(|resource| resource["namespaced"] == false);
        for resource in scoped.filter_map(|resource| resource["name"].as_str()).filter(|name| !name.contains('/')) {
            for (method, name) in
                [("GET", ""), ("POST", ""), ("GET", "/other"), ("PUT", "/other"), ("DELETE", "/other")]
            {
                let path = format!("{root}/namespaces/default/{resource}{name}");
                assert_eq!(server.json(user("ann", ""), method, &path, &body).await.0, 404, "{method} {path}");
            }
        }
    }
    server.stop().await;
}
