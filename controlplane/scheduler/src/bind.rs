use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{Api, Client, Object, Patch, PatchOptions};
use serde_json::json;

use crate::{
    constants::{BINDING_CHECK_MS, BINDING_UNCERTAIN_MS},
    pod_info::{PodInfo, node_of},
};
use keelstone_env::fault::{self, Point};

/// The outcome of a binding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The pod is assigned to the node.
    Bound,
    /// The pod is assigned to another node, or it is gone or another pod by that name: nothing is left to do.
    Settled,
    /// The pod's devices are being prepared, so the pod is retried soon.
    Waits,
    /// The pod is still unassigned.
    Failed(String),
}

/// Binds a pod to a node, and does not return before it is known whether the binding has taken effect.
pub async fn bind(client: Client, pod: Arc<PodInfo>, node: String) -> Outcome {
    let api = client.namespaced::<Pod>(pod.namespace());
    let name = Object::name(&*pod.pod);
    fault::pause(Point::SchedulerBind).await;
    match api.bind(name, pod.uid(), &node).await {
        Ok(()) => Outcome::Bound,
        Err(error) if error.is_not_found() => Outcome::Settled,
        Err(error) if error.is_conflict() => find_out(&api, name, &pod, &node).await,
        Err(error) if error.is_outcome_unknown() => {
            tracing::info!(pod = %pod.key, node, %error, "a binding's outcome is unknown: the scheduler reads the pod");
            wait_until_decided(&client).await;
            find_out(&api, name, &pod, &node).await
        }
        Err(error) => Outcome::Failed(error.to_string()),
    }
}

/// Sets or clears a pod's `status.nominatedNodeName`. No decision depends on it, so a failure is only logged.
pub async fn nominate(client: &Client, pod: &PodInfo, node: Option<&str>) {
    let patch = Patch::Strategic(json!({"metadata": {"uid": pod.uid()}, "status": {"nominatedNodeName": node}}));
    let api = client.namespaced::<Pod>(pod.namespace());
    if let Err(error) = api.patch_status(pod.pod.name(), &patch, &PatchOptions::default()).await {
        tracing::debug!(pod = pod.key, %error, "failed to write a pod's nominated node");
    }
}

/// Waits until a read shows what became of a write of unknown outcome. A fenced write is over when it returns.
pub async fn wait_until_decided(client: &Client) {
    if !client.is_fenced() {
        tokio::time::sleep(Duration::from_millis(BINDING_UNCERTAIN_MS)).await;
    }
}

/// Resolves a binding of unknown outcome: retries reading the pod until an API server answers.
async fn find_out(api: &Api<Pod>, name: &str, pod: &PodInfo, node: &str) -> Outcome {
    loop {
        match api.get_opt(name).await {
            Ok(None) => return Outcome::Settled,
            Ok(Some(now)) if Object::uid(&now) != pod.uid() => return Outcome::Settled,
            Ok(Some(now)) if node_of(&now) == node => return Outcome::Bound,
            Ok(Some(now)) if node_of(&now).is_empty() => return Outcome::Failed("the pod is still unassigned".into()),
            Ok(Some(_)) => return Outcome::Settled,
            Err(error) => {
                tracing::debug!(pod = %pod.key, %error, "the scheduler could not read a pod");
                tokio::time::sleep(Duration::from_millis(BINDING_CHECK_MS)).await;
            }
        }
    }
}
