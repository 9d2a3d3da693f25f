//! Decisions that must reflect an earlier write, although the master's caches lag behind the store.

use std::time::Duration;

use keelstone_env::Env;
use keelstone_storage::testing::MemoryKv;
use serde_json::{json, Value};

use crate::support::{admin, slow::SlowKv, start_on, user, TestServer};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";

/// A master with current caches, and one with lagging caches.
async fn masters() -> (TestServer, TestServer) {
    let lagging = TestServer::start_lagging().await;
    let running = start_on(Env::os(), lagging.kv.clone(), |config| config.name = "m2".into()).await;
    (TestServer { running, kv: lagging.kv.clone() }, lagging)
}

async fn set(server: &TestServer, url: &str, path: &str, value: Value) {
    let (code, answer) =
        server.json(admin(), "PATCH", url, &json!([{"op": "add", "path": path, "value": value}])).await;
    assert_eq!(code, 200, "{answer}");
}

#[tokio::test(start_paused = true)]
async fn an_eviction_respects_a_new_budget() {
    let (quick, lagging) = masters().await;
    let (pods, metadata) = ("/api/v1/namespaces/default/pods", json!({"name": "a"}));
    quick.create("/api/v1/namespaces/default/serviceaccounts", &json!({"metadata": {"name": "default"}})).await;
    quick.create(pods, &json!({"metadata": metadata, "spec": {"containers": [{"name": "c", "image": "i"}]}})).await;
    set(&quick, &format!("{pods}/a/status"), "/status/phase", json!("Running")).await;
    let budget = json!({"metadata": metadata, "spec": {"selector": {}, "minAvailable": 1}});
    quick.create("/apis/policy/v1/namespaces/default/poddisruptionbudgets", &budget).await;
    let eviction = json!({"metadata": metadata});
    assert_eq!(lagging.json(admin(), "POST", &format!("{pods}/a/eviction"), &eviction).await.0, 429);
}

#[tokio::test(start_paused = true)]
async fn a_binding_is_checked_against_the_current_role() {
    let (quick, lagging) = masters().await;
    lagging.allow_dev(&["create"]).await;
    let binding = json!({"metadata": {"generateName": "b"}, "roleRef": {"kind": "Role", "name": "r"}});
    let bind = async || lagging.json(user("ann", "dev"), "POST", &format!("{RBAC}/rolebindings"), &binding).await.0;
    let rule = json!({"apiGroups": [""], "resources": ["secrets"], "verbs": ["create"]});
    quick.create(&format!("{RBAC}/roles"), &json!({"metadata": {"name": "r"}, "rules": [rule]})).await;
    assert_eq!(bind().await, 201);
    set(&quick, &format!("{RBAC}/roles/r"), "/rules/0/verbs", json!(["get"])).await;
    assert_eq!(bind().await, 403);
}

#[tokio::test(start_paused = true)]
async fn admin_access_to_devices_follows_the_current_label() {
    let (quick, lagging) = masters().await;
    let request = json!({"name": "r", "exactly": {"deviceClassName": "c", "adminAccess": true}});
    let claim = json!({"metadata": {"generateName": "c"}, "spec": {"devices": {"requests": [request]}}});
    let claims = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
    for (label, code) in [("true", 201), ("false", 422)] {
        let labels = json!({"resource.kubernetes.io/admin-access": label});
        set(&quick, "/api/v1/namespaces/default", "/metadata/labels", labels).await;
        assert_eq!(lagging.json(admin(), "POST", claims, &claim).await.0, code, "{label}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_succeeds_after_a_second_if_the_caches_never_see_it() {
    let kv = MemoryKv::new();
    let slow = SlowKv::new(kv.clone(), "/none", Duration::ZERO);
    let server = TestServer { running: start_on(Env::os(), slow.clone(), |_| {}).await, kv };
    slow.hold_watches(true);
    for (url, seconds) in [("/api/v1/namespaces", 1), ("/api/v1/namespaces/a/configmaps", 0)] {
        let start = Env::os().now();
        server.create(url, &json!({"metadata": {"name": "a"}})).await;
        assert_eq!((Env::os().now() - start).as_secs(), seconds, "{url}");
    }
}
