//! The key of a worker's service proxy reads of other nodes' pods only what network policies need.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    old_grant::{put, start},
    support::{TestServer, admin, user},
};

const PODS: &str = "/api/v1/namespaces/default/pods";
const SECRET: &str = "hunter2";

async fn fill(server: &TestServer) {
    server.create("/api/v1/namespaces/default/serviceaccounts", &json!({"metadata": {"name": "default"}})).await;
    let container = json!({"name": "c", "image": SECRET, "args": [SECRET], "env": [{"name": "A", "value": SECRET}],
        "ports": [{"name": "http", "containerPort": 80}]});
    let metadata = json!({"name": "p", "labels": {"app": "web"}, "annotations": {"a": SECRET}});
    server.create(PODS, &json!({"metadata": metadata, "spec": {"nodeName": "w2", "containers": [container]}})).await;
    let address = json!([{"op": "add", "path": "/status/podIP", "value": "10.1.0.5"}]);
    assert_eq!(server.json(admin(), "PATCH", &format!("{PODS}/p/status"), &address).await.0, 200);
}

async fn read(server: &TestServer, path: &str, accept: &str) -> (u16, String) {
    let request = Request::get(path).header("accept", accept).body(Bytes::new()).unwrap();
    let (code, _, body) = server.send(user("system:kube-proxy", "keelstone:worker:w1"), request).await;
    (code, String::from_utf8_lossy(&body).into_owned())
}

#[tokio::test(start_paused = true)]
async fn no_form_of_a_list_or_watch_shows_more() {
    let server = TestServer::start().await;
    fill(&server).await;
    for path in [
        "/api/v1/pods?",
        "/api/v1/pods?watch=true&timeoutSeconds=1",
        "/api/v1/watch/namespaces/default/pods/p?timeoutSeconds=1",
    ] {
        for accept in
            ["application/json", "application/vnd.kubernetes.protobuf", "application/json;as=Table;g=meta.k8s.io;v=v1"]
        {
            let (code, text) = read(&server, &format!("{path}&includeObject=Object"), accept).await;
            assert!(code == 200 && text.contains("10.1.0.5") && !text.contains(SECRET), "{path} {accept}: {text}");
        }
    }
    let list: Value = serde_json::from_str(&read(&server, PODS, "*/*").await.1).unwrap();
    let whole = server.json(admin(), "GET", &format!("{PODS}/p"), &Value::Null).await.1;
    assert!(whole.to_string().contains(SECRET));
    for pointer in [
        "/metadata/resourceVersion",
        "/metadata/uid",
        "/metadata/labels",
        "/spec/nodeName",
        "/spec/containers/0/ports",
        "/status/phase",
    ] {
        assert_eq!(list["items"][0].pointer(pointer), Some(whole.pointer(pointer).unwrap()), "{pointer}");
    }
    assert_eq!(read(&server, &format!("{PODS}/p"), "*/*").await.0, 403);
    assert_eq!(server.json(user("somebody", ""), "GET", PODS, &Value::Null).await.0, 403);
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_right_to_whole_pods_goes_with_the_last_master_of_an_earlier_release() {
    let kv = MemoryKv::new();
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "keelstone:network-policies", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"},
        "rules": [{"verbs": ["list", "watch"], "apiGroups": [""], "resources": ["pods"]}],
    });
    put(&kv, "rbac.authorization.k8s.io", "clusterroles", "keelstone:network-policies", role).await;
    // The master was rolled back, and has renewed its lease since it was annotated.
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {
            "name": "apiserver-m2", "namespace": "kube-system",
            "labels": {"apiserver.kubernetes.io/identity": "kube-apiserver"},
            "annotations": {"keelstone.io/write-keys": "[]", "keelstone.io/annotated-at": "2026-01-01T00:00:00.000000Z"},
        },
        "spec": {"holderIdentity": "apiserver-m2", "renewTime": "2026-01-01T00:01:00.000000Z"},
    });
    put(&kv, "coordination.k8s.io", "leases", "kube-system/apiserver-m2", lease).await;
    let server = start(kv).await;
    fill(&server).await;
    // It is gone once its lease has not been renewed for ten seconds.
    for (wait_s, is_whole) in [(5, true), (15, false)] {
        sleep(Duration::from_secs(wait_s)).await;
        let (code, text) = read(&server, PODS, "*/*").await;
        assert_eq!((code, text.contains(SECRET)), (200, is_whole));
    }
    server.stop().await;
}
