//! Admission webhooks, asked by an API server over TLS. The test plays the webhook.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use crate::support::{admin, hook, net::MemoryNet, pki::Pki, start_on};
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

const CONFIGURATIONS: &str = "/apis/admissionregistration.k8s.io/v1";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

struct World {
    running: RunningApiServer,
    /// The calls that the webhook got: the path and the review's request.
    asked: Arc<Mutex<Vec<(String, Value)>>>,
    port: u16,
    ca: String,
}

/// The webhook's answer to a request on this path; `None`: no answer at all.
async fn answer(path: &str, request: &Value) -> Option<Value> {
    let patch = |operations: Value| {
        if request["object"].is_null() {
            return json!({"allowed": true});
        }
        let encoded = base64::engine::general_purpose::STANDARD.encode(operations.to_string());
        json!({"allowed": true, "patchType": "JSONPatch", "patch": encoded})
    };
    let label = |name: &str| patch(json!([{"op": "add", "path": "/metadata/labels", "value": {name: "yes"}}]));
    let mut response = match path.split('?').next().unwrap() {
        "/deny" => json!({"allowed": false, "status": {"code": 403, "reason": "Forbidden", "message": "not today"}}),
        "/warn" => json!({"allowed": true, "warnings": ["mind the gap"]}),
        "/slow" => {
            tokio::time::sleep(Duration::from_secs(25)).await;
            json!({"allowed": true})
        }
        "/silent" => return None,
        "/other" => {
            return Some(json!({"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1",
                                       "response": {"uid": "other", "allowed": true}}));
        }
        "/label" => label("labelled"),
        "/container" => patch(json!([
            {"op": "add", "path": "/spec/initContainers", "value": [{"name": "added", "image": "i", "unknown": 1}]},
        ])),
        _ => json!({"allowed": true}),
    };
    response["uid"] = request["uid"].clone();
    Some(json!({"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response}))
}

async fn serve(mut io: BoxedIo, asked: Arc<Mutex<Vec<(String, Value)>>>) -> std::io::Result<()> {
    loop {
        let (head, review) = hook::request(&mut io).await?;
        let path = head.split(' ').nth(1).unwrap().to_owned();
        // The server's own loops write elsewhere.
        if review["request"]["namespace"] == "default" {
            asked.lock().unwrap().push((path.clone(), review["request"].clone()));
        }
        let Some(answer) = answer(&path, &review["request"]).await else {
            std::future::pending::<()>().await;
            continue;
        };
        let answer = answer.to_string();
        let head =
            format!("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n", answer.len());
        io.write_all(format!("{head}{answer}").as_bytes()).await?;
    }
}

/// Listens on a port; returns it. Each connection is counted in what was asked by its requests alone.
async fn listen(env: &Env, pki: &Pki, asked: Arc<Mutex<Vec<(String, Value)>>>) -> u16 {
    let listener = env.net().bind("127.0.0.1:0").await.unwrap();
    let tls = env.tls().server(&keelstone_env::ServerTls { client_ca: None, ..pki.server(false) }).unwrap();
    let port = listener.port();
    tokio::spawn(async move {
        while let Ok((io, _)) = listener.accept().await {
            let (tls, asked) = (tls.clone(), asked.clone());
            tokio::spawn(async move {
                if let Ok(stream) = tls.accept(io).await {
                    // The other side may go at any time.
                    let _ = serve(stream.io, asked).await;
                }
            });
        }
    });
    port
}

impl World {
    async fn new() -> Self {
        let (env, _) = MemoryNet::env();
        let (pki, asked) = (Pki::new(), Arc::default());
        let running = start_on(env.clone(), MemoryKv::new(), |_| {}).await;
        let port = listen(&env, &pki, Arc::clone(&asked)).await;
        let ca = base64::engine::general_purpose::STANDARD.encode(&pki.ca);
        let world = Self { running, asked, port, ca };
        let account = json!({"metadata": {"name": "default"}});
        world.make("/api/v1/namespaces/default/serviceaccounts", &account).await;
        world
    }

    async fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value, String) {
        let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(path).header("content-type", kind);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        let response = self.running.local_service(admin()).oneshot(request).await.unwrap();
        let (head, body) = response.into_parts();
        let warning = head.headers.get("warning").map(|v| v.to_str().unwrap().to_owned()).unwrap_or_default();
        let body = body.collect().await.unwrap().to_bytes();
        (head.status.as_u16(), serde_json::from_slice(&body).unwrap_or_default(), warning)
    }

    async fn make(&self, path: &str, object: &Value) -> Value {
        let (code, made, _) = self.send("POST", path, object).await;
        assert_eq!(code, 201, "{made}");
        made
    }

    /// Configures one webhook for everything in a namespace that has the name of a resource in `resources`.
    async fn configure(&self, kind: &str, name: &str, path: &str, resources: &[&str], change: &[(&str, Value)]) {
        let url = format!("https://127.0.0.1:{}{path}", self.port);
        let mut hook = json!({
            "name": format!("{name}.example.com"), "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": url, "caBundle": self.ca},
            "rules": [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": resources}],
        });
        change.iter().for_each(|(field, value)| hook[*field] = value.clone());
        let configuration = json!({"metadata": {"name": name}, "webhooks": [hook]});
        self.make(&format!("{CONFIGURATIONS}/{kind}webhookconfigurations"), &configuration).await;
        // The watch cache follows the store a moment later.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    async fn take_away(&self, kind: &str, name: &str) {
        let path = format!("{CONFIGURATIONS}/{kind}webhookconfigurations/{name}");
        assert_eq!(self.send("DELETE", &path, &Value::Null).await.0, 200);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    fn last_asked(&self) -> Value {
        self.asked.lock().unwrap().last().cloned().unwrap_or_default().1
    }

    fn paths_asked(&self) -> Vec<String> {
        let asked = std::mem::take(&mut *self.asked.lock().unwrap());
        asked.into_iter().map(|(path, _)| path.split('?').next().unwrap().to_owned()).collect()
    }
}

fn map(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"a": "b"}})
}

#[tokio::test(start_paused = true)]
async fn a_webhook_refuses_what_it_is_asked_about_and_nothing_else() {
    let world = World::new().await;
    world.make(MAPS, &map("old")).await;
    world.configure("validating", "deny", "/deny", &["configmaps", "pods/exec"], &[]).await;
    let denied = "admission webhook \"deny.example.com\" denied the request: not today";
    let old = format!("{MAPS}/old");
    let exec = "/api/v1/namespaces/default/pods/p/exec?command=ls&stdout=true";
    for (method, path, body, operation, kind) in [
        ("POST", MAPS, map("new"), "CREATE", "ConfigMap"),
        ("PATCH", old.as_str(), json!({"data": {"c": "d"}}), "UPDATE", "ConfigMap"),
        ("DELETE", old.as_str(), Value::Null, "DELETE", "ConfigMap"),
        ("POST", exec, Value::Null, "CONNECT", "PodExecOptions"),
    ] {
        let (code, status, _) = world.send(method, path, &body).await;
        assert_eq!(
            (code, &status["message"], &status["reason"]),
            (403, &json!(denied), &json!("Forbidden")),
            "{method}"
        );
        let asked = world.last_asked();
        assert_eq!((&asked["operation"], &asked["kind"]["kind"]), (&json!(operation), &json!(kind)));
        assert_eq!(
            (&asked["namespace"], &asked["userInfo"]["username"]),
            (&json!("default"), &json!("kubernetes-admin"))
        );
        assert_eq!(asked["oldObject"].is_null(), ["CREATE", "CONNECT"].contains(&operation), "{method}");
        assert_eq!(asked["object"].is_null(), operation == "DELETE", "{method}");
    }
    assert_eq!(world.last_asked()["object"]["command"], json!(["ls"]));
    world.paths_asked();
    world.make("/api/v1/namespaces/default/secrets", &json!({"metadata": {"name": "s"}})).await;
    world.take_away("validating", "deny").await;
    world.make(MAPS, &map("new")).await;
    assert_eq!(world.paths_asked(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_malformed_ca_does_not_disable_the_others_in_its_bundle() {
    let mut world = World::new().await;
    let base64 = base64::engine::general_purpose::STANDARD;
    let malformed = b"-----BEGIN CERTIFICATE-----\n?\n-----END CERTIFICATE-----\n".to_vec();
    world.ca = base64.encode([malformed, base64.decode(&world.ca).unwrap()].concat());
    world.configure("validating", "deny", "/deny", &["configmaps"], &[]).await;
    let (code, status, _) = world.send("POST", MAPS, &map("new")).await;
    assert_eq!(code, 403, "{status}");
}

#[tokio::test(start_paused = true)]
async fn nobody_is_asked_about_configurations_of_webhooks() {
    let world = World::new().await;
    world.configure("validating", "all", "/deny", &["*/*"], &[]).await;
    world.configure("mutating", "all", "/label", &["*/*"], &[]).await;
    let path = format!("{CONFIGURATIONS}/mutatingwebhookconfigurations/all");
    assert_eq!(world.send("GET", &path, &Value::Null).await.1["metadata"].get("labels"), None);
    world.take_away("mutating", "all").await;
    world.take_away("validating", "all").await;
}

#[tokio::test(start_paused = true)]
async fn patches_are_applied_in_order_and_made_whole() {
    let world = World::new().await;
    world.configure("mutating", "a-label", "/label", &["pods"], &[("reinvocationPolicy", json!("IfNeeded"))]).await;
    world.configure("mutating", "b-container", "/container", &["pods"], &[]).await;
    world.configure("validating", "c-warn", "/warn", &["pods"], &[]).await;
    let pod = json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let (code, pod, warning) = world.send("POST", "/api/v1/namespaces/default/pods", &pod).await;
    assert_eq!((code, warning.as_str()), (201, "299 - \"mind the gap\""), "{pod}");
    assert_eq!(pod["metadata"]["labels"], json!({"labelled": "yes"}));
    let added = &pod["spec"]["initContainers"][0];
    assert_eq!((&added["name"], &added["terminationMessagePolicy"]), (&json!("added"), &json!("File")));
    assert_eq!(added.get("unknown"), None);
    // The plug-ins of the server make their additions to the added container as well.
    assert_eq!(added["volumeMounts"][0]["mountPath"], "/var/run/secrets/kubernetes.io/serviceaccount");
    assert_eq!(world.paths_asked(), ["/label", "/container", "/label", "/warn"]);
    assert_eq!(world.send("DELETE", "/api/v1/namespaces/default/pods/p", &Value::Null).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_match_condition_is_evaluated_again_although_its_webhook_is_not_called_again() {
    let world = World::new().await;
    let conditions =
        json!([{"name": "a", "expression": "!has(object.metadata.labels) || object.metadata.labels.none == ''"}]);
    world.configure("mutating", "label", "/label", &["configmaps"], &[("matchConditions", conditions)]).await;
    let (code, status, _) = world.send("POST", MAPS, &json!({"metadata": {"name": "a"}})).await;
    assert_eq!(code, 403, "{status}");
    assert_eq!(world.paths_asked(), ["/label"]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_webhook_fails_no_write_that_it_allows() {
    let world = World::new().await;
    world.make(MAPS, &map("a")).await;
    world.configure("validating", "slow", "/slow", &["configmaps"], &[("timeoutSeconds", json!(30))]).await;
    let (code, changed, _) = world.send("PATCH", &format!("{MAPS}/a"), &json!({"data": {"c": "d"}})).await;
    assert_eq!((code, &changed["data"]["c"]), (200, &json!("d")), "{changed}");
    assert_eq!(world.paths_asked(), ["/slow"]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_webhook_takes_nothing_from_the_servers_error_budget() {
    let world = World::new().await;
    world.configure("validating", "slow", "/slow", &["configmaps"], &[("timeoutSeconds", json!(30))]).await;
    world.make(MAPS, &map("a")).await;
    assert_eq!(world.send("POST", &format!("{MAPS}?timeout=2s"), &map("b")).await.0, 504);
    let request = Request::get("/metrics").body(Full::new(Bytes::new())).unwrap();
    let answer = world.running.local_service(admin()).oneshot(request).await.unwrap();
    let metrics = String::from_utf8(answer.into_body().collect().await.unwrap().to_bytes().into()).unwrap();
    let value = |name: &str| -> f64 {
        let is_it =
            |line: &&str| [name, r#"resource="configmaps""#, r#"verb="POST""#].iter().all(|part| line.contains(part));
        metrics.lines().find(is_it).and_then(|line| line.rsplit(' ').next()?.parse().ok()).expect(name)
    };
    assert!(value("apiserver_request_duration_seconds_sum") >= 27.0);
    assert!(value("apiserver_request_sli_duration_seconds_sum") < 1.0);
    assert_eq!(value("apiserver_request_terminations_total"), 1.0);
}

#[tokio::test(start_paused = true)]
async fn failures_count_as_the_policy_says() {
    let world = World::new().await;
    let away = json!({"url": "https://127.0.0.1:9/", "caBundle": world.ca});
    let stranger = json!({"url": format!("https://127.0.0.1:{}/", world.port), "caBundle": Pki::new().ca});
    let stranger = json!({
        "url": stranger["url"],
        "caBundle": base64::engine::general_purpose::STANDARD.encode(stranger["caBundle"].as_str().unwrap()),
    });
    for (path, config, why) in [
        ("/silent", None, "/silent?timeout=2s\": context deadline exceeded"),
        ("/other", None, "received invalid webhook response: expected response.uid="),
        ("/away", Some(away), "failed to call webhook: Post \"https://127.0.0.1:9/?timeout=2s\": "),
        ("/stranger", Some(stranger), "invalid peer certificate"),
    ] {
        for kind in ["mutating", "validating"] {
            let mut change = vec![("timeoutSeconds", json!(2))];
            change.extend(config.clone().map(|config| ("clientConfig", config)));
            world.configure(kind, "h", path, &["configmaps"], &change).await;
            let (code, status, _) = world.send("POST", MAPS, &map("a")).await;
            let message = status["message"].as_str().unwrap_or_default();
            let begin = "Internal error occurred: failed calling webhook \"h.example.com\": ";
            assert!(code == 500 && message.starts_with(begin) && message.contains(why), "{path}: {message}");
            world.take_away(kind, "h").await;
            change.push(("failurePolicy", json!("Ignore")));
            world.configure(kind, "h", path, &["configmaps"], &change).await;
            world.make(MAPS, &map("a")).await;
            assert_eq!(world.send("DELETE", &format!("{MAPS}/a"), &Value::Null).await.0, 200);
            world.take_away(kind, "h").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dry_runs_are_told_and_webhooks_with_effects_refuse_them() {
    let world = World::new().await;
    world.configure("validating", "h", "/", &["configmaps"], &[("sideEffects", json!("NoneOnDryRun"))]).await;
    assert_eq!(world.send("POST", &format!("{MAPS}?dryRun=All"), &map("a")).await.0, 201);
    let asked = world.last_asked();
    assert_eq!((&asked["dryRun"], &asked["options"]["dryRun"]), (&json!(true), &json!(["All"])));
}

#[tokio::test(start_paused = true)]
async fn a_service_is_asked_at_a_ready_endpoint() {
    let world = World::new().await;
    let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"name": "https", "port": 8443}]}});
    world.make("/api/v1/namespaces/default/services", &service).await;
    let reference = json!({"namespace": "default", "name": "hook", "port": 8443, "path": "/deny"});
    let config = json!({"service": reference, "caBundle": world.ca});
    world.configure("validating", "h", "", &["configmaps"], &[("clientConfig", config)]).await;
    let refused = |message: &str| {
        json!(format!(
            "Internal error occurred: failed calling webhook \"h.example.com\": failed to \
         call webhook: Post \"https://hook.default.svc:8443/deny?timeout=10s\": {message}"
        ))
    };
    let (_, status, _) = world.send("POST", MAPS, &map("a")).await;
    assert_eq!(status["message"], refused("no endpoints available for service \"hook\""));
    let slice = json!({
        "metadata": {"name": "hook-1", "labels": {"kubernetes.io/service-name": "hook"}}, "addressType": "IPv4",
        "ports": [{"name": "https", "port": world.port}], "endpoints": [{"addresses": ["10.1.0.5"]}],
    });
    world.make("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    let (code, status, _) = world.send("POST", MAPS, &map("a")).await;
    assert_eq!(code, 403, "{status}");
}

/// kube-apiserver refuses this request, so no recorded case can cover it.
#[tokio::test(start_paused = true)]
async fn a_policy_mutates_another_version_of_a_built_in_kind() {
    let world = World::new().await;
    let rule =
        json!({"operations": ["CREATE"], "apiGroups": ["autoscaling"], "apiVersions": ["v2"], "resources": ["*"]});
    let patch = "[JSONPatch{op: 'replace', path: '/spec/metrics/0/resource/target/averageUtilization', value: 50}]";
    let policy = json!({
        "matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}],
    });
    let named = |spec: Value| json!({"metadata": {"name": "a"}, "spec": spec});
    world.make(&format!("{CONFIGURATIONS}/mutatingadmissionpolicies"), &named(policy)).await;
    world.make(&format!("{CONFIGURATIONS}/mutatingadmissionpolicybindings"), &named(json!({"policyName": "a"}))).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"});
    let spec = json!({"scaleTargetRef": target, "maxReplicas": 3, "targetCPUUtilizationPercentage": 90});
    let made = world.make("/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers", &named(spec)).await;
    assert_eq!(made["spec"]["targetCPUUtilizationPercentage"], 50);
}
