//! Health checks under the names of kube-apiserver's post-start hooks, which probes and scripts ask for one by one.
//!
//! A check fails if the task that does the hook's job here has ended. In `/readyz` it also fails while the server starts.

use std::sync::OnceLock;

use tokio::task::{AbortHandle, JoinHandle};

use super::{BOOTSTRAP, CACHES, Outcome};

/// A task that runs for as long as the server.
#[derive(Clone, Copy)]
pub enum Task {
    Bootstrap,
    Definitions,
    Aggregation,
    Flow,
}

/// Each hook with its task, and with the check of `/readyz` that it waits for. Hooks that only fill caches have no task.
const HOOKS: [(&str, Option<Task>, &str); 20] = [
    ("poststarthook/start-apiserver-admission-initializer", None, CACHES),
    ("poststarthook/generic-apiserver-start-informers", None, CACHES),
    ("poststarthook/storage-readiness", None, CACHES),
    ("poststarthook/priority-and-fairness-config-consumer", Some(Task::Flow), CACHES),
    ("poststarthook/start-apiextensions-informers", Some(Task::Definitions), CACHES),
    ("poststarthook/start-apiextensions-controllers", Some(Task::Definitions), CACHES),
    ("poststarthook/crd-informer-synced", Some(Task::Definitions), CACHES),
    ("poststarthook/bootstrap-controller", Some(Task::Bootstrap), BOOTSTRAP),
    ("poststarthook/start-system-namespaces-controller", Some(Task::Bootstrap), BOOTSTRAP),
    ("poststarthook/start-service-ip-repair-controllers", Some(Task::Bootstrap), BOOTSTRAP),
    ("poststarthook/rbac/bootstrap-roles", Some(Task::Bootstrap), BOOTSTRAP),
    ("poststarthook/scheduling/bootstrap-system-priority-classes", Some(Task::Bootstrap), BOOTSTRAP),
    ("poststarthook/start-cluster-authentication-info-controller", Some(Task::Aggregation), BOOTSTRAP),
    ("poststarthook/start-kube-aggregator-informers", Some(Task::Aggregation), CACHES),
    ("poststarthook/apiservice-registration-controller", Some(Task::Aggregation), CACHES),
    ("poststarthook/apiservice-status-local-available-controller", Some(Task::Aggregation), BOOTSTRAP),
    ("poststarthook/apiservice-status-remote-available-controller", Some(Task::Aggregation), BOOTSTRAP),
    ("poststarthook/apiservice-openapi-controller", Some(Task::Aggregation), BOOTSTRAP),
    ("poststarthook/kube-apiserver-autoregistration", Some(Task::Aggregation), BOOTSTRAP),
    ("autoregister-completion", Some(Task::Aggregation), BOOTSTRAP),
];

/// The tasks that health checks observe, by [`Task`].
#[derive(Default)]
pub struct Tasks([OnceLock<AbortHandle>; 4]);

impl Tasks {
    /// Observes a task, and gives its handle back.
    pub fn observe(&self, task: Task, handle: JoinHandle<()>) -> JoinHandle<()> {
        self.0[task as usize].get_or_init(|| handle.abort_handle());
        handle
    }

    /// The outcomes of all hooks, given those of the endpoint's other checks. No hook waits for a check that is excluded.
    pub(super) fn hooks(&self, others: &[Outcome], excluded: &[&str], is_stopping: bool) -> Vec<Outcome> {
        let has_ended = |task: Task| self.0[task as usize].get().is_some_and(AbortHandle::is_finished);
        let fails = |check: &str| others.iter().any(|(name, outcome)| *name == check && outcome.is_err());
        let outcome = |task: Option<Task>, awaited: &str| {
            if !is_stopping && task.is_some_and(has_ended) {
                Err("the task has exited: see the log for the cause, and restart the master".into())
            } else if fails(awaited) && !excluded.contains(&awaited) {
                Err("not finished".into())
            } else {
                Ok(())
            }
        };
        HOOKS.into_iter().map(|(name, task, awaited)| (name, outcome(task, awaited))).collect()
    }
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;

    use super::*;

    #[tokio::test]
    async fn a_hook_fails_while_the_server_starts_and_when_its_task_has_ended() {
        let tasks = Tasks::default();
        let failed = |others: &[Outcome], excluded: &[&str], is_stopping| -> Vec<&str> {
            let hooks = tasks.hooks(others, excluded, is_stopping).into_iter();
            hooks.filter(|(_, outcome)| outcome.is_err()).map(|(name, _)| name).collect()
        };
        let starting = [(BOOTSTRAP, Err("not finished".into())), (CACHES, Ok(()))];
        assert!(failed(&starting, &[], false).contains(&"poststarthook/rbac/bootstrap-roles"));
        assert!(!failed(&starting, &[], false).contains(&"poststarthook/crd-informer-synced"));
        assert!(failed(&starting, &[BOOTSTRAP], false).is_empty());

        tasks.observe(Task::Flow, Env::os().spawn(async {})).await.unwrap();
        assert_eq!(failed(&[], &[], false), ["poststarthook/priority-and-fairness-config-consumer"]);
        assert!(failed(&[], &[], true).is_empty());
    }
}
