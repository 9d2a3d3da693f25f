//! A pod that never reads its renewed token keeps working, and operators can find it.

use keelstone_access::{
    authn::{TokenIssuer, TokenKeys, TokenRequestInput},
    constants::POD_TOKEN_S,
};
use keelstone_apiserver::audit::{AuditConfig, Policy};
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};

use crate::{
    audit,
    support::{
        TOKEN_KEY, TestServer, admin,
        net::{MemoryNet, exchange, head},
        start_on,
    },
};

#[tokio::test]
async fn a_token_past_its_hour_is_accepted_counted_and_noted() {
    let ((env, net), kv, folder) = (MemoryNet::env(), MemoryKv::new(), tempfile::tempdir().unwrap());
    let log = folder.path().join("audit.log");
    let rules = "{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [{level: Metadata, nonResourceURLs: [/api]}]}";
    let running = start_on(env.clone(), kv.clone(), |config| {
        config.listen = Some("10.0.0.1:0".into());
        config.service_account_issuer = "own".into();
        config.audit = Some(AuditConfig { policy: Policy::parse(rules).unwrap(), ..audit::config(log.clone()) });
    });
    let server = TestServer { running: running.await, kv };
    let inside = "/api/v1/namespaces/default";
    let account = server.create(&format!("{inside}/serviceaccounts"), &json!({"metadata": {"name": "robot"}})).await;
    let spec = json!({"serviceAccountName": "robot", "containers": [{"name": "c", "image": "i"}]});
    let pod = server.create(&format!("{inside}/pods"), &json!({"metadata": {"name": "p"}, "spec": spec})).await;

    let issuer =
        TokenIssuer::new("own", Vec::new(), TokenKeys::from_pem(TOKEN_KEY).unwrap()).with_extended_pod_tokens(true);
    let request = json!({"spec": {"expirationSeconds": POD_TOKEN_S, "boundObjectRef": {"kind": "Pod"}}});
    for age_s in [0, 2 * POD_TOKEN_S] {
        let now_s = env.unix_time_s() - age_s;
        let input =
            TokenRequestInput { service_account: &account, bound: Some(&pod), node: None, token_id: "1".into(), now_s };
        let answer = issuer.answer(&request, &input).unwrap();
        let get = head("GET", "/api", answer["status"]["token"].as_str().unwrap(), "");
        assert_eq!(exchange(net.dial("10.0.0.2:1", 1).unwrap(), get.as_bytes()).await.0, 200);
    }
    let (_, metrics) = server.json(admin(), "GET", "/metrics", &Value::Null).await;
    assert!(metrics.as_str().unwrap().contains("\nserviceaccount_stale_tokens_total 1\n"));
    server.stop().await;
    let lines = audit::lines(&log);
    let notes: Vec<_> =
        lines.iter().map(|line| line["annotations"]["authentication.k8s.io/stale-token"].as_str()).collect();
    let said = "subject: system:serviceaccount:default:robot, seconds after warning threshold: 36";
    assert!(matches!(notes[..], [None, Some(note)] if note.starts_with(said)), "{notes:?}");
}
