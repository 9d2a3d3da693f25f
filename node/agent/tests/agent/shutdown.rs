//! A machine that says that it goes down, and one that changes its mind.

use std::{any::Any, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use keelstone_agent::{Agent, Power, ShutdownSettings};
use keelstone_env::Env;
use serde_json::json;
use tokio::sync::{Mutex, mpsc};

use crate::{World, plain};

#[derive(Debug)]
struct Machine {
    said: Mutex<mpsc::Receiver<bool>>,
    /// As long as somebody has a part of it, the machine waits.
    held: Arc<()>,
}

#[async_trait]
impl Power for Machine {
    async fn hold(&self) -> io::Result<Box<dyn Any + Send>> {
        Ok(Box::new(self.held.clone()))
    }

    async fn changed(&self) -> io::Result<bool> {
        self.said.lock().await.recv().await.ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }
}

#[tokio::test]
async fn pods_end_before_the_machine_does() {
    let world = World::new();
    let (say, said) = mpsc::channel(1);
    let held = Arc::new(());
    let mut config = world.config();
    config.settings.shutdown = Some(ShutdownSettings {
        power: Arc::new(Machine { said: said.into(), held: held.clone() }),
        grace: Duration::from_secs(20),
        critical_grace: Duration::from_secs(10),
    });
    let runtime = Arc::new(world.hollow());
    let _agent = Agent::start(Env::os(), config, world.api.client(), runtime).await.unwrap();
    let mut critical = plain();
    critical["priority"] = json!(2_000_000_000);
    world.pod("critical", critical);
    world.pod("web", plain());
    world.phase("critical", "Running").await;
    world.phase("web", "Running").await;
    let ready = || {
        let node = world.api.get("nodes", "", crate::NODE).unwrap_or_default();
        let conditions = node["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions.iter().any(|c| c["type"] == "Ready" && c["status"] == "True")
    };
    world.until("the node is ready", ready).await;
    world.until("the machine would wait", || Arc::strong_count(&held) == 3).await;

    say.send(true).await.unwrap();
    world.phase("web", "Failed").await;
    world.phase("critical", "Failed").await;
    assert_eq!(world.status("web")["reason"], "Terminated");
    world.until("the node says so", || !ready()).await;
    world.until("the machine need not wait any more", || Arc::strong_count(&held) == 2).await;
    world.pod("late", plain());
    world.phase("late", "Failed").await;
    assert_eq!(world.status("late")["reason"], "NodeShutdown");

    say.send(false).await.unwrap();
    world.until("the node is ready again", ready).await;
    world.event("Shutdown: Shutdown manager detected shutdown event").await;
    world.event("Shutdown: Shutdown manager detected shutdown cancellation").await;
    world.pod("next", plain());
    world.phase("next", "Running").await;
}
