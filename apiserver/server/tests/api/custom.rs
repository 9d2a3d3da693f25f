//! Kinds that clients define, on several masters and over a restart.

use std::time::Duration;

use crate::support::{admin, slow::SlowKv, start_on};
use bytes::Bytes;
use futures::FutureExt;
use http::Request;
use http_body_util::{BodyExt, Full};
use keelstone_apiserver::RunningApiServer;
use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_storage::testing::MemoryKv;
use keelstone_store_client::EtcdKv;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

pub const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
const WIDGET_KEYS: &str = "/registry/example.com/widgets/";

fn definition() -> Value {
    let spec = json!({"type": "object", "properties": {"size": {"type": "integer"}}});
    json!({"metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com", "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"}, "versions": [{"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}}]}})
}

async fn call(server: &RunningApiServer, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
    // Only an apply needs to name its manager.
    let patch = if path.contains("fieldManager=") { "apply-patch+yaml" } else { "merge-patch+json" };
    let request = Request::builder().method(method).uri(path).header("content-type", format!("application/{patch}"));
    let request = if method == "PATCH" { request } else { Request::builder().method(method).uri(path) };
    let response = server.local_service(admin()).oneshot(request.body(Full::new(body)).unwrap()).await.unwrap();
    let code = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (code, serde_json::from_slice(&body).unwrap_or_default())
}

async fn until_established(server: &RunningApiServer, name: &str) {
    loop {
        let (_, found) = call(server, "GET", &format!("{DEFINITIONS}/{name}"), &Value::Null).await;
        let conditions = found["status"]["conditions"].as_array().cloned().unwrap_or_default();
        if conditions.iter().any(|condition| condition["type"] == "Established" && condition["status"] == "True") {
            return;
        }
        sleep(Duration::from_millis(1)).await;
    }
}

async fn delete(server: &RunningApiServer, name: &str) {
    let path = format!("{DEFINITIONS}/{name}");
    assert_eq!(call(server, "DELETE", &path, &Value::Null).await.0, 200);
    while call(server, "GET", &path, &Value::Null).await.0 != 404 {
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_object_is_refused_before_its_defaults_make_it_huge() {
    let server = start_on(Env::os(), MemoryKv::new(), |_| {}).await;
    let mut large = definition();
    let numbers = json!({"type": "array", "items": {"type": "integer"}, "default": vec![0; 1_000]});
    large["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] =
        json!({"type": "array", "items": {"type": "object", "properties": {"numbers": numbers}}});
    assert_eq!(call(&server, "POST", DEFINITIONS, &large).await.0, 201);
    until_established(&server, "widgets.example.com").await;
    let widget = |items: usize| json!({"metadata": {"name": "a"}, "spec": vec![json!({}); items]});
    assert_eq!(call(&server, "POST", WIDGETS, &widget(2)).await.0, 201);
    for (method, path) in [("POST", WIDGETS), ("PATCH", &format!("{WIDGETS}/a"))] {
        let (code, status) = call(&server, method, path, &widget(1_000)).await;
        assert!(code == 413 && status["message"].as_str().unwrap().contains("with its defaults"), "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_kind_is_served_by_all_masters_once_it_is_established() {
    let kv = MemoryKv::new();
    let one = start_on(Env::os(), kv.clone(), |_| {}).await;
    let other = start_on(Env::os(), kv.clone(), |config| config.name = "m2".into()).await;
    assert_eq!(call(&one, "POST", DEFINITIONS, &definition()).await.0, 201);
    until_established(&one, "widgets.example.com").await;
    let widget = json!({"metadata": {"name": "a"}, "spec": {"size": 1, "colour": "red"}});
    let (code, made) = call(&other, "POST", WIDGETS, &widget).await;
    assert_eq!((code, &made["spec"]), (201, &json!({"size": 1})), "{made}");
    let (code, group) = call(&other, "GET", "/apis/example.com", &Value::Null).await;
    assert_eq!((code, &group["preferredVersion"]["version"]), (200, &json!("v1")));

    // A field that is declared later is kept from then on, by both.
    let mut newer = definition();
    newer["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["colour"] =
        json!({"type": "string", "default": "blue"});
    let path = format!("{DEFINITIONS}/widgets.example.com");
    assert_eq!(call(&one, "PATCH", &path, &json!({"spec": newer["spec"]})).await.0, 200);
    let (_, found) = call(&one, "GET", &format!("{WIDGETS}/a"), &Value::Null).await;
    assert_eq!(found["spec"], json!({"size": 1, "colour": "blue"}));
    let (_, again) = call(&one, "POST", WIDGETS, &json!({"metadata": {"name": "b"}, "spec": {"colour": "red"}})).await;
    assert_eq!(again["spec"]["colour"], "red");

    // Another master finds all of it in the store.
    other.shutdown().await;
    let third = start_on(Env::os(), kv.clone(), |config| config.name = "m3".into()).await;
    let (code, list) = call(&third, "GET", WIDGETS, &Value::Null).await;
    assert_eq!((code, list["items"].as_array().map(Vec::len)), (200, Some(2)));

    // Objects go with their definition, also when no version of them is served.
    newer["spec"]["versions"][0]["served"] = false.into();
    assert_eq!(call(&third, "PATCH", &path, &json!({"spec": newer["spec"]})).await.0, 200);
    assert_eq!(call(&third, "GET", WIDGETS, &Value::Null).await.0, 404);
    delete(&third, "widgets.example.com").await;
    assert_eq!(call(&one, "GET", &path, &Value::Null).await.0, 404);
    assert_eq!(call(&one, "GET", WIDGETS, &Value::Null).await.0, 404);
    assert_eq!(call(&third, "GET", "/apis/example.com/v1", &Value::Null).await.0, 404);
    assert_eq!(call(&third, "POST", DEFINITIONS, &definition()).await.0, 201);
    until_established(&third, "widgets.example.com").await;
    let (code, list) = call(&one, "GET", WIDGETS, &Value::Null).await;
    assert_eq!((code, list["items"].as_array().map(Vec::len)), (200, Some(0)), "the old ones are gone");
    one.shutdown().await;
    third.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_definition_of_a_built_in_kind_takes_nothing_with_it() {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
    let server = start_on(Env::os(), MemoryKv::new(), |_| {}).await;
    let lease = json!({"metadata": {"name": "a"}, "spec": {"holderIdentity": "x"}});
    assert_eq!(call(&server, "POST", LEASES, &lease).await.0, 201);
    let mut definition = definition();
    let approved = json!({"api-approved.kubernetes.io": "unapproved, a test"});
    definition["metadata"] = json!({"name": "leases.coordination.k8s.io", "annotations": approved});
    definition["spec"]["group"] = "coordination.k8s.io".into();
    definition["spec"]["names"] = json!({"plural": "leases", "kind": "Lease"});
    assert_eq!(call(&server, "POST", DEFINITIONS, &definition).await.0, 201);
    until_established(&server, "leases.coordination.k8s.io").await;
    delete(&server, "leases.coordination.k8s.io").await;
    let (code, found) = call(&server, "GET", &format!("{LEASES}/a"), &Value::Null).await;
    assert_eq!((code, &found["spec"]["holderIdentity"]), (200, &json!("x")));
    server.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn events_expire_and_objects_of_a_custom_kind_of_that_name_do_not() {
    let kv = MemoryKv::new();
    let server = start_on(Env::os(), kv.clone(), |_| {}).await;
    let mut events = definition();
    events["metadata"]["name"] = "events.example.com".into();
    events["spec"]["names"] = json!({"plural": "events", "kind": "Event"});
    assert_eq!(call(&server, "POST", DEFINITIONS, &events).await.0, 201);
    until_established(&server, "events.example.com").await;
    let newer = json!({"eventTime": "2026-01-01T00:00:00.000000Z", "type": "Normal", "reason": "r", "action": "a",
        "reportingController": "c", "reportingInstance": "i"});
    for (api, name, mut object, expires) in [
        ("/apis/example.com/v1", "custom", json!({}), false),
        ("/api/v1", "older", json!({}), true),
        ("/apis/events.k8s.io/v1", "newer", newer, true),
    ] {
        object["metadata"]["name"] = name.into();
        let (code, made) = call(&server, "POST", &format!("{api}/namespaces/default/events"), &object).await;
        assert_eq!(code, 201, "{made}");
        let all = pb::RangeRequest { key: "/".into(), range_end: "0".into(), ..Default::default() };
        let stored = kv.range(all).await.unwrap().kvs;
        let stored = stored.iter().find(|stored| stored.key.ends_with(format!("/default/{name}").as_bytes())).unwrap();
        assert_eq!(stored.lease != 0, expires, "{name}");
    }
}

/// A definition that comes after that of widgets, by its age and by its name.
fn yaks() -> Value {
    let mut yaks = definition();
    yaks["metadata"]["name"] = "yaks.example.com".into();
    yaks["spec"]["names"] = json!({"plural": "yaks", "kind": "Yak"});
    yaks
}

/// Defines widgets, and makes some with these numbers in their names.
async fn make_widgets(server: &RunningApiServer, numbers: impl IntoIterator<Item = u32>) {
    assert_eq!(call(server, "POST", DEFINITIONS, &definition()).await.0, 201);
    until_established(server, "widgets.example.com").await;
    for number in numbers {
        assert_eq!(call(server, "POST", WIDGETS, &json!({"metadata": {"name": format!("w{number}")}})).await.0, 201);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_sees_every_object_go_with_its_definition_and_then_ends() {
    let kv = MemoryKv::new();
    let quick = start_on(Env::os(), SlowKv::new(kv.clone(), WIDGET_KEYS, Duration::from_millis(10)), |_| {}).await;
    let lagging_kv = SlowKv::new(kv, WIDGET_KEYS, Duration::ZERO);
    let lagging = start_on(Env::os(), lagging_kv.clone(), |config| config.name = "m2".into()).await;
    make_widgets(&quick, 0..5).await;
    // The store itself would serve a watch that came before the cache is filled.
    sleep(Duration::from_secs(1)).await;
    let mut watches = Vec::new();
    for (master, server) in [("quick", &quick), ("lagging", &lagging)] {
        let (_, list) = call(server, "GET", WIDGETS, &Value::Null).await;
        let version = list["metadata"]["resourceVersion"].as_str().unwrap();
        let request = Request::builder().uri(format!("{WIDGETS}?watch=true&resourceVersion={version}"));
        let request = request.body(Full::new(Bytes::new())).unwrap();
        let response = server.local_service(admin()).oneshot(request).await.unwrap();
        assert_eq!(response.status().as_u16(), 200, "{master}");
        watches.push((master, response.into_body()));
    }

    // One master sees the deletion step by step, the other all at once.
    lagging_kv.hold_watches(true);
    delete(&quick, "widgets.example.com").await;
    lagging_kv.hold_watches(false);
    // The clients are slow too: they read only when no master serves the kind any more.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(call(&lagging, "GET", WIDGETS, &Value::Null).await.0, 404);
    let expected: Vec<Value> = (0..5).map(|number| json!(["DELETED", format!("w{number}")])).collect();
    for (master, body) in watches {
        let body = timeout(Duration::from_secs(5), body.collect()).await.expect("the watch ends").unwrap().to_bytes();
        let events = serde_json::Deserializer::from_slice(&body).into_iter::<Value>().map(Result::unwrap);
        let seen = events.map(|event| json!([event["type"], event["object"]["metadata"]["name"]]));
        assert_eq!(seen.collect::<Vec<_>>(), expected, "{master}");
    }
    quick.shutdown().await;
    lagging.shutdown().await;
}

/// Deletes the definition of widgets, which takes long. Another definition comes and goes meanwhile.
async fn yaks_pass_widgets(server: &RunningApiServer) {
    let widgets = format!("{DEFINITIONS}/widgets.example.com");
    assert_eq!(call(server, "DELETE", &widgets, &Value::Null).await.0, 200);
    let come_and_go = async {
        assert_eq!(call(server, "POST", DEFINITIONS, &yaks()).await.0, 201);
        until_established(server, "yaks.example.com").await;
        delete(server, "yaks.example.com").await;
    };
    timeout(Duration::from_secs(5), come_and_go).await.expect("yaks do not wait for widgets");
    assert_eq!(call(server, "GET", &widgets, &Value::Null).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_definition_that_goes_slowly_delays_no_other() {
    let kv = SlowKv::new(MemoryKv::new(), WIDGET_KEYS, Duration::from_secs(1));
    let server = start_on(Env::os(), kv, |_| {}).await;
    make_widgets(&server, 0..10).await;
    yaks_pass_widgets(&server).await;
    sleep(Duration::from_secs(15)).await;
    assert_eq!(call(&server, "GET", &format!("{DEFINITIONS}/widgets.example.com"), &Value::Null).await.0, 404);
    server.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_definition_that_cannot_go_delays_no_other() {
    let server = start_on(Env::os(), MemoryKv::new(), |_| {}).await;
    make_widgets(&server, [0]).await;
    // The widget cannot be read any more, because the Service of the webhook does not exist.
    let mut old = definition()["spec"]["versions"][0].clone();
    let mut new = old.clone();
    new["name"] = "v2".into();
    (old["served"], old["storage"]) = (false.into(), false.into());
    let conversion = json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "default", "name": "none"}}}});
    let patch = json!({"spec": {"versions": [old, new], "conversion": conversion}});
    let (code, answer) = call(&server, "PATCH", &format!("{DEFINITIONS}/widgets.example.com"), &patch).await;
    assert_eq!(code, 200, "{answer}");
    yaks_pass_widgets(&server).await;
    server.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_master_leaves_the_objects_of_the_next_definition_alone() {
    let kv = MemoryKv::new();
    let quick = start_on(Env::os(), SlowKv::new(kv.clone(), WIDGET_KEYS, Duration::from_millis(10)), |_| {}).await;
    let slow_kv = SlowKv::new(kv, WIDGET_KEYS, Duration::from_secs(3));
    let slow = start_on(Env::os(), slow_kv, |config| config.name = "m2".into()).await;
    make_widgets(&quick, 0..5).await;
    delete(&quick, "widgets.example.com").await;
    make_widgets(&quick, [4]).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(call(&quick, "GET", &format!("{WIDGETS}/w4"), &Value::Null).await.0, 200);
    quick.shutdown().await;
    slow.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_dropped_request_leaves_no_deleted_kind_in_discovery() {
    const KEYS: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/";
    let kv = MemoryKv::new();
    let server = start_on(Env::os(), SlowKv::new(kv.clone(), KEYS, Duration::from_secs(2)), |_| {}).await;
    make_widgets(&server, []).await;
    assert_eq!(call(&server, "POST", DEFINITIONS, &yaks()).await.0, 201);
    // The controller is busy with the names of yaks, so a request is the first to meet the next two changes.
    sleep(Duration::from_millis(100)).await;
    let key = |name: &str| Bytes::from(format!("{KEYS}{name}.example.com"));
    kv.delete_range(pb::DeleteRangeRequest { key: key("widgets"), ..Default::default() }).await.unwrap();
    let stored = kv.range(pb::RangeRequest { key: key("yaks"), ..Default::default() }).await.unwrap().kvs.remove(0);
    kv.put(pb::PutRequest { key: stored.key, value: stored.value, ..Default::default() }).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    drop(call(&server, "GET", WIDGETS, &Value::Null).now_or_never());
    let (code, found) = call(&server, "GET", "/apis/example.com/v1", &Value::Null).await;
    assert_eq!(code, 404, "{found}");
    server.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_write_of_the_status_owns_no_metadata() {
    let server = start_on(Env::os(), MemoryKv::new(), |_| {}).await;
    let mut definition = definition();
    let version = &mut definition["spec"]["versions"][0];
    version["subresources"] = json!({"status": {}});
    version["schema"]["openAPIV3Schema"]["properties"]["status"] =
        json!({"type": "object", "properties": {"size": {"type": "integer"}}});
    assert_eq!(call(&server, "POST", DEFINITIONS, &definition).await.0, 201);
    until_established(&server, "widgets.example.com").await;
    let widget = |colour: &str, size: u32| {
        json!({"apiVersion": "example.com/v1", "kind": "Widget",
            "metadata": {"name": "a", "labels": {"colour": colour}}, "status": {"size": size}})
    };
    assert_eq!(call(&server, "POST", WIDGETS, &widget("red", 0)).await.0, 201);
    for (query, size) in [("", 1), ("?fieldManager=other&force=true", 2)] {
        let (code, found) = call(&server, "PATCH", &format!("{WIDGETS}/a/status{query}"), &widget("blue", size)).await;
        assert_eq!((code, &found["status"]["size"]), (200, &json!(size)), "{found}");
        let entries = found["metadata"]["managedFields"].as_array().unwrap().iter();
        let owners: Vec<_> = entries.filter(|entry| entry["fieldsV1"].get("f:metadata").is_some()).collect();
        assert!(owners.len() == 1 && owners[0].get("subresource").is_none(), "{found}");
        assert!(owners[0]["fieldsV1"]["f:metadata"]["f:labels"].get("f:colour").is_some(), "{found}");
    }
    server.shutdown().await;
}
