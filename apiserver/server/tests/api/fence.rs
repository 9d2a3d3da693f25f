//! A write with a fencing token is committed only while its Lease has that token, whatever the verb.

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use keelstone_access::User;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::support::{TestServer, admin, user};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
const PODS: &str = "/api/v1/namespaces/default/pods";
const FENCE: &str = "kube-system/l 0 0 1 a";

fn lease(holder: &str, epoch: u64, token: &str) -> Value {
    let metadata = json!({"name": "l", "annotations": {"keelstone.io/fence": token}});
    json!({"metadata": metadata, "spec": {"holderIdentity": holder, "leaseTransitions": epoch}})
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
}

async fn start() -> TestServer {
    let server = TestServer::start().await;
    server.create(LEASES, &lease("a", 0, "0 0 1 a")).await;
    let account = json!({"metadata": {"name": "default"}});
    server.json(admin(), "POST", "/api/v1/namespaces/default/serviceaccounts", &account).await;
    server
}

async fn set_lease(server: &TestServer, mut lease: Value) {
    let path = format!("{LEASES}/l");
    let (_, old) = server.json(admin(), "GET", &path, &Value::Null).await;
    lease["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"].clone();
    assert_eq!(server.json(admin(), "PUT", &path, &lease).await.0, 200);
}

/// The code and the reason of the answer.
async fn write(server: &TestServer, who: User, fence: &str, (method, path, body): &Write) -> (u16, String) {
    let kind = match *method {
        "PATCH" if path.contains("fieldManager") => "application/apply-patch+yaml",
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    };
    let request = Request::builder().method(*method).uri(format!("/fenced{path}")).header("content-type", kind);
    let request = request.header("keelstone-fence", fence).body(Bytes::from(body.to_string())).unwrap();
    let (code, headers, answer) = server.send(who, request).await;
    assert_eq!(headers["keelstone-fence"], "enforced");
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    (code, answer["reason"].as_str().unwrap_or_default().to_owned())
}

type Write = (&'static str, String, Value);

/// One write of each kind. They expect the pods `p`, `q` and `r`.
fn writes() -> Vec<Write> {
    let map = |name: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
    let maps = "/api/v1/namespaces/default/configmaps";
    let service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}});
    let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "p"}, "target": {"name": "n"}});
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "q"}});
    vec![
        ("POST", maps.into(), map("created")),
        ("POST", "/api/v1/namespaces/default/services".into(), service),
        ("PATCH", format!("{maps}/applied?fieldManager=m"), map("applied")),
        ("PATCH", format!("{PODS}/p"), json!({"metadata": {"labels": {"a": "b"}}})),
        ("PATCH", format!("{PODS}/p/status"), json!({"status": {"message": "m"}})),
        ("POST", format!("{PODS}/p/binding"), binding),
        ("POST", format!("{PODS}/q/eviction"), eviction),
        ("DELETE", format!("{PODS}/r"), json!({})),
        ("DELETE", PODS.into(), json!({})),
    ]
}

#[tokio::test]
async fn every_kind_of_write_ends_with_its_term_and_at_its_barrier() {
    let server = start().await;
    for name in ["p", "q", "r"] {
        server.create(PODS, &pod(name)).await;
    }
    let (_, before) = server.json(admin(), "GET", PODS, &Value::Null).await;
    // Taken by a candidate that leaves the annotation; given back; the next term of the same holder; the next barrier.
    for ended in [lease("b", 1, "0 0 1 a"), lease("", 0, "0 0 1 a"), lease("a", 1, "1 0 1 a"), lease("a", 0, "0 1 1 a")]
    {
        set_lease(&server, ended.clone()).await;
        for one in writes() {
            assert_eq!(write(&server, admin(), FENCE, &one).await, (409, "Fenced".into()), "{one:?} under {ended}");
        }
    }
    assert_eq!(server.json(admin(), "GET", PODS, &Value::Null).await.1["items"], before["items"]);
    for one in writes() {
        let (code, reason) = write(&server, admin(), "kube-system/l 0 1 1 a", &one).await;
        assert!(code < 300, "{one:?}: {code} {reason}");
    }
    server.stop().await;
}

#[tokio::test]
async fn renewals_beside_a_write_do_not_stop_it() {
    let server = start().await;
    let renew = async {
        for seconds in 1..30 {
            let mut renewed = lease("a", 0, "0 0 1 a");
            renewed["spec"]["leaseDurationSeconds"] = seconds.into();
            set_lease(&server, renewed).await;
        }
    };
    let create = futures::future::join_all((0..8).map(|writer| {
        let server = &server;
        async move {
            for n in 0..30 {
                let one = ("POST", PODS.into(), pod(&format!("p-{writer}-{n}")));
                assert_eq!(write(server, admin(), FENCE, &one).await.0, 201);
            }
        }
    }));
    tokio::join!(renew, create);
    server.stop().await;
}

#[tokio::test]
async fn a_fence_needs_a_readable_header_an_existing_lease_and_the_right_to_get_it() {
    let server = start().await;
    server.allow_dev(&["create"]).await;
    let one = &writes()[0];
    assert_eq!(write(&server, admin(), "kube-system/l", one).await.0, 400);
    assert_eq!(write(&server, admin(), "kube-system/other 0 0 1 a", one).await, (409, "Fenced".into()));
    assert_eq!(write(&server, user("u", "dev"), FENCE, one).await.0, 403);
    // The prefix alone is what an API server without fences sees.
    assert_eq!(server.json(admin(), "POST", &format!("/fenced{}", one.1), &one.2).await.0, 405);
    server.stop().await;
}

#[tokio::test]
async fn a_watch_that_asks_for_progress_gets_its_bookmark_at_once() {
    let server = start().await;
    let before = server.create(PODS, &pod("p")).await["metadata"]["resourceVersion"].as_str().unwrap().to_owned();
    let map = server.create("/api/v1/namespaces/default/configmaps", &json!({"metadata": {"name": "m"}})).await;
    // Without the parameter the first bookmark would come after a minute.
    let path = format!("{PODS}?watch=true&allowWatchBookmarks=true&progressNotify=true&resourceVersion={before}");
    let request = Request::get(path).body(Full::new(Bytes::new())).unwrap();
    let mut body = server.running.local_service(admin()).oneshot(request).await.unwrap().into_body();
    let frame = tokio::time::timeout(std::time::Duration::from_secs(20), body.frame()).await.unwrap().unwrap().unwrap();
    let event: Value = serde_json::from_slice(frame.data_ref().unwrap()).unwrap();
    let version = keelstone_machinery::meta::resource_version_number;
    assert!(event["type"] == "BOOKMARK" && version(&event["object"]) >= version(&map), "{event}");
    server.stop().await;
}
