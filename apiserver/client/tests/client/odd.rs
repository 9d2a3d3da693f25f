//! Objects that the API has and that a type cannot hold as they are: no client stops at them, and no client loses a
//! part of them by writing.

use std::time::Duration;

use crate::fake::FakeApi;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use k8s_openapi::{
    Resource,
    api::{
        apps::v1::{Deployment, ReplicaSet},
        coordination::v1::Lease,
        core::v1::{ConfigMap, Node, Pod, Service},
    },
};
use keelstone_client::{
    Body, BoxError, Client, DeleteOptions, Informer, InformerOptions, Object, Patch, PatchOptions, StoreEvent,
    Transport, TransportError, constants::RESPONSE_BYTES_MAX,
};
use keelstone_env::Env;
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(10);

/// An informer that begins after the odd object, and one that is at work when it comes, both follow what comes later.
async fn both_go_on<T: Object + Resource<Scope = impl Sized>>(mut odd: Value) {
    let api = FakeApi::new();
    let resource = T::URL_PATH_SEGMENT;
    let before = Informer::spawn(api.client().resource::<T>(), InformerOptions::default());
    before.wait_synced().await;
    odd["metadata"]["name"] = "odd".into();
    odd["metadata"]["namespace"] = "n".into();
    let odd = api.put(resource, odd);
    let after = Informer::spawn(api.client().resource::<T>(), InformerOptions::default());
    let later = api.put(resource, json!({"metadata": {"name": "later", "namespace": "n"}}));
    for informer in [&before, &after] {
        let store = informer.store();
        store.wait_for(later.pointer("/metadata/resourceVersion").unwrap().as_str().unwrap(), SOON).await.unwrap();
        assert_eq!(store.keys(), ["n/later", "n/odd"], "{odd}");
        assert!(store.get("n/odd").unwrap().resource_version() == odd["metadata"]["resourceVersion"]);
    }
    api.remove(resource, "n", "odd");
    before.store().wait_for(&api.revision().to_string(), SOON).await.unwrap();
    assert_eq!(before.store().keys(), ["n/later"]);
}

#[tokio::test(start_paused = true)]
async fn no_time_stops_an_informer() {
    let template = |field: &str, time: &str| json!({"spec": {"template": {"metadata": {field: time}}}});
    let claim = json!({"metadata": {"creationTimestamp": ""}, "spec": {}});
    both_go_on::<Pod>(json!({"spec": {"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": claim}}]}})).await;
    both_go_on::<Pod>(json!({"metadata": {"deletionTimestamp": "9999-12-31T23:00:00Z"}})).await;
    both_go_on::<Pod>(json!({"status": {"startTime": ""}})).await;
    both_go_on::<Deployment>(template("creationTimestamp", "")).await;
    both_go_on::<Deployment>(template("creationTimestamp", "9999-12-31T23:59:59Z")).await;
    both_go_on::<ReplicaSet>(template("deletionTimestamp", "-001-12-31T14:00:00Z")).await;
    both_go_on::<ConfigMap>(json!({"metadata": {"managedFields": [{"time": "9999-12-31T23:59:59Z"}]}})).await;
    both_go_on::<Node>(json!({"status": {"conditions": [{"type": "Odd", "lastHeartbeatTime": ""}]}})).await;
    both_go_on::<Node>(json!({"spec": {"taints": [{"key": "a", "timeAdded": ""}]}})).await;
    both_go_on::<Lease>(json!({"spec": {"renewTime": "9999-12-31T23:59:59.000000Z"}})).await;
    both_go_on::<Service>(json!({"status": {"conditions": [{"type": "Odd", "status": "True"}]}})).await;
    both_go_on::<Service>(json!({"status": {"conditions": [{"type": "Odd", "lastTransitionTime": null}]}})).await;
}

/// Nothing that the API accepts is like this; a newer version may know more.
#[tokio::test(start_paused = true)]
async fn the_last_known_state_of_an_object_that_cannot_be_read_stays() {
    let api = FakeApi::new();
    let map = |value: Value| json!({"metadata": {"name": "a", "namespace": "n"}, "data": {"k": value}});
    api.put("configmaps", map(json!("1")));
    let informer = Informer::spawn(api.client().resource::<ConfigMap>(), InformerOptions::default());
    let store = informer.store();
    store.wait_synced().await;
    let mut changes = store.subscribe();
    let known = || store.get("n/a").map(|map| map.data.clone().unwrap()["k"].clone());

    api.put("configmaps", map(json!(2)));
    store.wait_for(&api.revision().to_string(), SOON).await.unwrap();
    assert_eq!(known().as_deref(), Some("1"));
    // Neither does a new list forget it.
    api.put("configmaps", json!({"metadata": {"name": "b", "namespace": "n"}}));
    api.compact();
    api.break_watches();
    tokio::time::sleep(SOON).await;
    assert_eq!((known().as_deref(), store.len()), (Some("1"), 2));
    api.put("configmaps", map(json!("3")));
    store.wait_for(&api.revision().to_string(), SOON).await.unwrap();
    assert_eq!(known().as_deref(), Some("3"));

    api.put("configmaps", map(json!(4)));
    api.remove("configmaps", "n", "a");
    store.wait_for(&api.revision().to_string(), SOON).await.unwrap();
    assert_eq!(store.keys(), ["n/b"]);
    let mut last = None;
    while let Some(change) = changes.try_next() {
        last = Some(change);
    }
    let Some(StoreEvent::Deleted(last)) = last else { panic!("{last:?}") };
    assert_eq!(last.data.clone().unwrap()["k"], "3");
}

/// An API whose objects are so large that more than three do not fit into an answer.
struct Large(FakeApi);

#[async_trait]
impl Transport for Large {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let query = request.uri().query().unwrap_or_default();
        let limit = query.split('&').find_map(|pair| pair.strip_prefix("limit=")?.parse().ok()).unwrap_or(usize::MAX);
        if query.contains("watch=true") || limit <= 3 {
            return self.0.send(request).await;
        }
        let piece = Bytes::from(vec![b' '; 1 << 20]);
        let pieces = (0..=RESPONSE_BYTES_MAX >> 20).map(move |_| Ok::<_, BoxError>(Frame::data(piece.clone())));
        Ok(Response::new(BodyExt::boxed_unsync(StreamBody::new(futures::stream::iter(pieces)))))
    }
}

#[tokio::test(start_paused = true)]
async fn large_objects_are_listed_by_fewer() {
    let api = FakeApi::new();
    let put = |i: usize| drop(api.put("configmaps", json!({"metadata": {"name": format!("c{i}"), "namespace": "n"}})));
    (0..7).for_each(put);
    let client = Client::new(Env::os(), Large(api.clone()));
    let informer = Informer::spawn(client.resource::<ConfigMap>(), InformerOptions::default());
    informer.wait_synced().await;
    assert_eq!(informer.store().len(), 7);
    put(7);
    api.compact();
    api.break_watches();
    informer.store().wait_for(&api.revision().to_string(), SOON).await.unwrap();
    assert_eq!(informer.store().len(), 8);
}

#[tokio::test(start_paused = true)]
async fn writers_put_back_what_they_could_not_read() {
    let api = FakeApi::new();
    let far = "9999-12-31T23:59:59Z";
    api.put(
        "nodes",
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "w", "managedFields": [{"time": far}]},
            "spec": {"taints": [{"key": "a", "effect": "NoSchedule", "timeAdded": far}]},
            "status": {"conditions": [{"type": "A", "status": "True", "lastHeartbeatTime": far}]}}),
    );
    let nodes = api.client().resource::<Node>();
    let mut node = nodes.get("w").await.unwrap();
    node.metadata.labels.get_or_insert_default().insert("new".into(), "yes".into());
    let node = nodes.update(&node).await.unwrap();
    let stored = api.get("nodes", "", "w").unwrap();
    assert_eq!(stored["metadata"]["labels"], json!({"new": "yes"}));
    assert_eq!(stored["metadata"]["managedFields"][0]["time"], far);
    assert_eq!(stored["spec"]["taints"][0]["timeAdded"], far);
    assert_eq!(stored["status"]["conditions"][0]["lastHeartbeatTime"], far);

    // A patch of a list has all its items.
    let mut taints = node.spec.clone().unwrap().taints.unwrap();
    taints.push(serde_json::from_value(json!({"key": "b", "effect": "NoExecute"})).unwrap());
    let patch = Patch::Merge(json!({"metadata": {"uid": node.uid()}, "spec": {"taints": taints}}));
    nodes.patch("w", &patch, &PatchOptions::default()).await.unwrap();
    let stored = api.get("nodes", "", "w").unwrap();
    let wanted = json!([{"key": "a", "effect": "NoSchedule", "timeAdded": far}, {"key": "b", "effect": "NoExecute"}]);
    assert_eq!(stored["spec"]["taints"], wanted);
}

/// An API that gives every request the same answer.
struct Always(Value);

#[async_trait]
impl Transport for Always {
    async fn send(&self, _: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        Ok(Response::new(Full::new(Bytes::from(self.0.to_string())).map_err(BoxError::from).boxed_unsync()))
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_of_a_custom_kind_named_status_is_no_status() {
    let statuses = GroupVersionResource::new("example.com", "v1", "statuses");
    for (api_version, is_object) in [("example.com/v1", true), ("v1", false)] {
        let answer = json!({"apiVersion": api_version, "kind": "Status", "metadata": {}});
        let api = Client::new(Env::os(), Always(answer)).dynamic(&statuses);
        assert_eq!(api.delete("a", &DeleteOptions::default()).await.unwrap().is_some(), is_object, "{api_version}");
    }
}
