//! When the agent reads its Node.

use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use keelstone_client::{Body, Client, Transport, TransportError};
use serde_json::json;
use tokio::time::sleep;

use super::{Arc, Env, FakeApi, NODE, World, fake::Fault};

#[derive(Clone)]
struct Observer {
    api: FakeApi,
    node_reads: Arc<AtomicU32>,
    watches_hang: Arc<AtomicBool>,
}

#[async_trait]
impl Transport for Observer {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if request.method() == Method::GET && request.uri().path() == format!("/api/v1/nodes/{NODE}") {
            self.node_reads.fetch_add(1, SeqCst);
        }
        if self.watches_hang.load(SeqCst) && request.uri().query().is_some_and(|query| query.contains("watch=true")) {
            return std::future::pending().await;
        }
        self.api.send(request).await
    }
}

#[tokio::test(start_paused = true)]
async fn the_node_is_not_read_at_rest_but_after_a_change_and_after_an_outage() {
    let world = World::new();
    let observer = Observer { api: world.api.clone(), node_reads: Arc::default(), watches_hang: Arc::default() };
    let _agent = world.agent_of(Client::new(Env::os(), observer.clone())).await;
    let rest = || sleep(Duration::from_secs(5));
    let spoil = || world.edit("nodes", "", NODE, |node| node["status"]["capacity"]["cpu"] = json!("9"));
    let is_right = || world.api.get("nodes", "", NODE).unwrap()["status"]["capacity"]["cpu"] == "2";
    rest().await;
    assert_ne!(observer.node_reads.swap(0, SeqCst), 0);
    rest().await;
    assert_eq!(observer.node_reads.load(SeqCst), 0);

    spoil();
    rest().await;
    assert!(is_right());

    observer.watches_hang.store(true, SeqCst);
    world.api.fail_all(Some(Fault::Refuse));
    world.api.break_watches();
    rest().await;
    spoil();
    world.api.fail_all(None);
    world.until("it reports without its informer", is_right).await;
}
