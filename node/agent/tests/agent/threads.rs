//! The blocking threads of an agent, which a test can stop as a signal would.

use std::sync::{Arc, RwLock};

use futures::future::{BoxFuture, pending};
use keelstone_env::{Env, Offload};

#[derive(Clone, Default)]
pub struct Threads {
    /// Work holds the read lock while it runs.
    are_stopped: Arc<RwLock<bool>>,
}

impl Threads {
    pub fn env(&self) -> Env {
        Env::os().with_offload(Arc::new(self.clone()))
    }

    /// Waits for the work in progress. Later work never starts, and its callers wait forever.
    pub fn stop(&self) {
        *self.are_stopped.write().unwrap() = true;
    }
}

impl Offload for Threads {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let are_stopped = self.are_stopped.clone();
        let task = tokio::task::spawn_blocking(move || {
            let are_stopped = are_stopped.read().unwrap();
            (!*are_stopped).then(work)
        });
        Box::pin(async {
            if task.await.unwrap().is_none() {
                pending().await
            }
        })
    }

    fn has_threads(&self) -> bool {
        true
    }
}
