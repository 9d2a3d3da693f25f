//! Services with a `generateName`, whose addresses and ports are allocated under the generated name.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use keelstone_env::{Env, Random};
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};

use crate::support::{TestServer, admin, start_on};

const SERVICES: &str = "/api/v1/namespaces/default/services";

/// Gives as many zeros as it is told to, and then random numbers.
#[derive(Default)]
struct Zeros(AtomicUsize);

impl Random for Zeros {
    fn fill(&self, bytes: &mut [u8]) {
        Env::os().random().fill(bytes);
    }

    fn next_u64(&self) -> u64 {
        self.0.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).map_or(Env::os().random().next_u64(), |_| 0)
    }
}

fn service(prefix: &str, node_port: u16) -> Value {
    let spec = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": node_port}]});
    json!({"metadata": {"generateName": prefix}, "spec": spec})
}

#[tokio::test(start_paused = true)]
async fn a_long_prefix_is_cut() {
    let created = TestServer::start().await.create(SERVICES, &service(&"a".repeat(61), 30_001)).await;
    let name = created["metadata"]["name"].as_str().unwrap();
    assert!(name.len() == 63 && name.starts_with(&"a".repeat(58)), "{name}");
}

#[tokio::test(start_paused = true)]
async fn after_a_collision_another_name_gets_the_address_and_the_port() {
    let (zeros, kv) = (Arc::new(Zeros::default()), MemoryKv::new());
    let server = TestServer { running: start_on(Env::os().with_random(zeros.clone()), kv.clone(), |_| {}).await, kv };
    zeros.0.store(5, Relaxed);
    assert_eq!(server.create(SERVICES, &service("web-", 30_001)).await["metadata"]["name"], "web-bbbbb");
    zeros.0.store(5, Relaxed);
    let second = server.create(SERVICES, &service("web-", 30_002)).await;
    let name = second["metadata"]["name"].as_str().unwrap();

    let (_, addresses) = server.json(admin(), "GET", "/apis/networking.k8s.io/v1/ipaddresses", &Value::Null).await;
    let owners = addresses["items"].as_array().unwrap().iter().map(|item| item["spec"]["parentRef"]["name"].as_str());
    let mut owners: Vec<&str> = owners.flatten().filter(|owner| owner.starts_with("web-")).collect();
    owners.sort_by_key(|owner| *owner == name);
    assert_eq!(owners, ["web-bbbbb", name]);

    // A deletion frees only what is allocated under the name of the deleted Service.
    assert_eq!(server.json(admin(), "DELETE", &format!("{SERVICES}/{name}"), &Value::Null).await.0, 200);
    server.create(SERVICES, &service("other-", 30_002)).await;
    assert_eq!(server.json(admin(), "POST", SERVICES, &service("other-", 30_001)).await.0, 422);
}
