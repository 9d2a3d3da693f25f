//! Services of a cluster with a range of each address family.

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};

use crate::support::{TestServer, admin, start_on};

const SERVICES: &str = "/api/v1/namespaces/default/services";
/// The second has room for two Services.
const RANGES: &str = "10.96.0.0/16,fd00::/126";

async fn call(server: &TestServer, method: &str, path: &str, body: Value) -> Value {
    let form = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder().method(method).uri(path).header("content-type", form);
    serde_json::from_slice(&server.send(admin(), request.body(Bytes::from(body.to_string())).unwrap()).await.2).unwrap()
}

/// The Service's families, each with the beginning of its address; or the refusal.
async fn write(server: &TestServer, method: &str, name: &str, mut spec: Value) -> String {
    spec["ports"] = json!([{"port": 80}]);
    let path = if method == "POST" { SERVICES.to_owned() } else { format!("{SERVICES}/{name}") };
    let answer = call(server, method, &path, json!({"metadata": {"name": name}, "spec": spec})).await;
    let spec = &answer["spec"];
    let Some(families) = spec["ipFamilies"].as_array() else { return answer["message"].as_str().unwrap().to_owned() };
    assert_eq!(spec["clusterIP"], spec["clusterIPs"][0]);
    let shown = |(i, family): (usize, &Value)| {
        format!("{} {:.2}", family.as_str().unwrap(), spec["clusterIPs"][i].as_str().unwrap_or("-"))
    };
    families.iter().enumerate().map(shown).collect::<Vec<_>>().join(", ") + "."
}

async fn restart(server: TestServer, ranges: &str) -> TestServer {
    let kv = server.kv.clone();
    server.stop().await;
    let running =
        start_on(keelstone_env::Env::os(), kv.clone(), |config| config.set_service_ranges(ranges).unwrap()).await;
    TestServer { running, kv }
}

#[tokio::test(start_paused = true)]
async fn policy_families_and_addresses_follow_each_other() {
    let server = TestServer::start_with(|config| config.set_service_ranges(RANGES).unwrap()).await;
    let (both, one) = (json!({"ipFamilyPolicy": "RequireDualStack"}), json!({"ipFamilyPolicy": "SingleStack"}));
    for (method, name, spec, end) in [
        ("POST", "a", json!({}), "IPv4 10."),
        ("POST", "b", json!({"clusterIP": "fd00::2"}), "IPv6 fd."),
        ("POST", "c", json!({"clusterIP": "fd00:0::2"}), "provided IP is already allocated"),
        ("POST", "c", json!({"ipFamilies": ["IPv4", "IPv6"]}), "when multiple IP families are specified"),
        ("POST", "c", json!({"clusterIP": "fd00::3", "ipFamilies": ["IPv4"]}), "as indicated by `ipFamilies[0]`"),
        (
            "POST",
            "h",
            json!({"clusterIP": "None", "selector": {"a": "b"}, "ipFamilyPolicy": "PreferDualStack"}),
            "IPv4 No, IPv6 -.",
        ),
        ("POST", "u", json!({"clusterIP": "None"}), "IPv4 No, IPv6 -."),
        ("PUT", "u", json!({"selector": {"a": "b"}}), "IPv4 No, IPv6 -."),
        ("PATCH", "a", both.clone(), "IPv4 10, IPv6 fd."),
        ("PATCH", "b", both.clone(), "IPv6 fd, IPv4 10."),
        ("PUT", "a", json!({}), "IPv4 10, IPv6 fd."),
        ("POST", "c", both.clone(), "range is full"),
        ("PATCH", "a", json!({"ipFamilies": ["IPv4"]}), "must be 'SingleStack' to release the secondary IP family"),
        ("PATCH", "b", json!({"clusterIPs": ["fd00::2", "10.96.0.99"]}), "may not change once set"),
        ("PATCH", "a", one, "IPv4 10."),
        ("POST", "c", both, "IPv4 10, IPv6 fd."),
    ] {
        let answer = write(&server, method, name, spec.clone()).await;
        assert!(answer.ends_with(end), "{method} {name} {spec}: {answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_gains_its_second_family_and_its_services_stay_as_they_are() {
    let (server, prefer) = (TestServer::start().await, json!({"ipFamilyPolicy": "PreferDualStack"}));
    assert_eq!(write(&server, "POST", "a", prefer.clone()).await, "IPv4 10.");
    assert!(
        write(&server, "POST", "b", json!({"ipFamilies": ["IPv6"]})).await.ends_with("not configured on this cluster")
    );

    let server = restart(server, RANGES).await;
    let range = call(&server, "GET", "/apis/networking.k8s.io/v1/servicecidrs/kubernetes", Value::Null).await;
    assert_eq!(range["spec"]["cidrs"], Value::from_iter(RANGES.split(',')));
    assert_eq!(write(&server, "PUT", "a", prefer.clone()).await, "IPv4 10.");
    assert_eq!(write(&server, "POST", "b", prefer).await, "IPv4 10, IPv6 fd.");
}

#[tokio::test(start_paused = true)]
async fn every_service_can_still_be_edited_after_the_cluster_has_lost_a_family() {
    let ranges = "10.96.0.0/16,fd00::/112";
    let server = TestServer::start_with(|config| config.set_service_ranges(ranges).unwrap()).await;
    let mut created = Vec::new();
    for (policy, family) in [("SingleStack", "IPv6"), ("PreferDualStack", "IPv6"), ("RequireDualStack", "IPv4")] {
        for (address, selector) in [("", json!({"a": "b"})), ("None", json!({"a": "b"})), ("None", json!({}))] {
            let spec =
                json!({"clusterIP": address, "selector": selector, "ipFamilyPolicy": policy, "ipFamilies": [family]});
            let name = format!("s{}", created.len());
            let families = write(&server, "POST", &name, spec.clone()).await;
            assert!(families.starts_with(family), "{spec}: {families}");
            created.push((name, spec, families));
        }
    }

    let server = restart(server, "10.96.0.0/16").await;
    for (name, spec, families) in created {
        assert_eq!(write(&server, "PATCH", &name, json!({"publishNotReadyAddresses": true})).await, families, "{spec}");
    }
}
