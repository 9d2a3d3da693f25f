//! Requests of other people's charts, clients and scripts, with the answers that Kubernetes gives.

use std::time::Duration;

use std::collections::BTreeSet;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};

use crate::support::{TestServer, admin};

const CORE: &str = "/api/v1/namespaces/default";

#[tokio::test(start_paused = true)]
async fn pods_of_charts_are_taken() {
    let server = TestServer::start().await;
    server.create(&format!("{CORE}/serviceaccounts"), &json!({"metadata": {"name": "default"}})).await;
    let context = json!({"allowPrivilegeEscalation": false, "capabilities": {"add": ["SYS_ADMIN"]}});
    let spec = json!({"containers": [{"name": "c", "image": "x", "securityContext": context}],
        "dnsConfig": {"searches": ["_sip._tcp.abc_d.example.com", "."]}});
    server.create(&format!("{CORE}/pods"), &json!({"metadata": {"name": "p"}, "spec": spec})).await;
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_shows_different_ports_and_addresses_and_takes_none() {
    let server = TestServer::start_with(|config| config.set_service_ranges("10.96.0.0/16,fd00::/112").unwrap()).await;
    let ports =
        json!([{"name": "a", "port": 80}, {"name": "b", "port": 443}, {"name": "c", "port": 8, "nodePort": 30001}]);
    let mut service = json!({"metadata": {"name": "two"}, "spec": {"type": "LoadBalancer", "ports": ports,
        "externalTrafficPolicy": "Local", "ipFamilyPolicy": "RequireDualStack"}});
    let (code, shown) = server.json(admin(), "POST", &format!("{CORE}/services?dryRun=All"), &service).await;
    assert_eq!(code, 201, "{shown}");
    let different = |service: &Value| {
        let spec = &service["spec"];
        let ports = spec["ports"].as_array().unwrap().iter().map(|port| &port["nodePort"]);
        let all = ports.chain([&spec["healthCheckNodePort"]]).chain(spec["clusterIPs"].as_array().unwrap());
        all.filter(|item| !item.is_null()).map(Value::to_string).collect::<BTreeSet<_>>().len()
    };
    assert_eq!(different(&shown), 6, "{shown}");

    // All that was shown is still free, for a Service of another name too.
    service = json!({"metadata": {"name": "other"}, "spec": shown["spec"]});
    server.create(&format!("{CORE}/services"), &service).await;
    let add =
        |port: u16| json!({"op": "add", "path": "/spec/ports/-", "value": {"name": format!("p{port}"), "port": port}});
    let path = format!("{CORE}/services/other?dryRun=All");
    let (code, shown) = server.json(admin(), "PATCH", &path, &json!([add(1), add(2)])).await;
    assert_eq!((code, different(&shown)), (200, 8), "{shown}");
}

#[tokio::test(start_paused = true)]
async fn a_count_of_zero_is_left_out_of_a_status_and_is_no_change() {
    let server = TestServer::start().await;
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "x"}]});
    let job = json!({"metadata": {"name": "j"}, "spec": {"template": {"spec": pod}}});
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let mut job = server.create(jobs, &job).await;
    let mut versions = BTreeSet::new();
    for _ in 0..2 {
        job["status"] = json!({"active": 1, "succeeded": 0, "failed": 0, "ready": 0});
        job = server.json(admin(), "PUT", &format!("{jobs}/j/status"), &job).await.1;
        assert_eq!(job["status"], json!({"active": 1, "ready": 0}));
        versions.insert(job["metadata"]["resourceVersion"].to_string());
    }
    assert_eq!(versions.len(), 1, "a controller that writes zeros would wake itself for ever");
}

#[tokio::test(start_paused = true)]
async fn an_autoscaler_has_the_counts_that_its_version_requires() {
    let server = TestServer::start().await;
    let path = |version: &str| format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers");
    let spec =
        json!({"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}});
    let created = server.create(&path("v1"), &json!({"metadata": {"name": "a"}, "spec": spec})).await;
    assert_eq!(created["status"], json!({"currentReplicas": 0, "desiredReplicas": 0}));
    let (_, written) = server.json(admin(), "PUT", &format!("{}/a/status", path("v1")), &created).await;
    assert_eq!(written, created);
    let (_, read) = server.json(admin(), "GET", &format!("{}/a", path("v2")), &Value::Null).await;
    assert_eq!(read["status"], json!({"desiredReplicas": 0}));
}

#[tokio::test(start_paused = true)]
async fn the_spare_bits_of_base64_are_ignored() {
    let server = TestServer::start().await;
    for (resource, field) in [("secrets", "data"), ("configmaps", "binaryData")] {
        let object = json!({"metadata": {"name": "a"}, field: {"a": "YR==", "b": "YWJ="}});
        let created = server.create(&format!("{CORE}/{resource}"), &object).await;
        assert_eq!(created[field], json!({"a": "YQ==", "b": "YWI="}));
    }
}

/// client-go clears the kind of a single object, and its users compare such objects with the items of lists.
#[tokio::test(start_paused = true)]
async fn the_items_of_a_list_have_no_kind() {
    let server = TestServer::start().await;
    let path = format!("{CORE}/secrets");
    let secret = json!({"metadata": {"name": "a"}, "data": {"apiVersion": "YQ==", "kind": "YQ=="}, "immutable": true});
    let typed = server.create(&path, &secret).await;
    let mut untyped = typed.clone();
    untyped.as_object_mut().unwrap().retain(|key, _| key != "kind" && key != "apiVersion");
    let partial = ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
    for (accept, item) in [
        ("application/json".to_owned(), &untyped),
        ("application/vnd.kubernetes.protobuf, */*".to_owned(), &untyped),
        (
            format!("application/vnd.kubernetes.protobuf{partial},application/json{partial},application/json"),
            &json!({"metadata": typed["metadata"]}),
        ),
    ] {
        let request = Request::get(&path).header("accept", &accept).body(Bytes::new()).unwrap();
        let list: Value = serde_json::from_slice(&server.send(admin(), request).await.2).unwrap();
        assert_eq!(list["items"], json!([item]), "{accept}");
        assert!(list["kind"].as_str().unwrap().ends_with("List"));
    }
    let (_, pretty) = server.json(admin(), "GET", &format!("{path}?pretty=true"), &Value::Null).await;
    assert_eq!(pretty["items"], json!([untyped]));
}

#[tokio::test(start_paused = true)]
async fn a_client_can_shorten_the_time_of_its_request() {
    let kv = keelstone_storage::testing::MemoryKv::new();
    let slow = crate::support::slow::SlowKv::new(kv.clone(), "/registry/core/secrets/", Duration::from_secs(2));
    let running = crate::support::start_on(keelstone_env::Env::os(), slow, |_| {}).await;
    let server = TestServer { running, kv };
    let secret = json!({"metadata": {"generateName": "a"}});
    for (timeout, wanted) in [("1s", 504), ("3s", 201), ("0s", 201), ("-1s", 201), ("9h", 201), ("", 201), ("3", 400)] {
        let (code, answer) = server.json(admin(), "POST", &format!("{CORE}/secrets?timeout={timeout}"), &secret).await;
        assert_eq!(code, wanted, "{timeout}: {answer}");
    }
    let watch = format!("{CORE}/secrets?watch=1&timeout=soon&timeoutSeconds=1");
    assert_eq!(server.json(admin(), "GET", &watch, &Value::Null).await.0, 200);
    server.stop().await;
}

/// Go cannot tell a document's empty set of schemas from none, so such a document changes when a client writes it again.
#[tokio::test(start_paused = true)]
async fn the_kinds_of_resource_metrics_have_schemas() {
    let server = TestServer::start().await;
    let (_, document) = server.json(admin(), "GET", "/openapi/v3/apis/metrics.k8s.io/v1beta1", &Value::Null).await;
    for (kind, field) in [("NodeMetrics", "usage"), ("PodMetrics", "containers")] {
        let fields = &document["components"]["schemas"][format!("io.k8s.metrics.v1beta1.{kind}")]["properties"];
        let metadata = fields["metadata"]["$ref"].as_str().unwrap();
        assert!(fields[field].is_object() && document.pointer(&metadata[1..]).is_some(), "{fields}");
    }
    server.stop().await;
}
