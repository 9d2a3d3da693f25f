//! Objects that give the scheduler and the controllers work. The Nodes have no agents, so pods are bound and never run.

use std::time::Duration;

use futures::future::try_join_all;
use http::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::RECOVERY_MAX;
use crate::{
    constants::{IMAGE, REQUEST_MAX},
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint, Sent},
    report::eventually,
    story::items,
};

/// The namespace of the objects that are watched, and the name of their Deployment.
pub const PROBE: &str = "probe";
pub const REPLICAS: usize = 3;
/// The namespace of the pods that only make the cluster large.
const BACKGROUND: &str = "background";
const NODES_MIN: usize = 3;
const PODS_PER_NODE: usize = 100;
/// A kubelet's default.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const NODE_LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
/// Clients that create the background pods at the same time, and the pods between two lines of progress.
const CREATORS: usize = 48;
const PROGRESS_PODS: usize = 5_000;

/// The path of a core resource in the namespace [`PROBE`].
pub fn collection(resource: &str) -> String {
    format!("/api/v1/namespaces/{PROBE}/{resource}")
}

/// The path that lists the pods of a Deployment.
pub fn replicas_of(deployment: &str) -> String {
    format!("{}?labelSelector=app%3D{deployment}", collection("pods"))
}

pub fn deployments() -> String {
    format!("/apis/apps/v1/namespaces/{PROBE}/deployments")
}

pub fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

pub fn is_bound(pod: &Value) -> bool {
    pod["spec"]["nodeName"].as_str().is_some_and(|node| !node.is_empty())
}

/// A pod that is gone as soon as it is deleted.
pub fn pod(name: &str) -> Value {
    let requests = json!({"cpu": "10m", "memory": "16Mi"});
    let spec = json!({
        "terminationGracePeriodSeconds": 0, "automountServiceAccountToken": false,
        "containers": [{"name": "app", "image": IMAGE, "resources": {"requests": requests}}],
    });
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
}

pub fn deployment(name: &str, replicas: usize) -> Value {
    let labels = json!({"app": name});
    let template = json!({"metadata": {"labels": labels}, "spec": pod(name)["spec"]});
    let spec = json!({"replicas": replicas, "selector": {"matchLabels": labels}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec})
}

/// A ConfigMap that can be created any number of times.
pub fn config_map() -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "write-"}})
}

/// Creates an object, with retries; one that exists already counts as created.
pub async fn create(endpoint: &Endpoint, path: &str, object: &Value) -> Outcome<()> {
    let what = format!("creating {} in {path}", name_of(object));
    let created = eventually(&what, RECOVERY_MAX, || async {
        match Connection::new(endpoint).send(Method::POST, path, Some(object), REQUEST_MAX).await {
            Sent::Answer { code: 409, .. } => Ok(()),
            other => other.success().map(drop),
        }
    });
    created.await.map(drop)
}

/// Creates a namespace and waits until it can have pods.
pub async fn create_namespace(endpoint: &Endpoint, name: &str) -> Outcome<()> {
    create(
        endpoint,
        "/api/v1/namespaces",
        &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
    )
    .await?;
    let path = format!("/api/v1/namespaces/{name}/serviceaccounts/default");
    let exists = || async { Connection::new(endpoint).get(&path, REQUEST_MAX).await.success() };
    eventually("the controllers create a ServiceAccount", RECOVERY_MAX, exists).await.map(drop)
}

/// Waits until the Deployment [`PROBE`] has all its pods, each bound.
pub async fn all_replicas_bound(endpoint: &Endpoint) -> Outcome<()> {
    let bound = eventually("all replicas are bound", RECOVERY_MAX, || async {
        let list = Connection::new(endpoint).get(&replicas_of(PROBE), REQUEST_MAX).await.success()?;
        let (all, bound) = (items(&list).count(), items(&list).filter(|pod| is_bound(pod)).count());
        (all == REPLICAS && bound == REPLICAS).then_some(()).ok_or(format!("{bound} of {all} are"))
    });
    bound.await.map(drop)
}

/// Creates Nodes, `background_pods` pods on them, and the Deployment [`PROBE`]. The returned task sends the Nodes'
/// heartbeats until it is dropped.
pub async fn populate(endpoint: &Endpoint, background_pods: usize) -> Outcome<JoinSet<()>> {
    let nodes = background_pods.div_ceil(PODS_PER_NODE).max(NODES_MIN);
    create_namespace(endpoint, PROBE).await?;
    let mut heartbeats = JoinSet::new();
    heartbeats.spawn(send_heartbeats(endpoint.clone(), nodes));
    create_many(endpoint, "/api/v1/nodes", nodes, node).await?;
    create_many(endpoint, NODE_LEASES, nodes, |number| node_lease(number, 0)).await?;
    create_namespace(endpoint, BACKGROUND).await?;
    create_many(endpoint, &format!("/api/v1/namespaces/{BACKGROUND}/pods"), background_pods, |number| {
        if number % PROGRESS_PODS == 0 {
            println!("  creating pods: {number} of {background_pods}");
        }
        let mut pod = pod(&format!("pod-{number}"));
        pod["spec"]["nodeName"] = node_name(number % nodes).into();
        pod
    })
    .await?;
    create(endpoint, &deployments(), &deployment(PROBE, REPLICAS)).await?;
    all_replicas_bound(endpoint).await?;
    Ok(heartbeats)
}

async fn create_many(endpoint: &Endpoint, path: &str, count: usize, object: impl Fn(usize) -> Value) -> Outcome<()> {
    let object = &object;
    let creators = (0..CREATORS).map(|first| async move {
        let mut connection = Connection::new(endpoint);
        for object in (first..count).step_by(CREATORS).map(object) {
            if connection.send(Method::POST, path, Some(&object), REQUEST_MAX).await.success().is_err() {
                create(endpoint, path, &object).await?;
            }
        }
        Ok::<_, Failure>(())
    });
    try_join_all(creators).await.map(drop)
}

fn node_name(number: usize) -> String {
    format!("node-{number}")
}

fn node(number: usize) -> Value {
    let amounts = json!({"cpu": "32", "memory": "128Gi", "pods": "110"});
    let status =
        json!({"capacity": amounts, "allocatable": amounts, "conditions": [{"type": "Ready", "status": "True"}]});
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node_name(number)}, "status": status})
}

/// Controllers time a heartbeat by their own clock, so its time stamp only has to grow.
fn node_lease(number: usize, heartbeat: usize) -> Value {
    let spec =
        json!({"holderIdentity": node_name(number), "renewTime": format!("2026-01-01T00:00:00.{heartbeat:06}Z")});
    json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": node_name(number)}, "spec": spec})
}

async fn send_heartbeats(endpoint: Endpoint, nodes: usize) {
    let mut connection = Connection::new(&endpoint);
    let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL.div_f64(nodes as f64));
    for sent in 0.. {
        ticks.tick().await;
        let lease = node_lease(sent % nodes, 1 + sent / nodes);
        let path = format!("{NODE_LEASES}/{}", name_of(&lease));
        // A Node may miss several heartbeats.
        drop(connection.send(Method::PATCH, &path, Some(&lease), REQUEST_MAX).await);
    }
}
