//! Before the machine goes down, pods are given time to end: critical ones last, as others may need them until then.

mod logind;

use std::{
    any::Any,
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{EventType, Object};
pub use logind::Logind;
use tokio::sync::Notify;

use crate::{
    agent::Shared,
    cgroups::is_critical,
    constants::{SHUTDOWN_POLL_MS, SHUTDOWN_RETRY_S},
    node_events::note_incident,
    pod::{Failure, own_grace_s},
    runtime::ContainerState,
};

/// A machine's notices of its own shutdown.
#[async_trait]
pub trait Power: fmt::Debug + Send + Sync + 'static {
    /// Holds a shutdown up until the answer is dropped, for as long as the machine allows it.
    async fn hold(&self) -> io::Result<Box<dyn Any + Send>>;

    /// Returns when the machine begins to go down (true), or goes on after all (false).
    async fn changed(&self) -> io::Result<bool>;
}

#[derive(Clone, Debug)]
pub struct ShutdownSettings {
    pub power: Arc<dyn Power>,
    /// The time that all pods together are given to end.
    pub grace: Duration,
    /// The part of it, at the end, that critical pods are given.
    pub critical_grace: Duration,
}

/// Whether the machine is going down.
#[derive(Debug, Default)]
pub struct Shutdown {
    begun: AtomicBool,
    status_changed: Notify,
}

impl Shutdown {
    pub fn has_begun(&self) -> bool {
        self.begun.load(Ordering::SeqCst)
    }

    /// Returns when that has changed, and the node has something to tell.
    pub async fn changed(&self) {
        self.status_changed.notified().await;
    }

    fn set(&self, begun: bool) {
        self.begun.store(begun, Ordering::SeqCst);
        self.status_changed.notify_one();
    }
}

pub async fn watch_forever(shared: Arc<Shared>, settings: ShutdownSettings) {
    loop {
        let hold = settings.power.hold().await;
        if let Err(error) = &hold {
            tracing::warn!(%error, "a shutdown of the machine will not wait for its pods");
        }
        loop {
            match settings.power.changed().await {
                Ok(true) => break,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, "the node cannot detect a shutdown");
                    tokio::time::sleep(Duration::from_secs(SHUTDOWN_RETRY_S)).await;
                }
            }
        }
        tracing::info!("the machine is shutting down: terminating pods");
        shared.shutdown.set(true);
        note_incident(&shared, EventType::Normal, "Shutdown", "Shutdown manager detected shutdown event");
        end_pods(&shared, &settings).await;
        drop(hold);
        while !matches!(settings.power.changed().await, Ok(false)) {
            tokio::time::sleep(Duration::from_secs(SHUTDOWN_RETRY_S)).await;
        }
        tracing::info!("the shutdown was canceled");
        shared.shutdown.set(false);
        note_incident(&shared, EventType::Normal, "Shutdown", "Shutdown manager detected shutdown cancellation");
    }
}

async fn end_pods(shared: &Arc<Shared>, settings: &ShutdownSettings) {
    let others_grace = settings.grace.saturating_sub(settings.critical_grace);
    for (critical, grace) in [(false, others_grace), (true, settings.critical_grace)] {
        let pods: Vec<Arc<Pod>> = shared.pods().into_iter().filter(|pod| is_critical(pod) == critical).collect();
        for pod in &pods {
            shared.end_pod(pod.uid(), terminated(pod, grace));
        }
        let until = shared.env.now() + grace;
        while shared.env.now() < until && pods.iter().any(|pod| runs(shared, pod)) {
            tokio::time::sleep(Duration::from_millis(SHUTDOWN_POLL_MS)).await;
        }
    }
}

fn runs(shared: &Shared, pod: &Pod) -> bool {
    shared.sandboxes_of(pod.uid()).iter().flat_map(|sandbox| &sandbox.containers).any(ContainerState::is_running)
}

fn terminated(pod: &Pod, grace: Duration) -> Failure {
    Failure {
        reason: "Terminated".into(),
        message: "Pod was terminated in response to imminent node shutdown.".into(),
        grace_s: Some(own_grace_s(pod).min(grace.as_secs())),
        disrupts: true,
    }
}
