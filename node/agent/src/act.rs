//! Carries out a pod's plan. An action that takes long and can be retried is cancelled once the pod must terminate.

use std::{future::Future, time::Duration};

use keelstone_client::{EventType, Object};
use tokio::sync::watch;

use crate::{
    constants::STOP_S_MIN,
    pod::{Action, container, lock},
    runtime::RuntimeError,
    worker::{PodSnapshot, Worker, reference},
};

/// A cancellation signal: the pod is to terminate, or to terminate sooner than when its actions were planned.
#[derive(Clone)]
pub(crate) struct Hurry(pub watch::Receiver<bool>);

impl Hurry {
    pub fn came(&self) -> bool {
        *self.0.borrow()
    }

    /// The output of `work`; `None` if the hurry signal came first.
    pub async fn unless<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.coming() => None,
        }
    }

    async fn coming(&self) {
        let mut hurry = self.0.clone();
        if hurry.wait_for(|came| *came).await.is_err() {
            std::future::pending().await
        }
    }
}

impl Worker {
    /// Returns for each action that was begun whether it succeeded. Containers are stopped in parallel; the
    /// rest goes in order.
    pub(crate) async fn carry_out(&self, snapshot: &PodSnapshot, actions: Vec<Action>, hurry: Hurry) -> Vec<bool> {
        let (stops, others): (Vec<Action>, Vec<Action>) =
            actions.into_iter().partition(|a| matches!(a, Action::StopContainer { .. } | Action::PreStop { .. }));
        let stopped = stops.iter().map(|action| self.try_act(snapshot, action, &hurry));
        let mut results = futures::future::join_all(stopped).await;
        for action in &others {
            if hurry.came() {
                break;
            }
            results.push(self.try_act(snapshot, action, &hurry).await);
        }
        results
    }

    async fn try_act(&self, snapshot: &PodSnapshot, action: &Action, hurry: &Hurry) -> bool {
        let acted = self.act(snapshot, action, hurry).await;
        if let Err(error) = &acted {
            if snapshot.ending.is_some() && matches!(action, Action::StopContainer { .. } | Action::StopSandbox { .. })
            {
                self.shared.events.warning(&*snapshot.pod, "FailedKillPod", format!("error killing pod: {error}"));
            }
            tracing::debug!(pod = %snapshot.pod.key(), ?action, %error, "action failed");
        }
        acted.is_ok()
    }

    async fn act(&self, snapshot: &PodSnapshot, action: &Action, hurry: &Hurry) -> Result<(), RuntimeError> {
        let runtime = &self.shared.runtime;
        match action {
            Action::StartSandbox { attempt } => self.start_sandbox(&snapshot.pod, *attempt).await,
            Action::StopSandbox { id } => runtime.stop_sandbox(id).await,
            Action::RemoveSandbox { id } => runtime.remove_sandbox(id).await,
            Action::StartContainer { sandbox_id, name, attempt } => {
                self.start_container(snapshot, sandbox_id, name, *attempt, hurry).await
            }
            Action::PreStop { id, name } => {
                self.begin_pre_stop(snapshot, id, name, Duration::ZERO);
                Ok(())
            }
            Action::StopContainer { id, name, grace_s, why } => {
                self.stop_container(snapshot, id, name, *grace_s, why, hurry).await
            }
            Action::ResizeContainer { id, name } => self.resize_container(snapshot, id, name).await,
            Action::RemoveContainer { id } => runtime.remove_container(id).await,
            Action::Finish => Ok(()),
        }
    }

    /// Begins a container's preStop hook; returns when the container has to have ended: with its pod, or after `grace`.
    fn begin_pre_stop(&self, snapshot: &PodSnapshot, id: &str, name: &str, grace: Duration) -> tokio::time::Instant {
        let until = snapshot.ending.map_or_else(|| self.shared.env.now() + grace, |ending| ending.until);
        if let Some(container) = container(&snapshot.pod, name) {
            self.pre_stops.begin(&self.shared, &snapshot.pod, &container, id, until);
        }
        until
    }

    /// The preStop hook, then the runtime's stop with what is left of the time.
    pub(crate) async fn stop_container(
        &self,
        snapshot: &PodSnapshot,
        id: &str,
        name: &str,
        grace_s: u64,
        why: &str,
        hurry: &Hurry,
    ) -> Result<(), RuntimeError> {
        self.shared.events.event(&reference(&snapshot.pod, name), EventType::Normal, "Killing", why.to_owned());
        if snapshot.ending.is_none() {
            lock(&self.memory).containers.entry(name.to_owned()).or_default().replacing = id.to_owned();
        }
        let until = self.begin_pre_stop(snapshot, id, name, Duration::from_secs(grace_s));
        let stopping = async {
            self.pre_stops.ended(id, until).await;
            let left = until.saturating_duration_since(self.shared.env.now());
            let left_s = left.as_secs() + u64::from(left.subsec_nanos() > 0);
            // A container always gets a short grace period.
            self.shared.runtime.stop_container(id, Duration::from_secs(left_s.max(STOP_S_MIN))).await?;
            self.pre_stops.forget(id);
            Ok(())
        };
        hurry.unless(stopping).await.unwrap_or(Ok(()))
    }
}
