//! Kinds that clients define, on several masters and over a restart.

use std::time::Duration;

use crate::support::{admin, start_on};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use keelstone_apiserver::RunningApiServer;
use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_storage::testing::MemoryKv;
use keelstone_store_client::EtcdKv;
use serde_json::{json, Value};
use tower::ServiceExt;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

fn definition() -> Value {
    let spec = json!({"type": "object", "properties": {"size": {"type": "integer"}}});
    json!({"metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com", "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"}, "versions": [{"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}}]}})
}

async fn call(server: &RunningApiServer, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
    let request = Request::builder().method(method).uri(path).header("content-type", "application/merge-patch+json");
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
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

async fn delete(server: &RunningApiServer, name: &str) {
    let path = format!("{DEFINITIONS}/{name}");
    assert_eq!(call(server, "DELETE", &path, &Value::Null).await.0, 200);
    while call(server, "GET", &path, &Value::Null).await.0 != 404 {
        tokio::time::sleep(Duration::from_millis(100)).await;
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
