//! The audit log has what a policy wants of each request.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use http::Request;
use keelstone_access::User;
use keelstone_apiserver::audit::{AuditConfig, Files, Format, Mode, Policy};
use keelstone_env::Env;
use serde_json::{Value, json};

use crate::support::{TestServer, admin, user};

const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: None, users: ['system:apiserver']}
- {level: Metadata, resources: [{resources: [secrets]}]}
- {level: RequestResponse, resources: [{resources: [configmaps]}]}
- {level: Request, nonResourceURLs: [/version]}
";

pub fn config(path: PathBuf) -> AuditConfig {
    AuditConfig {
        policy: Policy::parse(POLICY).unwrap(),
        files: Files { path, bytes_max: 0, kept_max: 0, days_max: 0, compress: false },
        format: Format::Json,
        mode: Mode::Blocking,
        waiting_max: 10,
        line_bytes_max: None,
    }
}

pub fn lines(path: &Path) -> Vec<Value> {
    let text = Env::os().disk().read(path).unwrap();
    text.split(|byte| *byte == b'\n').filter(|l| !l.is_empty()).map(|l| serde_json::from_slice(l).unwrap()).collect()
}

async fn ask(server: &TestServer, who: User, method: &str, path: &str, body: &str) {
    let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
    server.send(who, request.header("user-agent", "test").body(Bytes::from(body.to_owned())).unwrap()).await;
}

#[tokio::test]
async fn each_request_leaves_what_the_policy_wants() {
    let folder = std::env::temp_dir().join(format!("keelstone-audit-api-{}", std::process::id()));
    let path = folder.join("audit.log");
    let server = TestServer::start_with(|server| server.audit = Some(config(path.clone()))).await;
    let secrets = "/api/v1/namespaces/default/secrets";
    let maps = "/api/v1/namespaces/default/configmaps";
    ask(&server, admin(), "POST", secrets, r#"{"metadata":{"name":"s"},"stringData":{"a":"hidden"}}"#).await;
    ask(&server, admin(), "POST", maps, r#"{"metadata":{"name":"m"},"data":{"a":"b"}}"#).await;
    ask(&server, user("eve", ""), "DELETE", &format!("{maps}/m"), "").await;
    ask(&server, admin(), "DELETE", &format!("{secrets}/s"), "").await;
    ask(&server, admin(), "GET", "/version", "").await;
    ask(&server, admin(), "GET", "/healthz", "").await;
    let as_bob = Request::get("/version").header("impersonate-user", "bob");
    server.send(admin(), as_bob.body(Bytes::new()).unwrap()).await;
    let lines = lines(&path);
    let seen: Vec<_> =
        lines.iter().map(|line| format!("{} {} {}", line["level"], line["verb"], line["requestURI"])).collect();
    assert_eq!(lines.len(), 6, "{seen:#?}");

    let secret = &lines[0];
    assert_eq!((&secret["stage"], &secret["level"]), (&json!("ResponseComplete"), &json!("Metadata")));
    assert_eq!(secret["objectRef"]["name"], "s");
    assert_eq!(secret["responseStatus"], json!({"metadata": {}, "code": 201}));
    assert_eq!(secret["annotations"]["authorization.k8s.io/decision"], "allow");
    assert!(!secret.to_string().contains("hidden"));

    let map = &lines[1];
    assert_eq!(map["requestObject"], json!({"metadata": {"name": "m"}, "data": {"a": "b"}}));
    assert_eq!(map["responseObject"]["kind"], "ConfigMap");
    assert_eq!(map["responseObject"]["metadata"]["managedFields"], Value::Null);

    let refused = &lines[2];
    assert_eq!(refused["user"], json!({"username": "eve", "groups": ["system:authenticated"]}));
    assert_eq!(
        (&refused["responseStatus"]["reason"], &refused["responseStatus"]["code"]),
        (&json!("Forbidden"), &json!(403))
    );
    assert_eq!(refused["annotations"]["authorization.k8s.io/decision"], "forbid");

    assert_eq!(lines[3]["responseStatus"]["status"], "Success");
    assert_eq!((&lines[4]["requestURI"], &lines[4]["objectRef"]), (&json!("/version"), &Value::Null));
    assert_eq!(lines[5]["impersonatedUser"]["username"], "bob");
    assert_eq!(lines[5]["authenticationMetadata"], json!({"impersonationConstraint": "impersonate:user-info"}));
    server.stop().await;
    Env::os().disk().remove_dir_all(&folder).unwrap();
}

#[tokio::test]
async fn a_watch_leaves_a_line_when_it_begins_and_one_when_it_ends() {
    let folder = std::env::temp_dir().join(format!("keelstone-audit-watch-{}", std::process::id()));
    let path = folder.join("audit.log");
    let server = TestServer::start_with(|server| server.audit = Some(config(path.clone()))).await;
    ask(&server, admin(), "GET", "/api/v1/configmaps?watch=1&timeoutSeconds=1", "").await;
    let stages = || lines(&path).iter().map(|line| line["stage"].clone()).collect::<Vec<_>>();
    for _ in 0..100 {
        if stages().len() == 2 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(stages(), ["ResponseStarted", "ResponseComplete"]);
    assert_eq!(lines(&path)[1]["auditID"], lines(&path)[0]["auditID"]);
    server.stop().await;
    Env::os().disk().remove_dir_all(&folder).unwrap();
}
