//! Decisions that must reflect an earlier write, although the master's caches lag behind the store.

use std::time::Duration;

use http::Request;
use keelstone_env::Env;
use keelstone_parity::{alike, generate, program::Program, server::Session, webhook::Webhook};
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};

use crate::support::{TestServer, admin, net::MemoryNet, slow::SlowKv, start_on, user};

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
async fn generated_writes_get_the_same_answers_with_and_without_lag() {
    // Every second program is a focused one.
    compare(|seed| generate::program(seed + seed % 2 * 1_000_000_000_000)).await;
}

#[tokio::test(start_paused = true)]
async fn generated_webhooks_and_policies_decide_the_same_with_and_without_lag() {
    compare(generate::admission::program).await;
}

#[tokio::test(start_paused = true)]
async fn generated_options_and_users_get_the_same_answers_with_and_without_lag() {
    compare(generate::requests::program).await;
}

/// `LAGGING_PROGRAMS=2000` runs more programs.
async fn compare(program: fn(u64) -> Program) {
    let (env, kv) = (MemoryNet::env().0, MemoryKv::new());
    let webhook = Webhook::start(&env).await.unwrap();
    let quick = TestServer { running: start_on(env.clone(), kv.clone(), |_| {}).await, kv };
    let (lagging, mut found) = (TestServer::start_lagging_in(env).await, Vec::new());
    for seed in 0..std::env::var("LAGGING_PROGRAMS").map_or(16, |count| count.parse().unwrap()) {
        let script = program(seed).script(&format!("seed-{seed}"));
        let [mut quick, mut lagging] =
            [&quick, &lagging].map(|server| Session::new(server, &script).with_webhook(&webhook));
        for (index, case) in script.cases.iter().enumerate() {
            let (late, expected) = tokio::try_join!(lagging.ask(case), quick.ask(case)).unwrap();
            // A validation error may quote a randomly allocated address.
            let expected = expected.map(|one| if one.code == 422 { alike::without_wording(one) } else { one });
            let differences = late.zip(expected).map(|(late, expected)| alike::differences(&late, &expected));
            if let Some(last) = differences.unwrap_or_default().last() {
                found.push(format!("seed {seed}, request {index} ({}): {last}", case.title));
                break;
            }
        }
    }
    assert!(found.is_empty(), "`ours` is the lagging server:\n{}", found.join("\n"));
}

/// Applies a Service with this number of node ports, or deletes it if that is 0.
async fn hold_ports(server: &TestServer, count: u64) {
    let url = "/api/v1/namespaces/default/services/s?fieldManager=m";
    if count == 0 {
        server.json(admin(), "DELETE", url, &Value::Null).await;
        return;
    }
    let ports: Value = (1..=count).map(|port| json!({"name": format!("p{port}"), "port": port})).collect();
    let spec = json!({"type": "NodePort", "ports": ports});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s"}, "spec": spec});
    let request = Request::patch(url).header("content-type", "application/apply-patch+yaml");
    assert!(server.send(admin(), request.body(service.to_string().into()).unwrap()).await.0 < 300);
}

#[tokio::test(start_paused = true)]
async fn a_quota_is_charged_for_the_growth_of_the_stored_object() {
    let (server, quotas) = (TestServer::start_lagging().await, "/api/v1/namespaces/default/resourcequotas");
    let (status, ports) = (format!("{quotas}/q/status"), |count: u64| json!({"services.nodeports": count.to_string()}));
    server.create(quotas, &json!({"metadata": {"name": "q"}, "spec": {"hard": ports(9)}})).await;
    for [cached, stored, wanted] in (0..64_u64).map(|digits| [digits / 16, digits / 4 % 4, digits % 4]) {
        hold_ports(&server, cached).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        hold_ports(&server, stored).await;
        set(&server, &status, "/status", json!({"hard": ports(9), "used": ports(0)})).await;
        hold_ports(&server, wanted).await;
        // The first attempt is based on the cached object, if there is one. The controller takes back what is too much.
        let least = if cached == 0 { stored } else { stored.min(cached) };
        let quota = server.json(admin(), "GET", &status, &Value::Null).await.1;
        assert_eq!(quota["status"]["used"], ports(wanted.saturating_sub(least)), "{cached}, {stored}, {wanted}");
    }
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
async fn a_pods_token_has_the_uid_of_a_new_node() {
    let (quick, lagging) = masters().await;
    let (accounts, metadata) = ("/api/v1/namespaces/default/serviceaccounts", json!({"name": "a"}));
    quick.create(accounts, &json!({"metadata": metadata})).await;
    let spec = json!({"nodeName": "a", "serviceAccountName": "a", "containers": [{"name": "c", "image": "i"}]});
    quick.create("/api/v1/namespaces/default/pods", &json!({"metadata": metadata, "spec": spec})).await;
    let node = quick.json(admin(), "POST", "/api/v1/nodes", &json!({"metadata": metadata})).await.1;
    let request = json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "a"}}});
    let issued = lagging.json(admin(), "POST", &format!("{accounts}/a/token"), &request).await.1;
    let review = json!({"spec": {"token": issued["status"]["token"]}});
    let review = lagging.json(admin(), "POST", "/apis/authentication.k8s.io/v1/tokenreviews", &review).await.1;
    let extra = &review["status"]["user"]["extra"];
    assert_eq!(extra["authentication.kubernetes.io/node-uid"], json!([node["metadata"]["uid"]]), "{review}");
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

#[tokio::test(start_paused = true)]
async fn a_refusal_has_no_warnings_about_an_outdated_object() {
    let (server, services) = (TestServer::start_lagging().await, "/api/v1/namespaces/default/services");
    let spec = json!({"ports": [{"port": 1}], "externalIPs": ["192.0.2.1"]});
    server.create(services, &json!({"metadata": {"name": "s"}, "spec": spec})).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    for expected in [(200, true), (404, false)] {
        let patch = Request::patch(format!("{services}/s")).header("content-type", "application/merge-patch+json");
        let (code, headers, _) = server.send(admin(), patch.body(r#"{"unknown":1}"#.into()).unwrap()).await;
        assert_eq!((code, headers.contains_key("warning")), expected);
        hold_ports(&server, 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_warns_of_each_object_as_it_is_stored() {
    let (server, maps) = (TestServer::start_lagging().await, "/api/v1/namespaces/default/configmaps");
    let (policies, metadata) = ("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic", json!({"name": "p"}));
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["DELETE"], "resources": ["configmaps"]});
    let validation = json!({"expression": "false", "messageExpression": "string(oldObject.data.text)"});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    server.create(&format!("{policies}ies"), &json!({"metadata": metadata, "spec": spec})).await;
    let spec = json!({"policyName": "p", "validationActions": ["Warn"]});
    server.create(&format!("{policies}ybindings"), &json!({"metadata": metadata, "spec": spec})).await;
    for name in ["a", "b"] {
        server.create(maps, &json!({"metadata": {"name": name}, "data": {"text": format!("old-{name}")}})).await;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    set(&server, &format!("{maps}/b"), "/data/text", json!("new-b")).await;
    // A list at version 0 does not wait for the cache.
    let request = Request::delete(format!("{maps}?resourceVersion=0")).header("content-type", "application/json");
    let (code, headers, _) = server.send(admin(), request.body("{}".into()).unwrap()).await;
    assert_eq!(code, 200);
    let warnings = format!("{:?}", headers.get_all("warning").iter().collect::<Vec<_>>());
    assert_eq!(["old-a", "old-b", "new-b"].map(|text| warnings.contains(text)), [true, false, true], "{warnings}");
}
