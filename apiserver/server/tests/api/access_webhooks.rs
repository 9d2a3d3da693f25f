//! The webhooks that operators configure to authenticate tokens, to authorize requests, and to receive audit events.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use keelstone_access::User;
use keelstone_apiserver::{
    RunningApiServer, TokenWebhookConfig,
    audit::{AuditWebhookConfig, Batches, Mode, Policy},
    constants::CONFIGURATION_POLL_INTERVAL,
};
use keelstone_env::Env;
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};
use tokio::time::sleep;
use tower::ServiceExt;

use crate::support::{
    admin,
    hook::Hook,
    net::{MemoryNet, exchange, head},
    start_on, user,
};

const PODS: &str = "/api/v1/namespaces/default/pods";

/// `ann` may do everything, `bob` nothing, and of all others the webhook knows nothing. The token `good` is ann's.
fn answer(path: &str, review: &Value) -> Option<Value> {
    let mut answer = review.clone();
    answer["status"] = match (path, review["spec"]["user"].as_str(), review["spec"]["token"].as_str()) {
        ("/authorize", Some("ann"), _) => json!({"allowed": true, "reason": "she is ann"}),
        ("/authorize", Some("bob"), _) => json!({"allowed": false, "denied": true, "reason": "he is bob"}),
        ("/authorize", ..) => json!({"allowed": false}),
        ("/token", _, Some("good")) => json!({"authenticated": true, "user": {"username": "ann", "groups": ["dev"]}}),
        ("/token", ..) => json!({"authenticated": false}),
        ("/audit", ..) => json!({}),
        _ => return None,
    };
    Some(answer)
}

async fn send(server: &RunningApiServer, who: User, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let request = Request::builder().method(method).uri(path).body(Full::new(Bytes::from(body))).unwrap();
    let response = server.local_service(who).oneshot(request).await.unwrap();
    let (code, body) = (response.status().as_u16(), response.into_body().collect().await.unwrap().to_bytes());
    (code, serde_json::from_slice(&body).unwrap_or_default())
}

async fn get(server: &RunningApiServer, who: &str) -> (u16, String) {
    let (code, answer) = send(server, user(who, ""), "GET", PODS, &Value::Null).await;
    (code, answer["message"].as_str().unwrap_or_default().to_owned())
}

/// Writes a configuration with one webhook, then RBAC.
fn configure(env: &Env, file: &Path, kubeconfig: &Path, policy: &str) {
    let webhook = json!({
        "timeout": "3s", "subjectAccessReviewVersion": "v1", "failurePolicy": policy,
        "matchConditionSubjectAccessReviewVersion": "v1",
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": kubeconfig},
        "matchConditions": [{"expression": "request.user != 'eve'"}],
    });
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": [{"type": "Webhook", "name": "hook", "webhook": webhook}, {"type": "RBAC", "name": "rbac"}],
    });
    env.disk().write_atomically(file, config.to_string().as_bytes()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_webhook_decides_before_roles_do() {
    let (env, _) = MemoryNet::env();
    let (hook, folder) = (Hook::start(&env, answer).await, tempfile::tempdir().unwrap());
    let file = folder.path().join("authorization.yaml");
    configure(&env, &file, &hook.kubeconfig(&env, folder.path(), "authorize"), "Deny");
    let server = start_on(env.clone(), MemoryKv::new(), |config| config.authorization_file = Some(file.clone())).await;
    hook.take();

    assert_eq!(get(&server, "ann").await, (200, String::new()));
    let (code, why) = get(&server, "bob").await;
    assert!(code == 403 && why.ends_with(": he is bob"), "{why}");
    assert_eq!(get(&server, "ann").await.0, 200);
    let asked = hook.take();
    assert_eq!(asked.len(), 2, "an answer is good for its time");
    assert!(
        asked[0].0.starts_with("POST /authorize?timeout=3s ")
            && asked[0].0.contains("authorization: Bearer secret\r\n")
    );
    let about = json!({"namespace": "default", "verb": "list", "version": "v1", "resource": "pods"});
    let spec = json!({"resourceAttributes": about, "user": "ann", "groups": ["system:authenticated"]});
    let wanted = json!({"kind": "SubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "metadata": {},
                        "spec": spec, "status": {"allowed": false}});
    assert_eq!(asked[0].1, wanted);

    // A client that asks about the rights of other users gets the webhook's answer, too.
    let reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let review =
        |user: &str| json!({"spec": {"user": user, "resourceAttributes": {"verb": "get", "resource": "nodes"}}});
    let (_, answer) = send(&server, admin(), "POST", reviews, &review("ann")).await;
    assert_eq!(answer["status"], json!({"allowed": true, "reason": "she is ann"}));
    let (_, answer) = send(&server, admin(), "POST", reviews, &review("bob")).await;
    assert_eq!(answer["status"], json!({"allowed": false, "denied": true, "reason": "he is bob"}));
    hook.take();

    // Roles decide where the webhook does not, or is not asked.
    let subjects: Vec<Value> = ["carl", "eve"]
        .iter()
        .map(|name| json!({"kind": "User", "name": name, "apiGroup": "rbac.authorization.k8s.io"}))
        .collect();
    let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"});
    let binding = json!({"metadata": {"name": "b"}, "roleRef": role, "subjects": subjects});
    let bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    assert_eq!(send(&server, admin(), "POST", bindings, &binding).await.0, 201);
    sleep(Duration::from_secs(1)).await;
    assert_eq!((get(&server, "carl").await.0, get(&server, "eve").await.0), (200, 200));
    assert_eq!(hook.take().len(), 1, "no condition lets eve's requests through to the webhook");

    // The file is read again. A webhook that fails denies, if it is to.
    configure(&env, &file, &hook.kubeconfig(&env, folder.path(), "broken"), "Deny");
    sleep(CONFIGURATION_POLL_INTERVAL * 2).await;
    assert_eq!((get(&server, "carl").await.0, get(&server, "eve").await.0), (500, 200));
    assert_eq!(send(&server, admin(), "GET", PODS, &Value::Null).await.0, 200, "administrators are never locked out");
    configure(&env, &file, &hook.kubeconfig(&env, folder.path(), "broken"), "NoOpinion");
    sleep(CONFIGURATION_POLL_INTERVAL * 2).await;
    assert_eq!(get(&server, "carl").await.0, 200);
    // One with an error changes nothing.
    env.disk().write_atomically(&file, b"kind: Nothing").unwrap();
    sleep(CONFIGURATION_POLL_INTERVAL * 2).await;
    assert_eq!(get(&server, "carl").await.0, 200);
    server.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_webhook_knows_tokens_and_another_hears_of_requests() {
    let (env, net) = MemoryNet::env();
    let (hook, folder) = (Hook::start(&env, answer).await, tempfile::tempdir().unwrap());
    let policy = "{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [\
                  {level: Metadata, users: [ann]}]}";
    let server = start_on(env.clone(), MemoryKv::new(), |config| {
        config.listen = Some("x:0".into());
        config.token_webhook = Some(TokenWebhookConfig {
            connection: hook.kubeconfig(&env, folder.path(), "token"),
            version: "v1".into(),
            kept_time: Duration::from_secs(120),
        });
        config.audit_webhook = Some(AuditWebhookConfig {
            policy: Policy::parse(policy).unwrap(),
            connection: hook.kubeconfig(&env, folder.path(), "audit"),
            mode: Mode::Batch,
            batches: Batches {
                waiting_max: 100,
                events_max: 2,
                wait_max: Duration::from_secs(30),
                rate: Some((Duration::from_millis(100), 15)),
                pause: Duration::from_secs(1),
            },
            event_bytes_max: None,
        });
    });
    let server = server.await;
    let port = server.address().unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
    let who = |token: &'static str| {
        let io = net.dial("10.0.0.9:1", port).unwrap();
        async move { exchange(io, head("GET", PODS, token, "").as_bytes()).await }
    };
    for _ in 0..3 {
        let (code, text) = who("good").await;
        assert!(code == 403 && text.contains("User \\\"ann\\\" cannot list"), "{text}");
    }
    assert_eq!(who("bad").await.0, 401);
    let asked = hook.take();
    let tokens: Vec<&Value> = asked.iter().map(|(_, body)| &body["spec"]["token"]).filter(|t| !t.is_null()).collect();
    assert_eq!(tokens, ["good", "bad"], "an answer is good for its time");
    assert_eq!(asked[0].1["spec"]["audiences"], json!(["https://kubernetes.default.svc.cluster.local"]));

    // Two events fill a batch; the third one waits until the server stops.
    server.shutdown().await;
    let batches: Vec<Value> = asked.into_iter().chain(hook.take()).map(|(_, body)| body).collect();
    let events: Vec<usize> = batches.iter().filter_map(|batch| Some(batch["items"].as_array()?.len())).collect();
    assert_eq!(events, [2, 1]);
    let first = batches.iter().find(|batch| batch["kind"] == "EventList").unwrap();
    assert_eq!(
        (&first["items"][0]["user"]["username"], &first["items"][0]["responseStatus"]["code"]),
        (&json!("ann"), &json!(403))
    );
}
