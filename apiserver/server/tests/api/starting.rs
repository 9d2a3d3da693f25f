//! An API server that serves already, and has not filled all its caches.

use std::{sync::Arc, time::Duration};

use keelstone_apiserver::{ApiServer, ApiServerConfig};
use keelstone_env::Env;
use serde_json::{Value, json};

use crate::support::{TOKEN_KEY, TestServer, admin, slow::SlowKv, user};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Restarts a server, which cannot read the keys under `prefix` yet.
async fn restart(server: TestServer, prefix: &'static str) -> (TestServer, Arc<SlowKv>) {
    let kv = server.kv.clone();
    server.stop().await;
    let slow = SlowKv::new(kv.clone(), prefix, Duration::ZERO);
    slow.hold_reads(true);
    let running = ApiServer::start(Env::os(), ApiServerConfig::new("m1", TOKEN_KEY), slow.clone()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    (TestServer { running, kv }, slow)
}

async fn release(server: &TestServer, slow: &SlowKv) {
    slow.hold_reads(false);
    while !server.running.is_ready().await {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Checks that the ConfigMap `a` is refused before and after the cache of `prefix` is filled.
async fn is_refused_throughout(server: TestServer, prefix: &'static str, why: &str) {
    let (server, slow) = restart(server, prefix).await;
    for said in ["not yet ", why] {
        let (code, answer) = server.json(admin(), "POST", MAPS, &json!({"metadata": {"name": "a"}})).await;
        assert!([403, 422].contains(&code) && answer["message"].as_str().unwrap().contains(said), "{answer}");
        release(&server, &slow).await;
    }
    server.stop().await;
}

/// A server with a policy that denies the ConfigMap `a` for each parameter, which is a Node.
async fn with_policy() -> TestServer {
    let server = TestServer::start().await;
    let base = "/apis/admissionregistration.k8s.io/v1";
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]});
    let spec = json!({
        "matchConstraints": {"resourceRules": [rule]}, "paramKind": {"apiVersion": "v1", "kind": "Node"},
        "validations": [{"expression": "object.metadata.name != 'a'", "message": "not this name"}],
    });
    server
        .create(&format!("{base}/validatingadmissionpolicies"), &json!({"metadata": {"name": "p"}, "spec": spec}))
        .await;
    let reference = json!({"selector": {}, "parameterNotFoundAction": "Allow"});
    let spec = json!({"policyName": "p", "paramRef": reference, "validationActions": ["Deny"]});
    server
        .create(&format!("{base}/validatingadmissionpolicybindings"), &json!({"metadata": {"name": "b"}, "spec": spec}))
        .await;
    server.create("/api/v1/nodes", &json!({"metadata": {"name": "n"}})).await;
    server
}

#[tokio::test(start_paused = true)]
async fn no_write_passes_a_policy_that_is_not_loaded_yet() {
    let policies = "/registry/admissionregistration.k8s.io/validatingadmissionpolicies/";
    is_refused_throughout(with_policy().await, policies, "not this name").await;
}

#[tokio::test(start_paused = true)]
async fn no_write_passes_a_policy_whose_parameters_are_not_loaded_yet() {
    is_refused_throughout(with_policy().await, "/registry/core/nodes/", "not this name").await;
}

#[tokio::test(start_paused = true)]
async fn no_write_passes_a_quota_that_is_not_loaded_yet() {
    let server = TestServer::start().await;
    let (quotas, none) = ("/api/v1/namespaces/default/resourcequotas", json!({"configmaps": "0"}));
    server.create(quotas, &json!({"metadata": {"name": "q"}, "spec": {"hard": none}})).await;
    let status = json!([{"op": "add", "path": "/status", "value": {"hard": none, "used": none}}]);
    assert_eq!(server.json(admin(), "PATCH", &format!("{quotas}/q/status"), &status).await.0, 200);
    is_refused_throughout(server, "/registry/core/resourcequotas/", "exceeded quota").await;
}

#[tokio::test(start_paused = true)]
async fn users_are_told_to_retry_while_roles_are_not_loaded() {
    let server = TestServer::start().await;
    server.allow_dev(&["list"]).await;
    let (server, slow) = restart(server, "/registry/rbac.authorization.k8s.io/clusterrolebindings/").await;
    let code = async |group: &str, path: &str| server.json(user("ann", group), "GET", path, &Value::Null).await.0;
    assert_eq!((code("dev", MAPS).await, code("dev", "/livez").await, code("dev", "/readyz").await), (503, 200, 500));
    release(&server, &slow).await;
    assert_eq!((code("dev", MAPS).await, code("other", MAPS).await), (200, 403));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn administrators_get_the_status_of_a_server_that_starts_without_a_quorum() {
    let kv = keelstone_storage::testing::MemoryKv::new();
    kv.set_down(true);
    let running = ApiServer::start(Env::os(), ApiServerConfig::new("m1", TOKEN_KEY), kv.clone()).await.unwrap();
    let server = TestServer { running, kv };
    assert!(server.running.readiness()().await.contains(&"poststarthook/bootstrap: not finished".to_owned()));
    // This server has no control plane to report on, so a request that is let through gets 404.
    for (group, path, expected) in [
        ("keelstone:cluster-admins", "/statusz/cluster", 404),
        ("system:monitoring", "/statusz/cluster", 404),
        ("dev", "/statusz/cluster", 503),
        ("keelstone:cluster-admins", "/flagz", 503),
        ("keelstone:cluster-admins", MAPS, 503),
    ] {
        assert_eq!(server.json(user("ann", group), "GET", path, &Value::Null).await.0, expected, "{group} {path}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_a_client_that_asks_is_told_the_uptime_and_the_revision() {
    use keelstone_machinery::history_header::{HISTORY_HEADER, History};
    let server = TestServer::start().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let (server, slow) = restart(server, "/none").await;
    release(&server, &slow).await;
    let watch = || http::Request::get(format!("{MAPS}?watch=true&timeoutSeconds=1"));
    let before = server.kv.revision().unsigned_abs();
    let (_, headers, _) =
        server.send(admin(), watch().header(HISTORY_HEADER, "?").body(Default::default()).unwrap()).await;
    let history = History::parse(headers[HISTORY_HEADER].to_str().unwrap()).unwrap();
    assert!((1..10).contains(&history.uptime.as_secs()) && history.revision.abs_diff(before) < 5, "{history}");
    assert!(!server.send(admin(), watch().body(Default::default()).unwrap()).await.1.contains_key(HISTORY_HEADER));
    server.stop().await;
}
