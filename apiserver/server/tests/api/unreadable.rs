//! Objects in the store that an API server cannot read.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::Request;
use keelstone_apiserver::{ApiServer, ApiServerConfig};
use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_storage::{Encryption, testing::MemoryKv};
use keelstone_store_client::EtcdKv;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support::{TOKEN_KEY, TestServer, admin, nested, user};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const UNSAFE: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
const GARBAGE: &str = "garbage";

async fn plant(kv: &MemoryKv, key: &str, value: &str) {
    let (key, value) = (format!("/registry/{key}").into(), value.to_owned().into());
    kv.put(pb::PutRequest { key, value, ..Default::default() }).await.unwrap();
    sleep(Duration::from_millis(10)).await;
}

/// A new server on this store, after it has had the time to become ready. Secrets are encrypted with `key`, if given.
async fn start(kv: &Arc<MemoryKv>, key: Option<&str>) -> TestServer {
    let mut config = ApiServerConfig::new("m1", TOKEN_KEY);
    if let Some(name) = key {
        let providers = json!([{"aesgcm": {"keys": [{"name": name, "secret": name.repeat(8)}]}}]);
        let rules = json!([{"resources": ["secrets"], "providers": providers}]);
        let file =
            json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": rules});
        config.encryption = Encryption::parse(&file.to_string()).unwrap();
    }
    let running = ApiServer::start(Env::os(), config, kv.clone()).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    TestServer { running, kv: kv.clone() }
}

async fn restart(server: TestServer) -> TestServer {
    let kv = server.kv.clone();
    server.stop().await;
    start(&kv, None).await
}

async fn get(server: &TestServer, path: &str) -> (u16, Value) {
    server.json(admin(), "GET", path, &Value::Null).await
}

async fn delete_unreadable(server: &TestServer, path: &str) {
    let (code, answer) = server.json(admin(), "DELETE", &format!("{path}?{UNSAFE}=true"), &Value::Null).await;
    assert_eq!(code, 200, "{answer}");
}

/// The names in a list, and its warnings.
async fn list(server: &TestServer, path: &str) -> (Vec<String>, String) {
    let (code, headers, body) = server.send(admin(), Request::get(path).body(Bytes::new()).unwrap()).await;
    let list: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(code, 200, "{list}");
    let names = list["items"].as_array().unwrap().iter().map(|item| item["metadata"]["name"].as_str().unwrap().into());
    (names.collect(), headers.get_all("warning").iter().map(|warning| warning.to_str().unwrap()).collect())
}

async fn has_metric(server: &TestServer, line: &str) -> bool {
    get(server, "/metrics").await.1.as_str().unwrap().lines().any(|found| found == line)
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_object_stops_nothing_and_is_never_taken_for_gone() {
    let deep = format!("kso\x01{{\"data\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
    let reserved = "kso\x01{\"data\":{\"$serde_json::private::RawValue\":\"1\"}}";
    let server = TestServer::start().await;
    server.create(MAPS, &named("good")).await;
    let values = [GARBAGE, "kso\x01{", "kso\x01[]", "kso\x02\x01kxx", &deep, reserved];
    for (nth, value) in values.iter().enumerate() {
        plant(&server.kv, &format!("core/configmaps/default/bad{nth}"), value).await;
    }
    let server = restart(server).await;
    assert!(server.running.is_ready().await);
    assert!(has_metric(&server, "keelstone_storage_unreadable_objects{group=\"\",resource=\"configmaps\"} 6").await);
    let exact = format!("?resourceVersionMatch=Exact&resourceVersion={}", server.kv.revision());
    for query in ["", "?resourceVersion=0", "?limit=1", &exact] {
        let (names, warnings) = list(&server, &format!("{MAPS}{query}")).await;
        assert_eq!(names, ["good"], "{query}");
        assert!(warnings.contains(&format!("kubectl delete --raw '{MAPS}/bad0?{UNSAFE}=true'")), "{warnings}");
    }
    let (_, warnings) = list(&server, &format!("{MAPS}?fieldSelector=metadata.name%3Dgood")).await;
    assert!(warnings.contains("left out") && !warnings.contains("bad"), "{warnings}");
    assert_eq!(
        get(&server, &format!("{MAPS}?watch=true&timeoutSeconds=1")).await.1["object"]["metadata"]["name"],
        "good"
    );
    for nth in 0..values.len() {
        let (name, path) = (format!("bad{nth}"), format!("{MAPS}/bad{nth}"));
        // The garbage collector takes an owner for gone on a 404 alone.
        for (method, query) in [("GET", ""), ("GET", "?resourceVersion=0"), ("DELETE", "")] {
            assert_eq!(server.json(admin(), method, &format!("{path}{query}"), &Value::Null).await.0, 500, "{path}");
        }
        assert_eq!(server.json(admin(), "POST", MAPS, &named(&name)).await.0, 409);
        delete_unreadable(&server, &path).await;
        assert_eq!(get(&server, &path).await.0, 404);
    }
    assert_eq!(list(&server, MAPS).await, (vec!["good".to_owned()], String::new()));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_starts_although_objects_that_it_looks_after_are_unreadable() {
    let server = TestServer::start().await;
    let all = pb::RangeRequest { key: "/registry/".into(), range_end: "/registry0".into(), ..Default::default() };
    let kvs = server.kv.range(all).await.unwrap().kvs;
    let keys: Vec<&str> = kvs.iter().map(|kv| &std::str::from_utf8(&kv.key).unwrap()["/registry/".len()..]).collect();
    assert!(keys.contains(&"core/services/default/kubernetes"));
    for key in keys {
        plant(&server.kv, key, GARBAGE).await;
    }
    let server = restart(server).await;
    assert_eq!(get(&server, "/readyz").await, (200, json!("ok")));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn objects_that_an_earlier_release_nested_too_deep_are_read_and_can_go() {
    let server = TestServer::start().await;
    let metadata = json!({"name": "a", "namespace": "default", "uid": "u", "finalizers": ["example.org/f"]});
    let mut map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "b"}});
    map["metadata"]["managedFields"] = json!([{"manager": "m", "operation": "Update", "fieldsV1": nested(140)}]);
    plant(&server.kv, "core/configmaps/default/a", &format!("kso\x01{map}")).await;
    let revision = json!({"apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": metadata, "revision": 1, "data": nested(124)});
    plant(&server.kv, "apps/controllerrevisions/default/a", &format!("kso\x01{revision}")).await;
    let server = restart(server).await;
    assert_eq!(list(&server, MAPS).await, (vec!["a".to_owned()], String::new()));
    assert_eq!(get(&server, &format!("{MAPS}/a")).await.1["data"], map["data"]);
    for path in [&format!("{MAPS}/a"), "/apis/apps/v1/namespaces/default/controllerrevisions/a"] {
        assert_eq!(server.json(admin(), "DELETE", path, &Value::Null).await.0, 200);
        let (code, answer) =
            server.json(admin(), "PATCH", path, &json!([{"op": "remove", "path": "/metadata/finalizers"}])).await;
        assert_eq!((code, get(&server, path).await.0), (200, 404), "{answer}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_an_unreadable_object_is_deleted_unsafely_and_only_with_the_right_to() {
    let server = TestServer::start().await;
    server.allow_dev(&["delete"]).await;
    server.create(MAPS, &named("good")).await;
    plant(&server.kv, "core/configmaps/default/bad", GARBAGE).await;
    for (who, name, options, code) in [
        (user("ann", "dev"), "/bad", json!({UNSAFE: true}), 403),
        (admin(), "/good", json!({UNSAFE: true}), 409),
        (admin(), "", json!({UNSAFE: true}), 422),
        (admin(), "/bad", json!({UNSAFE: true, "gracePeriodSeconds": 0}), 422),
        (admin(), "/bad", json!({UNSAFE: true, "dryRun": ["All"]}), 200),
        (admin(), "/bad", json!({UNSAFE: true}), 200),
        (admin(), "/bad", json!({UNSAFE: true}), 404),
    ] {
        assert_eq!(server.json(who, "DELETE", &format!("{MAPS}{name}"), &options).await.0, code, "{name} {options}");
    }
    assert_eq!(list(&server, MAPS).await.0, ["good"]);
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_watcher_keeps_an_object_that_becomes_unreadable_until_it_is_deleted() {
    let server = TestServer::start().await;
    server.create(MAPS, &named("a")).await;
    let watch = format!("{MAPS}?watch=true&timeoutSeconds=1&resourceVersion={}", server.kv.revision());
    plant(&server.kv, "core/configmaps/default/a", GARBAGE).await;
    server.create(MAPS, &named("b")).await;
    delete_unreadable(&server, &format!("{MAPS}/a")).await;
    let events = async |server: &TestServer| {
        let text = get(server, &watch).await.1;
        let events = text.as_str().unwrap().lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        events
            .map(|event| json!([event["type"], event["object"]["metadata"]["name"], event["object"]["code"]]))
            .collect::<Value>()
    };
    assert_eq!(events(&server).await, json!([["ADDED", "b", null], ["DELETED", "a", null]]));
    // The store serves this one, and does not know the last state.
    let server = restart(server).await;
    assert_eq!(events(&server).await, json!([["ADDED", "b", null], ["ERROR", null, 410]]));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_with_the_wrong_key_does_not_show_an_empty_list() {
    let kv = MemoryKv::new();
    let (right, wrong) = (start(&kv, Some("key1")).await, start(&kv, Some("key2")).await);
    right.create(SECRETS, &named("a")).await;
    let (names, warnings) = list(&wrong, SECRETS).await;
    assert!(names.is_empty() && warnings.contains("key1") && wrong.running.is_ready().await, "{warnings}");

    let began = tokio::time::Instant::now();
    let (watch, b) = (format!("{SECRETS}?watch=true&timeoutSeconds=100"), named("b"));
    tokio::join!(get(&wrong, &watch), async {
        sleep(Duration::from_secs(1)).await;
        right.create(SECRETS, &b).await
    });
    assert!(began.elapsed() < Duration::from_secs(100), "the watch ends, so that its client tries another master");
    let restarted = start(&kv, None).await;
    for server in [&wrong, &restarted] {
        for path in [SECRETS, &watch, "/api/v1/namespaces/kube-system/secrets?resourceVersion=0"] {
            let (code, answer) = get(server, path).await;
            assert!(
                code == 503 && answer["message"].as_str().unwrap().contains("--encryption-provider-config"),
                "{answer}"
            );
        }
        assert!(get(server, "/readyz").await.1.as_str().unwrap().contains("cannot decrypt"));
    }
    delete_unreadable(&wrong, &format!("{SECRETS}/a")).await;
    assert!(wrong.running.is_ready().await && list(&wrong, SECRETS).await.0.is_empty());
}

#[tokio::test(start_paused = true)]
async fn objects_in_clear_text_stay_readable_and_are_counted() {
    let kv = MemoryKv::new();
    start(&kv, None).await.create(SECRETS, &named("a")).await;
    let server = start(&kv, Some("key1")).await;
    let gauge =
        |count: usize| format!("keelstone_storage_objects_to_encrypt{{group=\"\",resource=\"secrets\"}} {count}");
    assert!(has_metric(&server, &gauge(1)).await);
    let patch = json!([{"op": "add", "path": "/data", "value": {"a": "YQ=="}}]);
    assert_eq!(server.json(admin(), "PATCH", &format!("{SECRETS}/a"), &patch).await.0, 200);
    assert!(has_metric(&server, &gauge(0)).await);
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_rule_of_admission_lets_no_user_pass() {
    let server = TestServer::start().await;
    server.allow_dev(&["create"]).await;
    let map = json!({"metadata": {"generateName": "a"}});
    let code = async |who, path: &str| server.json(who, "POST", path, &map).await.0;
    let (ann, elsewhere) = (user("ann", "dev"), "/api/v1/namespaces/kube-public/configmaps");
    plant(&server.kv, "core/resourcequotas/default/q", GARBAGE).await;
    assert_eq!((code(ann.clone(), MAPS).await, code(ann.clone(), elsewhere).await), (403, 201));
    plant(&server.kv, "admissionregistration.k8s.io/validatingadmissionpolicies/p", GARBAGE).await;
    assert_eq!((code(ann.clone(), elsewhere).await, code(admin(), elsewhere).await), (403, 201));
    delete_unreadable(&server, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/p").await;
    assert_eq!(code(ann, elsewhere).await, 201);
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_namespace_stays_until_its_unreadable_object_is_deleted() {
    let server = TestServer::start().await;
    let path = "/api/v1/namespaces/n";
    server.create("/api/v1/namespaces", &named("n")).await;
    plant(&server.kv, "core/secrets/n/bad", GARBAGE).await;
    let (_, mut namespace) = server.json(admin(), "DELETE", path, &Value::Null).await;
    namespace["spec"] = json!({});
    let finalize = async || server.json(admin(), "PUT", &format!("{path}/finalize"), &namespace).await.0;
    assert_eq!(finalize().await, 409);
    let (_, headers, _) = server.send(admin(), Request::get(path).body(Bytes::new()).unwrap()).await;
    assert!(headers["warning"].to_str().unwrap().contains("/namespaces/n/secrets/bad"));
    delete_unreadable(&server, &format!("{path}/secrets/bad")).await;
    assert_eq!((finalize().await, get(&server, path).await.0), (200, 404));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_service_keeps_its_address() {
    let server = TestServer::start().await;
    let allocation = json!({"owner": {"namespace": "default", "name": "bad", "since": 0}});
    let service =
        |name: &str| json!({"metadata": {"name": name}, "spec": {"clusterIP": "10.96.5.5", "ports": [{"port": 80}]}});
    let services = "/api/v1/namespaces/default/services";
    server.create(services, &service("bad")).await;
    // As old as an allocation has to be to be given back.
    let all = pb::RangeRequest { key: "/registry/".into(), range_end: "/registry0".into(), ..Default::default() };
    let kvs = server.kv.range(all).await.unwrap().kvs;
    let held = kvs.iter().find(|kv| kv.key.ends_with(b"/10.96.5.5") && kv.value.starts_with(b"kso\x01{\"owner"));
    let key = &std::str::from_utf8(&held.unwrap().key).unwrap()["/registry/".len()..];
    plant(&server.kv, key, &format!("kso\x01{allocation}")).await;
    plant(&server.kv, "core/services/default/bad", GARBAGE).await;
    let server = restart(server).await;
    assert_eq!(server.json(admin(), "POST", services, &service("other")).await.0, 422);
    server.stop().await;
}
