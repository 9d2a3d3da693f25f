//! The agent's answers about its node and pods.

use std::time::Duration;

use http::{Response, StatusCode};
use serde_json::{Value, json};

use super::{Body, Call, bytes, json, text};
use crate::constants::RUN_WAIT_MAX;

pub async fn health() -> Response<Body> {
    text(StatusCode::OK, "ok")
}

fn list(items: Vec<Value>) -> Response<Body> {
    json(&json!({"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": items}))
}

/// The pods that this agent knows of.
pub async fn pods(call: Call) -> Response<Body> {
    list(call.shared.pods().iter().map(|pod| serde_json::to_value(&**pod).unwrap_or_default()).collect())
}

/// The pods that the runtime runs, whatever the API says: names and running containers.
pub async fn running_pods(call: Call) -> Response<Body> {
    let seen = match call.shared.runtime.observe().await {
        Ok(seen) => seen,
        Err(error) => return text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    };
    let pods = seen.iter().filter(|sandbox| sandbox.ready).map(|sandbox| {
        let running = sandbox.containers.iter().filter(|c| c.is_running());
        let containers: Vec<_> = running.map(|c| json!({"name": c.name, "image": c.image, "resources": {}})).collect();
        let pod = &sandbox.pod;
        json!({
            "metadata": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
            "spec": {"containers": containers}, "status": {},
        })
    });
    list(pods.collect())
}

/// The agent's configuration, in the kubelet's names.
pub async fn config(call: Call) -> Response<Body> {
    let config = &call.shared.config;
    let seconds = |time: Duration| format!("{}s", time.as_secs());
    json(&json!({"kubeletconfig": {
        "address": config.address, "port": config.port,
        "clusterDNS": config.cluster_dns, "clusterDomain": config.cluster_domain,
        "maxPods": config.capacity.pods, "podCIDR": config.pod_cidr,
        "nodeStatusUpdateFrequency": seconds(config.status_period),
        "nodeLeaseDurationSeconds": config.lease_duration_s,
        "authentication": {"anonymous": {"enabled": false}, "webhook": {"enabled": true}},
        "authorization": {"mode": "Webhook"},
    }}))
}

/// `/run/<namespace>/<pod>/<container>?cmd=...`: what a command has printed.
pub async fn run(call: Call) -> Response<Body> {
    let container = match crate::streams::container(&call) {
        Ok(container) => container,
        Err(refusal) => return refusal.into(),
    };
    let command: Vec<String> = call.query.find("cmd").unwrap_or_default().split(' ').map(str::to_owned).collect();
    match call.shared.runtime.exec(&container, &command, RUN_WAIT_MAX).await {
        Ok(output) if output.exit_code == 0 => bytes(StatusCode::OK, output.output.into()),
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.output);
            let said = format!("command terminated with exit code {}: {said}", output.exit_code);
            text(StatusCode::INTERNAL_SERVER_ERROR, said)
        }
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}
