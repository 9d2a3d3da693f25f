//! Node ports from a range that is so small that random choices collide.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::support::{TestServer, admin};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const RANGE: (u16, u16) = (30_000, 30_005);

/// A Service that needs `count` node ports, one of them for its health check. Validation would not notice if that port
/// equalled another, or if a TCP port equalled a UDP port.
fn service(count: usize) -> Value {
    let port = |port| json!({"name": format!("p{port}"), "port": port, "protocol": (["TCP", "UDP"][port % 2])});
    let ports: Value = (1..count).map(port).collect();
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": ports});
    json!({"metadata": {"name": "s"}, "spec": spec})
}

fn node_ports(service: &Value) -> BTreeSet<u64> {
    let ports = service["spec"]["ports"].as_array().unwrap().iter().map(|port| &port["nodePort"]);
    ports.chain([&service["spec"]["healthCheckNodePort"]]).map(|port| port.as_u64().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_service_gets_different_ports_up_to_the_whole_range() {
    let server = TestServer::start_with(|config| config.node_port_range = RANGE).await;
    let (url, counts) = (format!("{SERVICES}/s"), 2..=(RANGE.0..=RANGE.1).len());
    for created in counts.clone() {
        for updated in counts.clone() {
            for (method, url, count) in [("POST", SERVICES, created), ("PUT", &url, updated)] {
                let (code, answer) = server.json(admin(), method, url, &service(count)).await;
                assert!(code < 300, "{method} of {created}, then {updated} ports: {answer}");
                assert_eq!(node_ports(&answer).len(), count, "{method} of {created}, then {updated} ports: {answer}");
            }
            assert_eq!(server.json(admin(), "DELETE", &url, &Value::Null).await.0, 200);
        }
    }
}
