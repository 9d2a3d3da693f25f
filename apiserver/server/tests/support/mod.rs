//! An API server in the test's own process, without a network.
#![allow(dead_code, reason = "each test uses its own part")]

pub mod hook;
pub mod net;
pub mod pki;
pub mod slow;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use keelstone_access::User;
use keelstone_apiserver::{ApiServer, ApiServerConfig, RunningApiServer};
use keelstone_env::Env;
use keelstone_storage::testing::MemoryKv;
use keelstone_store_client::EtcdKv;
use serde_json::Value;
use tower::ServiceExt;

/// A key for service account tokens, made for these tests and used nowhere else.
pub const TOKEN_KEY: &str = include_str!("token-key.pem");
const READY_POLL: Duration = Duration::from_millis(10);

pub struct TestServer {
    pub running: RunningApiServer,
    pub kv: Arc<MemoryKv>,
}

pub fn admin() -> User {
    user("kubernetes-admin", "system:masters")
}

/// A user with groups given as `a,b`, beside the group of all authenticated users.
pub fn user(name: &str, groups: &str) -> User {
    let groups: Vec<&str> = groups.split(',').filter(|g| !g.is_empty()).chain(["system:authenticated"]).collect();
    User::new(name, &groups)
}

/// Maps within each other, each under the key `f:a`, which fits managedFields too.
pub fn nested(levels: usize) -> Value {
    (1..levels).fold(serde_json::json!({}), |inner, _| serde_json::json!({ "f:a": inner }))
}

/// Starts a server in this world on this store, and waits until it is ready.
pub async fn start_on(env: Env, kv: Arc<dyn EtcdKv>, change: impl FnOnce(&mut ApiServerConfig)) -> RunningApiServer {
    let mut config = ApiServerConfig::new("m1", TOKEN_KEY);
    change(&mut config);
    let running = ApiServer::start(env, config, kv).await.unwrap();
    while !running.is_ready().await {
        tokio::time::sleep(READY_POLL).await;
    }
    running
}

impl TestServer {
    /// Starts a server and waits until it is ready.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// The same with another configuration.
    pub async fn start_with(change: impl FnOnce(&mut ApiServerConfig)) -> Self {
        let kv = MemoryKv::new();
        Self { running: start_on(Env::os(), kv.clone(), change).await, kv }
    }

    /// A server whose caches follow the store by several requests, as those of a busy master do.
    pub async fn start_lagging() -> Self {
        Self::start_lagging_in(Env::os()).await
    }

    pub async fn start_lagging_in(env: Env) -> Self {
        let kv = MemoryKv::new();
        let slow = slow::SlowKv::new(kv.clone(), "/none", Duration::ZERO);
        let running = start_on(env, slow.clone(), |_| {}).await;
        slow.delay_watches(25 * READY_POLL);
        Self { running, kv }
    }

    pub async fn send(&self, who: User, request: Request<Bytes>) -> (u16, HeaderMap, Bytes) {
        let service = self.running.local_service(who);
        let response = service.oneshot(request.map(Full::new)).await.unwrap();
        let (head, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        // The watch caches follow the store a moment later.
        tokio::time::sleep(READY_POLL).await;
        (head.status.as_u16(), head.headers, body)
    }

    /// Sends JSON, or a JSON patch; null is no body. An answer that is no JSON comes back as a string.
    pub async fn json(&self, who: User, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let kind = if method == "PATCH" { "application/json-patch+json" } else { "application/json" };
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let request = Request::builder().method(method).uri(path).header("content-type", kind);
        let (code, _, answer) = self.send(who, request.body(body).unwrap()).await;
        (code, serde_json::from_slice(&answer).unwrap_or_else(|_| String::from_utf8_lossy(&answer).into()))
    }

    /// Creates an object as the administrator.
    pub async fn create(&self, path: &str, object: &Value) -> Value {
        let (code, created) = self.json(admin(), "POST", path, object).await;
        assert_eq!(code, 201, "{created}");
        created
    }

    /// Gives the group `dev` these verbs on all resources.
    pub async fn allow_dev(&self, verbs: &[&str]) {
        let rbac = "/apis/rbac.authorization.k8s.io/v1";
        let rules = serde_json::json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": verbs}]);
        self.create(&format!("{rbac}/clusterroles"), &serde_json::json!({"metadata": {"name": "dev"}, "rules": rules}))
            .await;
        let binding = serde_json::json!({
            "metadata": {"name": "dev"}, "roleRef": {"kind": "ClusterRole", "name": "dev"},
            "subjects": [{"kind": "Group", "name": "dev"}],
        });
        self.create(&format!("{rbac}/clusterrolebindings"), &binding).await;
    }

    pub async fn stop(self) {
        self.running.shutdown().await;
    }
}
