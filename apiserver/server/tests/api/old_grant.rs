//! Earlier releases bound the role `system:node` to all nodes, so that each could read every Secret. An upgrade takes that
//! back as soon as no master needs it.

use std::{sync::Arc, time::Duration};

use crate::support::{TOKEN_KEY, TestServer, admin, user};
use bytes::Bytes;
use http::Request;
use keelstone_apiserver::{ApiServer, ApiServerConfig};
use keelstone_env::Env;
use keelstone_machinery::gvk::GroupResource;
use keelstone_storage::{EtcdStorage, Storage, StorageConfig, StoreAccess, testing::MemoryKv};
use serde_json::{Value, json};

const BINDING: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:node";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/apiserver-m2";
const SECRETS: &str = "/api/v1/secrets";

/// Writes an object as a master would, without one.
pub async fn put(kv: &Arc<MemoryKv>, group: &str, resource: &str, key: &str, object: Value) {
    let access = StoreAccess::new(Env::os(), kv.clone());
    let resource = GroupResource { group: group.into(), resource: resource.into() };
    EtcdStorage::new(access, StorageConfig::new(resource)).create(key, object, None, false).await.unwrap();
}

/// A store with the role and the binding as earlier releases wrote them.
async fn old_store(annotations: Value) -> Arc<MemoryKv> {
    let kv = MemoryKv::new();
    let group = "rbac.authorization.k8s.io";
    let metadata = json!({
        "name": "system:node", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z",
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}, "annotations": annotations,
    });
    let role = json!({
        "apiVersion": format!("{group}/v1"), "kind": "ClusterRole", "metadata": metadata,
        "rules": [{"verbs": ["get", "list", "watch"], "apiGroups": [""], "resources": ["secrets"]}],
    });
    let binding = json!({
        "apiVersion": format!("{group}/v1"), "kind": "ClusterRoleBinding", "metadata": metadata,
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "system:node"},
        "subjects": [{"apiGroup": group, "kind": "Group", "name": "system:nodes"}],
    });
    put(&kv, group, "clusterroles", "system:node", role).await;
    put(&kv, group, "clusterrolebindings", "system:node", binding).await;
    kv
}

pub async fn start(kv: Arc<MemoryKv>) -> TestServer {
    let running = ApiServer::start(Env::os(), ApiServerConfig::new("m1", TOKEN_KEY), kv.clone()).await.unwrap();
    while !running.is_ready().await {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    TestServer { running, kv }
}

pub async fn ask(server: &TestServer, method: &str, url: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
    let request = Request::builder().method(method).uri(url).body(body).unwrap();
    let (code, _, body) = server.send(admin(), request).await;
    (code, serde_json::from_slice(&body).unwrap())
}

async fn is_bound(server: &TestServer) -> bool {
    let (code, binding) = ask(server, "GET", BINDING, &Value::Null).await;
    assert_eq!(code, 200, "{binding}");
    binding["subjects"].as_array().is_some_and(|subjects| !subjects.is_empty())
}

async fn node_lists_secrets(server: &TestServer) -> u16 {
    let request = Request::builder().uri(SECRETS).body(Bytes::new()).unwrap();
    server.send(user("system:node:n1", "system:nodes"), request).await.0
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_takes_the_grant_away() {
    let server = start(old_store(json!({"rbac.authorization.kubernetes.io/autoupdate": "true"})).await).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(!is_bound(&server).await);
    assert_eq!(node_lists_secrets(&server).await, 403);
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_master_of_an_earlier_release_still_needs_the_grant() {
    let kv = old_store(json!({"rbac.authorization.kubernetes.io/autoupdate": "true"})).await;
    let lease = |second: u32| {
        json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {
                "name": "apiserver-m2", "namespace": "kube-system",
                "labels": {"apiserver.kubernetes.io/identity": "kube-apiserver"},
                "annotations": {"keelstone.io/advertise-address": "10.0.0.2:6443"},
            },
            "spec": {"holderIdentity": "apiserver-m2", "renewTime": format!("2026-01-01T00:00:{second:02}.000000Z")},
        })
    };
    put(&kv, "coordination.k8s.io", "leases", "kube-system/apiserver-m2", lease(0)).await;
    let server = start(kv).await;
    for second in 1..30 {
        let (_, mut renewed) = ask(&server, "GET", LEASE, &Value::Null).await;
        renewed["spec"] = lease(second)["spec"].clone();
        assert_eq!(ask(&server, "PUT", LEASE, &renewed).await.0, 200);
        assert!(is_bound(&server).await, "second {second}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    // It is gone once its lease has not been renewed for ten seconds.
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert!(!is_bound(&server).await);
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_keeps_the_grant() {
    let server = start(old_store(json!({"rbac.authorization.kubernetes.io/autoupdate": "false"})).await).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(is_bound(&server).await);
    assert_eq!(node_lists_secrets(&server).await, 200);
    server.stop().await;
}
