//! The JSON gateway: the same requests to a real etcd's and to this store's; status and JSON must be equal.

use keelstone_etcd_api::ApiError;
use keelstone_store_server::constants::{GRPC_OVERHEAD_BYTES, REQUEST_BYTES_MAX};
use serde_json::Value;

use crate::{
    auth::{quick, secure},
    common::{Cluster, etcd},
    web::{Answer, post, request},
};

/// Path, body, and how many lines of a streamed answer are read.
type Call = (&'static str, &'static str, usize);

const ALL: usize = usize::MAX;

/// In an order in which each finds what it needs. `YQ==` is `a`, `Yg==` is `b`, `AA==` is a zero byte.
const CALLS: &[Call] = &[
    ("/v3/kv/put", r#"{"key":"YQ==","value":"Yg=="}"#, ALL),
    ("/v3/kv/put", r#"{"key":"YQ==","value":"Yw==","prev_kv":true}"#, ALL),
    ("/v3/kv/put", r#"{"key":"Yg==","value":"Yw==","prevKv":true}"#, ALL),
    ("/v3/kv/range", r#"{"key":"YQ=="}"#, ALL),
    ("/v3beta/kv/range", r#"{"key":"YQ=="}"#, ALL),
    ("/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","limit":"1"}"#, ALL),
    ("/v3/kv/range", r#"{"key":"AA==","rangeEnd":"AA==","limit":1,"sort_order":"DESCEND","sort_target":"MOD"}"#, ALL),
    ("/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","sort_order":2,"count_only":true}"#, ALL),
    ("/v3/kv/range", r#"{"key":"YQ==","nonsense":1}"#, ALL),
    ("/v3/kv/range", r#"{"key":"YQ==","revision":"1"}"#, ALL),
    ("/v3/kv/range", r#"{"key":"YQ==","revision":"2"}  "#, ALL),
    ("/v3/kv/range", r#"{"key":"YQ==","revision":99}"#, ALL),
    ("/v3/kv/range", r#"{"key":"YQ=="} {"key":"YQ=="}"#, ALL),
    ("/v3/kv/range", "{}", ALL),
    ("/v3/kv/range", "", ALL),
    ("/v3/nonsense", "{}", ALL),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"key":"YQ==","target":"VALUE","value":"Yw==","result":"EQUAL"}],
            "success":[{"request_put":{"key":"YQ==","value":"Yg==","prev_kv":true}},{"requestRange":{"key":"YQ=="}}],
            "failure":[{"request_delete_range":{"key":"YQ=="}}]}"#,
        ALL,
    ),
    ("/v3/kv/txn", r#"{"success":[{"request_txn":{"success":[{"request_range":{"key":"YQ=="}}]}}]}"#, ALL),
    ("/v3/kv/txn", r#"{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"YQ=="}}]}"#, ALL),
    ("/v3/kv/deleterange", r#"{"key":"Yg==","prev_kv":true}"#, ALL),
    ("/v3/lease/grant", r#"{"TTL":"100","ID":7}"#, ALL),
    ("/v3/lease/grant", r#"{"TTL":"100","ID":"7"}"#, ALL),
    ("/v3/lease/grant", r#"{"TTL":"99999999999"}"#, ALL),
    ("/v3/kv/put", r#"{"key":"bA==","lease":"7"}"#, ALL),
    ("/v3/lease/keepalive", r#"{"ID":7}{"ID":9}"#, ALL),
    ("/v3/lease/timetolive", r#"{"ID":9,"keys":true}"#, ALL),
    ("/v3/kv/lease/leases", "{}", ALL),
    ("/v3/lease/leases", "{}", ALL),
    ("/v3/watch", r#"{"create_request":{"key":"YQ==","start_revision":1,"prev_kv":true}}"#, 2),
    ("/v3/watch", r#"{"create_request":{"key":"YQ==","start_revision":2,"filters":["NOPUT"],"watch_id":"5"}}"#, 1),
    ("/v3/kv/compaction", r#"{"revision":"3","physical":true}"#, ALL),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#, ALL),
    ("/v3/watch", r#"{"create_request":{"key":"YQ==","start_revision":1}}"#, 2),
    ("/v3/lease/revoke", r#"{"ID":7}"#, ALL),
    ("/v3/kv/lease/revoke", r#"{"ID":8}"#, ALL),
    ("/v3/maintenance/alarm", r#"{"action":"GET"}"#, ALL),
    ("/v3/maintenance/transfer-leadership", r#"{"targetID":"5"}"#, ALL),
    ("/v3/cluster/member/remove", r#"{"ID":"5"}"#, ALL),
    ("/v3/cluster/member/promote", r#"{"ID":"5"}"#, ALL),
    ("/v3/auth/status", "{}", ALL),
    ("/v3/auth/user/get", r#"{"name":"x"}"#, ALL),
    ("/v3/auth/role/add", r#"{"name":"r"}"#, ALL),
    ("/v3/auth/role/grant", r#"{"name":"r","perm":{"permType":"READWRITE","key":"YQ==","range_end":"Yg=="}}"#, ALL),
    ("/v3/auth/role/get", r#"{"role":"r"}"#, ALL),
    ("/v3/auth/user/add", r#"{"name":"u","password":"p"}"#, ALL),
    ("/v3/auth/user/grant", r#"{"user":"u","role":"r"}"#, ALL),
    ("/v3/auth/user/get", r#"{"name":"u"}"#, ALL),
    ("/v3/auth/user/list", "{}", ALL),
    ("/v3/auth/role/list", "{}", ALL),
    ("/v3/auth/authenticate", r#"{"name":"u","password":"p"}"#, ALL),
    ("/v3/auth/user/delete", r#"{"name":"u"}"#, ALL),
    ("/v3/auth/role/delete", r#"{"role":"r"}"#, ALL),
];

/// Requests that Go's JSON decoder refuses in words of its own: only status and code are compared.
const UNREADABLE: &[(&str, &str)] = &[
    ("/v3/kv/range", "garbage"),
    ("/v3/kv/range", r#"{"key":5}"#),
    ("/v3/kv/range", r#"{"key":"%%"}"#),
    ("/v3/kv/range", r#"{"key":"YQ==","limit":"x"}"#),
    ("/v3/kv/range", r#"{"key":"YQ=="#),
];

/// Removes the fields that differ between any two clusters.
fn comparable(mut answer: Value) -> Value {
    if let Some(inner) = answer.get_mut("result").map(Value::take) {
        return comparable(inner);
    }
    if answer.get("compact_revision").is_some() {
        // etcd leaves out the reason and the header's revision of a watch that a compaction ended.
        answer.as_object_mut().map(|fields| (fields.remove("cancel_reason"), fields.remove("header")));
    }
    if answer.get("error").is_some_and(|error| *error == answer["message"]) {
        // Older releases of etcd say it twice, and this store still does.
        answer.as_object_mut().map(|fields| fields.remove("error"));
    }
    if let Some(header) = answer.get_mut("header").and_then(Value::as_object_mut) {
        header.retain(|name, _| name == "revision");
    }
    answer
}

fn text(answer: &Answer) -> String {
    let json: Vec<Value> = answer.json().into_iter().map(comparable).collect();
    format!("{} {:?} {json:?}", answer.status, answer.headers.get("content-type"))
}

async fn call(address: &str, (path, body, lines): Call) -> Answer {
    request(address, "POST", path, &[], body, lines).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_answered_as_by_etcds_gateway() {
    let Some(real) = etcd::Etcd::start_newest(1).await else { return };
    let ours = Cluster::start(1).await;
    let (theirs, own) = (&real.endpoints[0], &ours.endpoints()[0]);
    let mut differences = Vec::new();
    for request in CALLS {
        let (expected, found) = (call(theirs, *request).await, call(own, *request).await);
        if text(&expected) != text(&found) {
            differences.push(format!("{request:?}\n  etcd: {}\n  ours: {}", text(&expected), text(&found)));
        }
    }
    for (path, body) in UNREADABLE {
        let (expected, found) = (post(theirs, path, body).await, post(own, path, body).await);
        let code = |answer: &Answer| (answer.status, answer.json()[0]["code"].clone());
        if code(&expected) != code(&found) {
            differences.push(format!("{path} {body}\n  etcd: {expected:?}\n  ours: {found:?}"));
        }
    }
    for method in ["GET", "PUT", "DELETE", "OPTIONS"] {
        let of = |address: String| async move { request(&address, method, "/v3/kv/range", &[], "", ALL).await };
        let (expected, found) = (of(theirs.clone()).await, of(own.clone()).await);
        if text(&expected) != text(&found) {
            differences.push(format!("{method}: {expected:?} {found:?}"));
        }
    }
    ours.stop_all().await;
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bounds_metadata_and_origins() {
    let cluster = Cluster::start(1).await;
    let address = &cluster.endpoints()[0];
    // One byte beyond the bound, and no more: the member closes the connection under a client that still writes.
    let mut large = r#"{"key":"YQ==","value":""#.to_owned();
    large += &"A".repeat(2 * (REQUEST_BYTES_MAX + GRPC_OVERHEAD_BYTES) + 1 - large.len());
    let refused = post(address, "/v3/kv/put", &large).await;
    assert_eq!((refused.status, &refused.json()[0]["code"]), (429, &8.into()), "{}", refused.body);
    let larger = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(2_200_000));
    let refused = post(address, "/v3/kv/put", &larger).await;
    assert_eq!(refused.json()[0]["message"], "etcdserver: request is too large");
    // etcd 3.7 never answers the first, and takes the second for the default.
    assert_eq!(post(address, "/v3/watch", "garbage").await.status, 500);
    assert_eq!(post(address, "/v3/kv/range", r#"{"key":"YQ==","sort_target":"WRONG"}"#).await.status, 400);
    let deep = "[".repeat(100_000);
    assert_eq!(post(address, "/v3/kv/txn", &deep).await.status, 400);
    let nested = format!("{}{}", r#"{"success":[{"request_txn":"#.repeat(3_000), "}]}".repeat(3_000));
    assert_eq!(post(address, "/v3/kv/txn", &nested).await.status, 400);
    let led =
        request(address, "POST", "/v3/kv/range", &[("Grpc-Metadata-hasleader", "true")], r#"{"key":"YQ=="}"#, ALL);
    let led = led.await;
    assert_eq!(led.status, 200);
    assert_eq!(led.headers["access-control-allow-origin"], "*");
    assert_eq!(led.headers["grpc-metadata-content-type"], "application/grpc");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_passed_on() {
    let cluster = Cluster::start_with(1, quick).await;
    let address = &cluster.endpoints()[0];
    secure(address).await;
    let login = post(address, "/v3/auth/authenticate", r#"{"name":"alice","password":"alice"}"#).await;
    let token = login.json()[0]["token"].as_str().unwrap().to_owned();
    let put = |key: &'static str, token: String| async move {
        let headers = [("Authorization", token.as_str())];
        let body = format!(r#"{{"key":"{key}","value":"Yg=="}}"#);
        let answer = request(address, "POST", "/v3/kv/put", &headers, &body, ALL).await;
        (answer.status, answer.json()[0]["message"].clone())
    };
    assert_eq!(put("YQ==", token.clone()).await.0, 200);
    assert_eq!(put("eA==", token).await, (403, ApiError::PermissionDenied.text().into()));
    assert_eq!(put("YQ==", "forged".to_owned()).await, (401, ApiError::InvalidAuthToken.text().into()));
    let nobody = post(address, "/v3/kv/put", r#"{"key":"YQ=="}"#).await;
    assert_eq!(nobody.json()[0]["message"], ApiError::UserEmpty.text());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maintenance_answers_have_the_fields_that_scripts_look_for() {
    let cluster = Cluster::start(1).await;
    let address = cluster.endpoints().remove(0);
    let ask = async |path: &str| crate::web::request(&address, "POST", path, &[], "{}", usize::MAX).await;
    assert_eq!(ask("/v3/maintenance/defragment").await.body, "{}");
    assert!(ask("/v3/maintenance/hash").await.json()[0]["hash"].is_number(), "also of an empty store");
    let snapshot = ask("/v3/maintenance/snapshot").await.body;
    assert!(snapshot.starts_with(r#"{"result":{"header":"#));
    assert!(snapshot.lines().last().unwrap().starts_with(r#"{"result":{"blob":"#));
    cluster.stop_all().await;
}
