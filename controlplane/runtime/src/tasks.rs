//! Runs controllers in tasks of their own, so that one that computes for a long time delays no other.

use std::{future::Future, panic::resume_unwind};

use futures::{StreamExt, stream::FuturesUnordered};
use keelstone_env::Env;
use tokio::task::JoinHandle;
use tracing::Instrument;

/// Tasks that are aborted when this is dropped.
pub struct Tasks {
    env: Env,
    running: FuturesUnordered<JoinHandle<()>>,
}

impl Tasks {
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), running: FuturesUnordered::new() }
    }

    pub fn spawn(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        self.running.push(self.env.spawn(Box::pin(work).in_current_span()));
    }

    /// Waits until all tasks have ended. The panic of one of them continues here.
    pub async fn join(mut self) {
        while let Some(ended) = self.running.next().await {
            if let Some(panic) = ended.err().and_then(|error| error.try_into_panic().ok()) {
                resume_unwind(panic);
            }
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.running.iter().for_each(JoinHandle::abort);
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, sync::mpsc, time::Duration};

    use keelstone_env::contained;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_task_that_holds_its_thread_delays_no_other() {
        let (mut tasks, (sender, receiver)) = (Tasks::new(&Env::os()), mpsc::channel());
        tasks.spawn(async move { receiver.recv_timeout(Duration::from_secs(60)).unwrap() });
        tasks.spawn(async move { sender.send(()).unwrap() });
        tasks.join().await;
    }

    #[tokio::test]
    async fn a_panic_reaches_the_owner_and_stops_the_other_tasks() {
        let (mut tasks, (held, dropped)) = (Tasks::new(&Env::os()), oneshot::channel::<()>());
        tasks.spawn(async move {
            let _held = held;
            pending().await
        });
        tasks.spawn(async { panic!("on purpose") });
        assert!(contained(tasks.join()).await.unwrap_err().to_string().contains("on purpose"));
        assert!(dropped.await.is_err());
    }
}
