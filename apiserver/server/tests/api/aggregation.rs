//! An API server of somebody else, to which requests for its group version are passed on. The test plays it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use crate::support::{
    admin,
    net::{MemoryNet, read_head},
    pki::Pki,
    start_on,
};
use base64::Engine as _;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use keelstone_apiserver::RunningApiServer;
use keelstone_env::{BoxedIo, Env};
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tower::ServiceExt;

const SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
/// Longer than the pause between two looks at others' API servers.
const A_WHILE: Duration = Duration::from_secs(12);

struct World {
    running: RunningApiServer,
    /// The heads of the requests that came.
    asked: Arc<Mutex<Vec<String>>>,
    port: u16,
    ca: String,
}

async fn serve(mut io: BoxedIo, who: String, asked: Arc<Mutex<Vec<String>>>) -> std::io::Result<()> {
    let head = read_head(&mut io).await?;
    let path = head.split(' ').nth(1).unwrap().to_owned();
    asked.lock().unwrap().push(format!("{head}by: {who}"));
    if path.ends_with("/moved") {
        return io.write_all(b"HTTP/1.1 302 Found\r\nlocation: /elsewhere\r\ncontent-length: 0\r\n\r\n").await;
    }
    let thing = json!({"name": "things", "singularName": "thing", "namespaced": true, "kind": "Thing", "verbs": ["get", "list"]});
    let answer = if path == "/apis/g.example/v1" {
        json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": "g.example/v1", "resources": [thing]})
    } else if path == "/openapi/v2" {
        json!({"paths": {"/apis/g.example/v1/things": {"get": {}}, "/apis/other/v1": {}}})
    } else {
        json!({"kind": "ThingList", "apiVersion": "g.example/v1", "items": [], "path": path})
    };
    let answer = answer.to_string();
    let head = format!("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n", answer.len());
    io.write_all(format!("{head}{answer}").as_bytes()).await?;
    io.shutdown().await
}

async fn listen(env: &Env, pki: &Pki, asked: Arc<Mutex<Vec<String>>>) -> u16 {
    let listener = env.net().bind("127.0.0.1:0").await.unwrap();
    let tls = env.tls().server(&pki.server(true)).unwrap();
    let port = listener.port();
    tokio::spawn(async move {
        while let Ok((io, _)) = listener.accept().await {
            let (tls, asked) = (tls.clone(), asked.clone());
            tokio::spawn(async move {
                if let Ok(stream) = tls.accept(io).await {
                    // The other side may go at any time.
                    let _ = serve(stream.io, stream.peer.unwrap().common_name, asked).await;
                }
            });
        }
    });
    port
}

impl World {
    async fn new() -> Self {
        Self::with_front_proxy(None).await
    }

    async fn with_front_proxy(name: Option<&str>) -> Self {
        let (env, _) = MemoryNet::env();
        let (pki, asked) = (Pki::new(), Arc::default());
        let running = start_on(env.clone(), MemoryKv::new(), |config| {
            config.tls = Some(pki.server(false));
            config.front_proxy = name.map(|name| pki.client(Some((name, "none")), "http/1.1"));
            config.node_client =
                Some(pki.client(Some(("kube-apiserver-kubelet-client", "system:masters")), "http/1.1"));
        })
        .await;
        let port = listen(&env, &pki, Arc::clone(&asked)).await;
        let ca = base64::engine::general_purpose::STANDARD.encode(&pki.ca);
        Self { running, asked, port, ca }
    }

    async fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", "application/json")
            .header("authorization", "Bearer secret")
            .header("x-remote-user", "somebody-else");
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        let response = self.running.local_service(admin()).oneshot(request).await.unwrap();
        let code = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (code, serde_json::from_slice(&body).unwrap_or_else(|_| json!(String::from_utf8_lossy(&body))))
    }

    async fn make(&self, path: &str, object: &Value) {
        let (code, made) = self.send("POST", path, object).await;
        assert_eq!(code, 201, "{made}");
    }

    /// Status and reason of the condition `Available`.
    async fn availability(&self, name: &str) -> (Value, Value) {
        let (_, service) = self.send("GET", &format!("{SERVICES}/{name}"), &Value::Null).await;
        let condition = &service["status"]["conditions"][0];
        (condition["status"].clone(), condition["reason"].clone())
    }

    async fn register(&self, change: &[(&str, Value)]) {
        let mut spec = json!({
            "group": "g.example", "version": "v1", "groupPriorityMinimum": 2000, "versionPriority": 10,
            "service": {"namespace": "default", "name": "hook", "port": 443},
        });
        change.iter().for_each(|(field, value)| spec[*field] = value.clone());
        self.make(SERVICES, &json!({"metadata": {"name": "v1.g.example"}, "spec": spec})).await;
        tokio::time::sleep(A_WHILE).await;
    }

    async fn run_service(&self) {
        let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"name": "https", "port": 443}]}});
        self.make("/api/v1/namespaces/default/services", &service).await;
        let slice = json!({
            "metadata": {"name": "hook-1", "labels": {"kubernetes.io/service-name": "hook"}}, "addressType": "IPv4",
            "ports": [{"name": "https", "port": self.port}], "endpoints": [{"addresses": ["10.1.0.5"]}],
        });
        self.make(SLICES, &slice).await;
    }
}

#[tokio::test(start_paused = true)]
async fn requests_are_passed_on_in_the_users_name() {
    let world = World::new().await;
    world.run_service().await;
    world.register(&[("caBundle", json!(world.ca))]).await;
    assert_eq!(world.availability("v1.g.example").await, (json!("True"), json!("Passed")));
    let path = "/apis/g.example/v1/namespaces/default/things?limit=1";
    let (code, list) = world.send("GET", path, &Value::Null).await;
    assert_eq!((code, &list["path"]), (200, &json!(path)));
    let head = world.asked.lock().unwrap().last().unwrap().to_lowercase();
    for line in
        ["x-remote-user: kubernetes-admin", "x-remote-group: system:masters", "by: kube-apiserver-kubelet-client"]
    {
        assert!(head.contains(line), "{head}");
    }
    assert!(!head.contains("somebody-else") && !head.contains("authorization"), "{head}");
    assert_eq!(world.send("GET", "/apis/g.example/v1", &Value::Null).await.1["kind"], "APIResourceList");
    let (_, groups) = world.send("GET", "/apis", &Value::Null).await;
    assert_eq!(groups["groups"].as_array().unwrap().last().unwrap()["name"], "g.example");
    assert_eq!(world.send("GET", "/apis/g.example", &Value::Null).await.1["preferredVersion"]["version"], "v1");
    let (_, index) = world.send("GET", "/openapi/v3", &Value::Null).await;
    let with_hash = index["paths"]["apis/g.example/v1"]["serverRelativeURL"].as_str().unwrap();
    assert_eq!(world.send("GET", with_hash, &Value::Null).await.1["path"], "/openapi/v3/apis/g.example/v1");
    let (_, document) = world.send("GET", "/openapi/v2", &Value::Null).await;
    let is_there = |path: &str| document["paths"][path].is_object();
    assert!(is_there("/apis/g.example/v1/things") && is_there("/api/v1/pods") && !is_there("/apis/other/v1"));
}

#[tokio::test(start_paused = true)]
async fn a_server_without_a_known_authority_shows_itself_if_that_is_wanted() {
    let world = World::new().await;
    world.run_service().await;
    world.register(&[("insecureSkipTLSVerify", json!(true))]).await;
    assert_eq!(world.availability("v1.g.example").await, (json!("True"), json!("Passed")));
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_away_is_unavailable_and_says_why() {
    let world = World::new().await;
    world.register(&[("caBundle", json!(world.ca))]).await;
    assert_eq!(world.availability("v1.g.example").await, (json!("False"), json!("ServiceNotFound")));
    let path = "/apis/g.example/v1/things";
    assert_eq!(world.send("GET", path, &Value::Null).await, (503, json!("service unavailable\n")));
    world.run_service().await;
    tokio::time::sleep(A_WHILE).await;
    assert_eq!(world.send("GET", path, &Value::Null).await.0, 200);
    assert_eq!(world.send("DELETE", &format!("{SLICES}/hook-1"), &Value::Null).await.0, 200);
    tokio::time::sleep(A_WHILE).await;
    assert_eq!(world.availability("v1.g.example").await, (json!("False"), json!("EndpointsNotFound")));
    assert_eq!(world.send("GET", path, &Value::Null).await.0, 503);
}

#[tokio::test(start_paused = true)]
async fn a_front_proxy_certificate_is_shown_in_place_of_that_for_nodes() {
    let world = World::with_front_proxy(Some("front-proxy-client")).await;
    world.run_service().await;
    world.register(&[("caBundle", json!(world.ca))]).await;
    assert_eq!(world.availability("v1.g.example").await, (json!("True"), json!("Passed")));
    assert!(world.asked.lock().unwrap().last().unwrap().ends_with("by: front-proxy-client"));
}

#[tokio::test(start_paused = true)]
async fn own_group_versions_are_registered_and_others_know_whom_to_believe() {
    let world = World::new().await;
    tokio::time::sleep(A_WHILE).await;
    assert_eq!(world.availability("v1.").await, (json!("True"), json!("Local")));
    assert_eq!(world.availability("v1.apps").await, (json!("True"), json!("Local")));
    let map = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    let (_, map) = world.send("GET", map, &Value::Null).await;
    assert_eq!(map["data"]["requestheader-allowed-names"], "[\"kube-apiserver-kubelet-client\"]");
    assert_eq!(map["data"]["client-ca-file"], map["data"]["requestheader-client-ca-file"]);
}

#[tokio::test(start_paused = true)]
async fn a_redirect_does_not_reach_the_client() {
    let world = World::new().await;
    world.run_service().await;
    world.register(&[("caBundle", json!(world.ca))]).await;
    assert_eq!(world.send("GET", "/apis/g.example/v1/things/moved", &Value::Null).await.0, 502);
}
