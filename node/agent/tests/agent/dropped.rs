//! A dropped agent leaves no task behind.

use keelstone_env::BoxedIo;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Agent, Arc, Env, WAIT, World, odd_runtime::Odd};

/// An agent with the running pod `web`, which has a probe and a long `preStop` hook.
async fn agent(world: &World) -> (Agent, Arc<Odd>) {
    let runtime = Arc::new(Odd::new(world.hollow()));
    let agent = world.agent_with(world.api.client(), runtime.clone()).await;
    let container = json!({
        "name": "main", "image": "i", "lifecycle": {"preStop": {"sleep": {"seconds": 600}}},
        "readinessProbe": {"exec": {"command": ["true"]}, "periodSeconds": 1},
    });
    world.pod("web", json!({"containers": [container]}));
    world.phase("web", "Running").await;
    (agent, runtime)
}

/// A connection on which the agent has answered a request with this status code.
async fn answered(agent: &Agent, path: &str, headers: &str, code: &str) -> BoxedIo {
    let mut connection = Env::os().net().connect("127.0.0.1", agent.port()).await.unwrap();
    connection.write_all(format!("GET {path} HTTP/1.1\r\nHost: node\r\n{headers}\r\n").as_bytes()).await.unwrap();
    let mut status = [0; "HTTP/1.1 200".len()];
    connection.read_exact(&mut status).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&status), format!("HTTP/1.1 {code}"));
    connection
}

#[tokio::test]
async fn workers_probes_and_hooks_stop() {
    for is_deleted in [false, true] {
        let world = World::new();
        let (agent, runtime) = agent(&world).await;
        if is_deleted {
            world.delete_within("web", 900);
            world.event("Killing").await;
        }
        drop(agent);
        world.until("no task holds the runtime", || Arc::strong_count(&runtime) == 1).await;
    }
}

#[tokio::test]
async fn connections_and_streams_close() {
    let exec = "/exec/default/web/main?command=sh&output=1";
    let websocket = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: SPDY/3.1+portforward.k8s.io\r\n";
    let mut open = Vec::new();
    for (path, headers, code) in [
        ("/healthz", "", "200"),
        (exec, "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\n", "101"),
        ("/portForward/default/web", websocket, "101"),
    ] {
        let world = World::new();
        let (agent, _runtime) = agent(&world).await;
        let mut connection = answered(&agent, path, headers, code).await;
        drop(agent);
        if tokio::time::timeout(WAIT, connection.read_to_end(&mut Vec::new())).await.is_err() {
            open.push(path);
        }
    }
    assert!(open.is_empty(), "still open: {open:?}");
}
