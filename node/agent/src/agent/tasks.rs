//! Starts tasks that stop when their agent is dropped.

use keelstone_client::CancellationToken;
use keelstone_env::Env;
use tokio::task::JoinHandle;

#[derive(Clone)]
pub(crate) struct Tasks {
    pub env: Env,
    stopped: CancellationToken,
}

impl Tasks {
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), stopped: CancellationToken::new() }
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        // Without the box, the outer future would have room for two copies of the task.
        let (task, stopped) = (Box::pin(task), self.stopped.clone());
        self.env.spawn(async move {
            // `run_until_cancelled` would poll the task once more after the stop.
            tokio::select! {
                biased;
                () = stopped.cancelled() => {}
                () = task => {}
            }
        })
    }

    /// Stops all tasks, including those that start later.
    pub fn stop(&self) {
        self.stopped.cancel();
    }
}
