//! Who reaches the cluster through the dashboard, and with what. `make e2e-dashboard` tests the pages in a browser.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use http::Response;
use http_body_util::{BodyExt, Full};
use keelstone_client::Body;
use keelstone_dashboard::{CONNECTIONS_MAX, Cluster, Dashboard};
use keelstone_env::{BoxedIo, Env};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Notes its requests, and answers with a page as a hostile pod might.
#[derive(Default)]
struct Recorder(Mutex<Vec<String>>);

#[async_trait]
impl Cluster for Recorder {
    async fn status(&self) -> Result<Value, String> {
        self.0.lock().unwrap().push("status".into());
        Ok(json!({}))
    }

    async fn get(&self, path: &str, _: &str) -> Result<Response<Body>, String> {
        self.0.lock().unwrap().push(path.into());
        let page = Response::builder().header("content-type", "text/html").header("set-cookie", "a=b");
        Ok(page.body(Full::from("<script>").map_err(Into::into).boxed_unsync()).unwrap())
    }
}

struct Running {
    cluster: Arc<Recorder>,
    port: u16,
    secret: String,
}

impl Running {
    async fn start() -> Self {
        let (env, cluster) = (Env::os(), Arc::new(Recorder::default()));
        let dashboard = Dashboard::bind(&env, 0, cluster.clone()).await.unwrap();
        let url = dashboard.url();
        let (port, secret) = url.strip_prefix("http://127.0.0.1:").unwrap().split_once("/#secret=").unwrap();
        env.spawn(async move { dashboard.serve().await });
        Self { cluster, port: port.parse().unwrap(), secret: secret.into() }
    }

    async fn connect(&self) -> BoxedIo {
        Env::os().net().connect("127.0.0.1", self.port).await.unwrap()
    }

    async fn send(&self, line: &str, host: &str, secret: &str) -> String {
        let (mut io, mut answer) = (self.connect().await, String::new());
        let request = format!("{line} HTTP/1.0\r\nHost: {host}\r\nX-Keelstone-Secret: {secret}\r\n\r\n");
        io.write_all(request.as_bytes()).await.unwrap();
        io.read_to_string(&mut answer).await.unwrap();
        answer
    }

    async fn code(&self, line: &str) -> String {
        self.send(line, "localhost:9", &self.secret).await[9..12].to_owned()
    }
}

#[tokio::test]
async fn nothing_reaches_the_cluster_without_the_secret_or_under_another_name() {
    let dashboard = Running::start().await;
    let secret = dashboard.secret.as_str();
    for (host, secret) in [
        ("127.0.0.1", ""),
        ("127.0.0.1", &secret[1..]),
        ("site.example", secret),
        ("localhost.site.example:80", secret),
    ] {
        for line in ["GET /status", "GET /context", "GET /history/changes", "GET /api/v1/secrets"] {
            assert!(dashboard.send(line, host, secret).await.starts_with("HTTP/1.0 403"), "{line} at {host}");
        }
    }
    let page = dashboard.send("GET /", "127.0.0.1", "").await;
    assert!(page.starts_with("HTTP/1.0 200") && !page.contains(secret) && !page.contains("access-control"), "{page}");
    assert!(dashboard.cluster.0.lock().unwrap().is_empty());
}

#[tokio::test]
async fn only_objects_logs_and_the_history_are_read() {
    let dashboard = Running::start().await;
    for method in ["POST", "PUT", "PATCH", "DELETE", "OPTIONS"] {
        assert_eq!(dashboard.code(&format!("{method} /api/v1/namespaces/a")).await, "405");
    }
    for path in [
        "/api/v1/namespaces/a/pods/p/exec",
        "/api/v1/namespaces/a/services/s/proxy/log",
        "/api/v1/nodes/n/proxy",
        "/api/v1/nodes/n%2Fproxy",
        "/api/v1/namespaces/../nodes/n",
        "/api/v1//nodes",
        "/history/7/api/v1/nodes/n/proxy",
        "/debug/perturbation",
    ] {
        assert_eq!(dashboard.code(&format!("GET {path}")).await, "404", "{path}");
    }
    let reads = [
        "/apis",
        "/api/v1/pods?watch=1",
        "/apis/apps/v1/namespaces/a/deployments/d",
        "/api/v1/namespaces/a/pods/p/log",
        "/history?namespace=a",
        "/history/changes?since=1h",
    ];
    for path in reads {
        assert_eq!(dashboard.code(&format!("GET {path}")).await, "200", "{path}");
    }
    assert_eq!(*dashboard.cluster.0.lock().unwrap(), reads);
}

#[tokio::test]
async fn an_answer_of_the_cluster_is_text_and_sets_no_header() {
    let dashboard = Running::start().await;
    let answer = dashboard.send("GET /api/v1/pods", "localhost", &dashboard.secret).await;
    assert!(
        answer.contains("content-type: text/plain") && answer.contains("nosniff") && !answer.contains("cookie"),
        "{answer}"
    );
}

#[tokio::test]
async fn a_connection_beyond_the_bound_waits_for_a_place() {
    let dashboard = Running::start().await;
    let mut idle = Vec::new();
    for _ in 1..CONNECTIONS_MAX {
        idle.push(dashboard.connect().await);
    }
    assert_eq!(dashboard.code("GET /").await, "200");
    idle.push(dashboard.connect().await);
    let mut waiting = Box::pin(dashboard.code("GET /"));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut waiting).await.is_err());
    idle.pop();
    assert_eq!(waiting.await, "200");
}
