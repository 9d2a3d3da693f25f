//! The objects that the benchmark writes.

use serde_json::json;

use crate::constants::TEXT_BYTES;

pub fn collection(namespace: &str, resource: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/{resource}")
}

pub fn name(number: u64) -> String {
    format!("o-{number:06}")
}

/// A ConfigMap. `stamp` comes after its text, so that readers find it at the end.
pub fn config_map(number: u64, stamp: &str) -> String {
    // Letters that no compression makes short.
    let mut state = number;
    let text = std::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        char::from(b'a' + ((state >> 33) % 26) as u8)
    });
    json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name(number), "labels": {"app": "bench"}},
        "data": {"a": text.take(TEXT_BYTES).collect::<String>(), "b": stamp},
    })
    .to_string()
}

/// A pod that no scheduler looks at.
pub fn pod(number: u64) -> String {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name(number), "labels": {"app": "bench"}},
        "spec": {
            "schedulingGates": [{"name": "example.com/bench"}],
            "containers": [{
                "name": "app", "image": "example.com/app:1", "command": ["/app", "--port=8080"],
                "env": [{"name": "MODE", "value": "fast"}], "ports": [{"name": "http", "containerPort": 8080}],
                "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
                "readinessProbe": {"httpGet": {"path": "/", "port": "http"}},
            }],
        },
    })
    .to_string()
}
