//! The key of an ingress proxy reads the certificates that Ingresses name and no other Secret, also in a cluster whose role
//! an earlier release wrote.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::Request;
use keelstone_access::User;
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};

use crate::{
    old_grant::{ask, put, start},
    support::{TestServer, user},
};

const ALL: &str = "/api/v1/secrets";
const ALL_CERTIFICATES: &str = "/api/v1/secrets?fieldSelector=type%3Dkubernetes.io%2Ftls";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const INGRESSES: &str = "/apis/networking.k8s.io/v1/namespaces/default/ingresses";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices";

fn shared_key() -> User {
    user("system:keelstone-ingress", "")
}

fn one_certificate(collection: &str, name: &str) -> String {
    format!("{collection}?fieldSelector=metadata.name%3D{name},type%3Dkubernetes.io%2Ftls")
}

/// The number of Secrets in the answer, or the code of the refusal.
async fn read(server: &TestServer, who: User, url: &str) -> Result<usize, u16> {
    let (code, _, body) = server.send(who, Request::builder().uri(url).body(Bytes::new()).unwrap()).await;
    match code {
        200 => Ok(String::from_utf8_lossy(&body).matches("tls.key\":\"").count()),
        code => Err(code),
    }
}

async fn create(server: &TestServer, url: &str, object: Value) {
    let (code, answer) = ask(server, "POST", url, &object).await;
    assert_eq!(code, 201, "{answer}");
}

/// An Ingress names the certificate `named` and the Secret `opaque`; nobody names the certificate `other`.
async fn fill(server: &TestServer) {
    for (name, kind) in [("named", "kubernetes.io/tls"), ("other", "kubernetes.io/tls"), ("opaque", "Opaque")] {
        let data = json!({"tls.crt": "eA==", "tls.key": "eA=="});
        create(server, SECRETS, json!({"metadata": {"name": name}, "type": kind, "data": data})).await;
    }
    let spec = json!({"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}},
        "tls": [{"secretName": "named"}, {"secretName": "opaque"}]});
    create(server, INGRESSES, json!({"metadata": {"name": "web"}, "spec": spec})).await;
}

#[tokio::test(start_paused = true)]
async fn a_proxy_reads_only_certificates_that_an_ingress_names() {
    let server = TestServer::start().await;
    fill(&server).await;
    let watch = |name: &str| format!("{}&watch=true&timeoutSeconds=1", one_certificate(SECRETS, name));
    for who in [shared_key(), user("system:keelstone-ingress:w1", "keelstone:ingress")] {
        for (url, expected) in [
            (ALL.to_owned(), Err(403)),
            (ALL_CERTIFICATES.to_owned(), Err(403)),
            (one_certificate(SECRETS, "named"), Ok(1)),
            (watch("named"), Ok(1)),
            (one_certificate(SECRETS, "opaque"), Ok(0)),
            (watch("opaque"), Ok(0)),
            (one_certificate(SECRETS, "other"), Err(403)),
            (watch("other"), Err(403)),
            (one_certificate(ALL, "named"), Err(403)),
            (one_certificate("/api/v1/namespaces/kube-system/secrets", "named"), Err(403)),
            (format!("{SECRETS}?fieldSelector=metadata.name%3Dopaque"), Err(403)),
            (format!("{SECRETS}/opaque?fieldSelector=type%3Dkubernetes.io%2Ftls"), Err(403)),
            (format!("{SECRETS}/opaque/ingress"), Err(403)),
        ] {
            assert_eq!(read(&server, who.clone(), &url).await, expected, "{} {url}", who.name);
        }
    }
    assert_eq!(read(&server, user("somebody", ""), &one_certificate(SECRETS, "named")).await, Err(403));
    assert_eq!(ask(&server, "DELETE", &format!("{INGRESSES}/web"), &Value::Null).await.0, 200);
    assert_eq!(read(&server, shared_key(), &one_certificate(SECRETS, "named")).await, Err(403));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_proxy_writes_only_its_own_slice_and_the_shared_service() {
    let server = TestServer::start().await;
    let (services, classes) = ("/api/v1/namespaces/kube-system/services", "/apis/networking.k8s.io/v1/ingressclasses");
    let slice = |name: &str, service: &str| json!({"metadata": {"name": name, "labels": {"kubernetes.io/service-name": service}}, "addressType": "IPv4", "endpoints": []});
    let service =
        |name: &str| json!({"metadata": {"name": name}, "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
    let class = |name: &str| json!({"metadata": {"name": name}, "spec": {"controller": "keelstone.io/ingress"}});
    let mut external = service("keelstone-ingress");
    external["spec"]["externalIPs"] = json!(["192.0.2.1"]);
    let label = |to: &str| json!([{"op": "add", "path": "/metadata/labels/kubernetes.io~1service-name", "value": to}]);
    create(&server, SLICES, slice("dns", "kube-dns")).await;
    create(&server, SLICES, slice("keelstone-ingress-w2", "keelstone-ingress")).await;
    let [own, other, dns] =
        ["keelstone-ingress-w1", "keelstone-ingress-w2", "dns"].map(|name| format!("{SLICES}/{name}"));
    let w1 = user("system:keelstone-ingress:w1", "keelstone:ingress");
    for (who, method, path, body, expected) in [
        (&w1, "POST", services, service("other"), 403),
        (&w1, "POST", services, external, 403),
        (&w1, "POST", services, service("keelstone-ingress"), 201),
        (&w1, "POST", classes, class("other"), 403),
        (&w1, "POST", classes, class("keelstone"), 201),
        (&w1, "POST", SLICES, slice("keelstone-ingress-w1", "kube-dns"), 403),
        (&w1, "POST", SLICES, slice("keelstone-ingress-w10", "keelstone-ingress"), 403),
        (&w1, "POST", SLICES, slice("keelstone-ingress-w1", "keelstone-ingress"), 201),
        (&w1, "PATCH", &own, label("kube-dns"), 403),
        (&w1, "PATCH", &own, label("keelstone-ingress"), 200),
        (&w1, "PATCH", &dns, label("keelstone-ingress"), 403),
        (&w1, "DELETE", &dns, Value::Null, 403),
        (&w1, "DELETE", &other, Value::Null, 403),
        (&w1, "DELETE", &own, Value::Null, 200),
        (&shared_key(), "DELETE", &dns, Value::Null, 403),
        (&shared_key(), "DELETE", &other, Value::Null, 200),
    ] {
        let (code, answer) = server.json(who.clone(), method, path, &body).await;
        assert_eq!(code, expected, "{} {method} {path} {body}: {answer}", who.name);
    }
    server.stop().await;
}

/// A store with the rule about Secrets as earlier releases wrote it, and with the Service of a proxy that has run.
async fn old_store(has_proxies: bool) -> Arc<MemoryKv> {
    let kv = MemoryKv::new();
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "keelstone:ingress", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"},
        "rules": [{"verbs": ["list", "watch"], "apiGroups": [""], "resources": ["secrets", "services"]}],
    });
    put(&kv, "rbac.authorization.k8s.io", "clusterroles", "keelstone:ingress", role).await;
    if has_proxies {
        let metadata = json!({"namespace": "kube-system", "name": "keelstone-ingress", "uid": "s"});
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {}});
        put(&kv, "", "services", "kube-system/keelstone-ingress", service).await;
    }
    kv
}

/// What the shared key gets of all Secrets, of all certificates and of the named one, once the master has had its turn.
async fn rights(server: &TestServer) -> [Result<usize, u16>; 3] {
    tokio::time::sleep(Duration::from_secs(5)).await;
    [
        read(server, shared_key(), ALL).await,
        read(server, shared_key(), ALL_CERTIFICATES).await,
        read(server, shared_key(), &one_certificate(SECRETS, "named")).await,
    ]
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_leaves_all_certificates_only_while_old_proxies_need_them() {
    let server = start(old_store(true).await).await;
    fill(&server).await;
    let slice = |node: &str, is_new: bool| {
        let annotations = if is_new { json!({"keelstone.io/reads-named-secrets": "true"}) } else { json!({}) };
        let labels = json!({"kubernetes.io/service-name": "keelstone-ingress"});
        json!({"metadata": {"name": node, "labels": labels, "annotations": annotations},
            "addressType": "IPv4", "endpoints": []})
    };
    assert_eq!(rights(&server).await, [Err(403), Ok(2), Ok(1)], "an old proxy may be restarting");
    create(&server, SLICES, slice("w1", false)).await;
    create(&server, SLICES, slice("w2", true)).await;
    assert_eq!(rights(&server).await, [Err(403), Ok(2), Ok(1)], "one proxy is still old");
    assert_eq!(ask(&server, "DELETE", &format!("{SLICES}/w1"), &Value::Null).await.0, 200);
    tokio::time::sleep(Duration::from_secs(580)).await;
    assert_eq!(rights(&server).await, [Err(403), Ok(2), Ok(1)], "its machine may be rebooting");
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(rights(&server).await, [Err(403), Err(403), Ok(1)]);
    create(&server, SLICES, slice("w3", false)).await;
    assert_eq!(rights(&server).await, [Err(403), Err(403), Ok(1)], "the right does not come back");
    assert_eq!(read(&server, shared_key(), "/api/v1/services").await, Ok(0));
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_rule_goes_with_the_last_master_of_an_earlier_release() {
    let kv = old_store(false).await;
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {
            "name": "apiserver-m2", "namespace": "kube-system",
            "labels": {"apiserver.kubernetes.io/identity": "kube-apiserver"},
            "annotations": {"keelstone.io/node-authorizer": "true"},
        },
        "spec": {"holderIdentity": "apiserver-m2", "renewTime": "2026-01-01T00:00:00.000000Z"},
    });
    put(&kv, "coordination.k8s.io", "leases", "kube-system/apiserver-m2", lease).await;
    let server = start(kv).await;
    fill(&server).await;
    assert_eq!(rights(&server).await, [Ok(3), Ok(2), Ok(1)], "the other master knows no narrower right");
    // It is gone once its lease has not been renewed for ten seconds.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(rights(&server).await, [Err(403), Ok(2), Ok(1)]);
    server.stop().await;
}
