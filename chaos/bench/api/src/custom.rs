//! The rows of custom resources: objects under CEL rules, and many definitions at once.

use std::time::Duration;

use http::Method;
use http_body_util::BodyExt;
use keelstone_bench::{
    Failure, Outcome,
    load::{Sample, counted},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    client::{Client, JSON},
    constants::{CLIENTS, LIST_CLIENTS, OBJECTS_PER_DEFINITION},
    control_plane::ControlPlane,
    objects::name,
    rows::{Plan, Rows},
};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const KINDS_PER_GROUP: u64 = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn measure(plane: &ControlPlane, plan: &Plan) -> Outcome<Rows> {
    let clients = Client::open_many(&plane.access, CLIENTS).await?;
    let (objects, definitions, readers) =
        (plan.objects, plan.objects / OBJECTS_PER_DEFINITION, &clients[..LIST_CLIENTS]);
    each(plane, &clients[..1], 1, install).await.all_created("definitions")?;
    if clients[0].send(Method::POST, &collection(0), JSON, object(0, 0)).await.is_ok() {
        return Err(Failure::Failed("an object that breaks a rule was accepted".into()));
    }
    // kube-apiserver delays creations in the first five seconds of a definition.
    sleep(Duration::from_secs(5)).await;
    let create =
        async |client: &Client, n| client.send(Method::POST, &collection(0), JSON, object(n, 3)).await.map(drop);
    let list = async |client: &Client, _| client.get(&collection(0), JSON).await.map(drop);
    let watch = async move |client: &Client, _| watch(client, objects).await;
    let define = async |client: &Client, n| install(client, n + 1).await;
    Ok(vec![
        (format!("create, {CLIENTS} clients"), each(plane, &clients, objects, create).await),
        (format!("list of {objects}"), each(plane, readers, plan.lists, list).await),
        (format!("watch that begins with {objects}"), each(plane, readers, plan.lists, watch).await),
        (format!("{definitions} CRDs, each until it is served"), each(plane, &clients, definitions, define).await),
    ])
}

async fn each(
    plane: &ControlPlane,
    clients: &[Client],
    count: u64,
    request: impl AsyncFn(&Client, u64) -> Outcome<()> + Copy + 'static,
) -> Sample {
    let clients = clients.iter().cloned().map(|client| async move |number| request(&client, number).await);
    counted(plane, count, clients.collect()).await
}

async fn install(client: &Client, kind: u64) -> Outcome<()> {
    client.send(Method::POST, DEFINITIONS, JSON, definition(kind).to_string()).await?;
    while client.get(&collection(kind), JSON).await.is_err() {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn watch(client: &Client, objects: u64) -> Outcome<()> {
    let (mut events, mut lines) = (client.watch_in(&format!("{}?watch=true", collection(0)), JSON).await?, 0);
    while lines < objects {
        let Some(Ok(frame)) = events.frame().await else {
            return Err(Failure::Failed(format!("a watch ended after {lines} events")));
        };
        lines += frame.data_ref().map_or(0, |data| memchr::memchr_iter(b'\n', data).count() as u64);
    }
    Ok(())
}

fn group(kind: u64) -> String {
    format!("g{}.example.com", kind / KINDS_PER_GROUP)
}

fn collection(kind: u64) -> String {
    format!("/apis/{}/v1/namespaces/default/widgets{kind}", group(kind))
}

fn definition(kind: u64) -> Value {
    let rules = |rule: &str| json!([{"rule": rule}]);
    let (number, text) = (json!({"type": "integer"}), json!({"type": "string", "maxLength": 63}));
    let spec = json!({
        "type": "object", "required": ["min", "max"], "x-kubernetes-validations": rules("self.min <= self.max"),
        "properties": {
            "min": number, "max": number, "mode": {"type": "string", "enum": ["fast", "safe"], "default": "safe"},
            "image": {"type": "string", "maxLength": 253, "x-kubernetes-validations": rules("self.matches('^[a-z./]+:[0-9]+$')")},
            "ports": {
                "type": "array", "maxItems": 16, "items": {"type": "object", "properties": {"name": text, "port": number}},
                "x-kubernetes-validations": rules("self.all(a, self.exists_one(b, a.port == b.port))"),
            },
        },
    });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("widgets{kind}.{}", group(kind))},
        "spec": {
            "group": group(kind), "scope": "Namespaced",
            "names": {"plural": format!("widgets{kind}"), "kind": format!("Widget{kind}")},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
            }],
        },
    })
}

fn object(number: u64, max: u64) -> String {
    let ports = [80, 443, 9090].map(|port| json!({"name": format!("p{port}"), "port": port}));
    json!({
        "apiVersion": format!("{}/v1", group(0)), "kind": "Widget0", "metadata": {"name": name(number)},
        "spec": {"min": 1, "max": max, "image": "example.com/app:1", "ports": ports},
    })
    .to_string()
}
