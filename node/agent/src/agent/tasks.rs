//! Starts tasks that stop when their agent is dropped.

use keelstone_env::Env;
use tokio::{sync::watch, task::JoinHandle};

#[derive(Clone)]
pub(crate) struct Tasks {
    pub env: Env,
    owner: watch::Receiver<()>,
}

pub(crate) struct TasksOwner(watch::Sender<()>);

impl TasksOwner {
    /// Stops all tasks, including those that start later.
    pub fn stop(&self) {
        self.0.send_replace(());
    }
}

impl Tasks {
    pub fn new(env: &Env) -> (Self, TasksOwner) {
        let (sender, owner) = watch::channel(());
        (Self { env: env.clone(), owner }, TasksOwner(sender))
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        // Without the box, the outer future would have room for two copies of the task.
        let (task, mut owner) = (Box::pin(task), self.owner.clone());
        self.env.spawn(async move {
            tokio::select! {
                biased;
                _ = owner.changed() => {}
                () = task => {}
            }
        })
    }
}
