//! FlowSchemas and PriorityLevelConfigurations decide which requests get which seats.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Request};
use keelstone_access::User;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support::{TestServer, admin, user};

const FLOW: &str = "/apis/flowcontrol.apiserver.k8s.io/v1";
const PODS: &str = "/api/v1/namespaces/default/pods";
/// Changes count after this time.
const MOMENT: Duration = Duration::from_secs(1);

struct Server(TestServer);

impl Server {
    async fn send(&self, who: User, method: Method, path: &str, body: &Value) -> (u16, HeaderMap, Value) {
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let request = Request::builder().method(method).uri(path).body(body).unwrap();
        let (code, head, body) = self.0.send(who, request).await;
        (code, head, serde_json::from_slice(&body).unwrap_or_default())
    }

    async fn create(&self, resource: &str, object: Value) -> String {
        let (code, _, created) = self.send(admin(), Method::POST, &format!("{FLOW}/{resource}"), &object).await;
        assert_eq!(code, 201, "{created}");
        created["metadata"]["uid"].as_str().unwrap().to_owned()
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        let (code, _, object) = self.send(admin(), Method::GET, &format!("{FLOW}/{path}"), &Value::Null).await;
        (code, object)
    }

    /// The uids of schema and level, as the answer to a request of `who` names them.
    async fn classified(&self, who: User) -> (String, String) {
        let (_, head, _) = self.send(who, Method::GET, PODS, &Value::Null).await;
        let uid = |of: &str| head[format!("x-kubernetes-pf-{of}-uid")].to_str().unwrap().to_owned();
        (uid("flowschema"), uid("prioritylevel"))
    }

    async fn dangling(&self, schema: &str) -> Value {
        let (_, schema) = self.get(&format!("flowschemas/{schema}")).await;
        schema["status"]["conditions"][0]["status"].clone()
    }
}

fn schema(name: &str, who: &str, level: &str) -> Value {
    let rule = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]});
    json!({"metadata": {"name": name}, "spec": {
        "matchingPrecedence": 50, "priorityLevelConfiguration": {"name": level},
        "rules": [{"subjects": [{"kind": "User", "user": {"name": who}}], "resourceRules": [rule]}]}})
}

#[tokio::test(start_paused = true)]
async fn an_operator_gives_a_user_a_level_of_its_own() {
    let server = Server(TestServer::start().await);
    sleep(MOMENT).await;
    let (bob, exempt) = (server.classified(user("bob", "")).await, server.classified(admin()).await);
    assert_ne!(bob, exempt);
    assert_eq!(server.classified(user("ann", "")).await, bob);

    let schema = server.create("flowschemas", schema("own", "ann", "own")).await;
    sleep(MOMENT).await;
    assert_eq!(
        (server.dangling("own").await, server.dangling("global-default").await),
        (json!("True"), json!("False"))
    );
    assert_eq!(server.classified(user("ann", "")).await, bob);

    let limited = json!({"nominalConcurrencyShares": 245, "limitResponse": {"type": "Reject"}});
    let level = json!({"metadata": {"name": "own"}, "spec": {"type": "Limited", "limited": limited}});
    let level = server.create("prioritylevelconfigurations", level).await;
    sleep(MOMENT).await;
    assert_eq!(server.dangling("own").await, "False");
    assert_eq!(server.classified(user("ann", "")).await, (schema, level));
    assert_eq!(server.classified(user("bob", "")).await, bob);
    let (_, _, metrics) = server.0.send(admin(), Request::get("/metrics").body(Bytes::new()).unwrap()).await;
    let metrics = String::from_utf8_lossy(&metrics);
    for row in [
        "apiserver_flowcontrol_nominal_limit_seats{priority_level=\"own\"} 300",
        "apiserver_flowcontrol_dispatched_requests_total{flow_schema=\"own\",priority_level=\"own\"} 0",
    ] {
        assert!(metrics.contains(row), "{row}\n{metrics}");
    }

    let (code, ..) = server.send(admin(), Method::DELETE, &format!("{FLOW}/flowschemas/own"), &Value::Null).await;
    assert_eq!(code, 200);
    sleep(MOMENT).await;
    assert_eq!(server.classified(user("ann", "")).await, bob);
    server.0.stop().await;
}

#[tokio::test(start_paused = true)]
async fn other_conditions_of_a_schema_stay() {
    let server = Server(TestServer::start().await);
    let mut own = schema("own", "ann", "own");
    server.create("flowschemas", own.clone()).await;
    own["status"] = json!({"conditions": [{"type": "Other", "status": "True"}]});
    let (code, ..) = server.send(admin(), Method::PUT, &format!("{FLOW}/flowschemas/own/status"), &own).await;
    assert_eq!(code, 200);
    sleep(MOMENT).await;
    let (_, own) = server.get("flowschemas/own").await;
    let types: Vec<_> = own["status"]["conditions"].as_array().unwrap().iter().map(|one| &one["type"]).collect();
    assert_eq!(types, ["Other", "Dangling"]);
    server.0.stop().await;
}

#[tokio::test(start_paused = true)]
async fn what_every_cluster_has_comes_back() {
    let server = Server(TestServer::start().await);
    for lost in ["flowschemas/exempt", "flowschemas/global-default", "prioritylevelconfigurations/system"] {
        let (code, ..) = server.send(admin(), Method::DELETE, &format!("{FLOW}/{lost}"), &Value::Null).await;
        assert_eq!(code, 200, "{lost}");
    }
    // An earlier release would have made this one.
    let mut outdated = schema("outdated", "ann", "system");
    outdated["metadata"]["annotations"] = json!({"apf.kubernetes.io/autoupdate-spec": "true"});
    server.create("flowschemas", outdated).await;
    sleep(Duration::from_secs(65)).await;
    for found in ["flowschemas/exempt", "flowschemas/global-default", "prioritylevelconfigurations/system"] {
        assert_eq!(server.get(found).await.0, 200, "{found}");
    }
    assert_eq!(server.get("flowschemas/outdated").await.0, 404);
    server.0.stop().await;
}
