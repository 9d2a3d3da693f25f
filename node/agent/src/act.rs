//! Carries out a pod's plan. An action that takes long and can be begun anew is cancelled once the pod has to hurry.

use std::{future::Future, time::Duration};

use keelstone_client::{EventType, Object};
use tokio::sync::watch;

use crate::{
    constants::STOP_S_MIN,
    pod::{container, lock, Action},
    runtime::RuntimeError,
    worker::{reference, Look, Worker},
};

/// A signal that comes when the pod is to end, or to end sooner, than when its actions were planned.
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
    /// For each action that was begun, whether it was done. Containers are stopped side by side; the rest goes in order.
    pub(crate) async fn carry_out(&self, look: &Look, actions: Vec<Action>, hurry: Hurry) -> Vec<bool> {
        let (stops, others): (Vec<Action>, Vec<Action>) =
            actions.into_iter().partition(|a| matches!(a, Action::StopContainer { .. } | Action::PreStop { .. }));
        let stopped = stops.iter().map(|action| self.try_act(look, action, &hurry));
        let mut results = futures::future::join_all(stopped).await;
        for action in &others {
            if hurry.came() {
                break;
            }
            results.push(self.try_act(look, action, &hurry).await);
        }
        results
    }

    async fn try_act(&self, look: &Look, action: &Action, hurry: &Hurry) -> bool {
        let acted = self.act(look, action, hurry).await;
        if let Err(error) = &acted {
            tracing::debug!(pod = %look.pod.key(), ?action, %error, "action failed");
        }
        acted.is_ok()
    }

    async fn act(&self, look: &Look, action: &Action, hurry: &Hurry) -> Result<(), RuntimeError> {
        let runtime = &self.shared.runtime;
        match action {
            Action::StartSandbox { attempt } => self.start_sandbox(&look.pod, *attempt).await,
            Action::StopSandbox { id } => runtime.stop_sandbox(id).await,
            Action::RemoveSandbox { id } => runtime.remove_sandbox(id).await,
            Action::StartContainer { sandbox_id, name, attempt } => {
                self.start_container(look, sandbox_id, name, *attempt, hurry).await
            }
            Action::PreStop { id, name } => {
                self.begin_pre_stop(look, id, name, Duration::ZERO);
                Ok(())
            }
            Action::StopContainer { id, name, grace_s, why } => {
                self.stop_container(look, id, name, *grace_s, why, hurry).await
            }
            Action::ResizeContainer { id, name } => self.resize_container(look, id, name).await,
            Action::RemoveContainer { id } => runtime.remove_container(id).await,
            Action::Finish => Ok(()),
        }
    }

    /// Begins a container's preStop hook; returns when the container has to have ended: with its pod, or after `grace`.
    fn begin_pre_stop(&self, look: &Look, id: &str, name: &str, grace: Duration) -> tokio::time::Instant {
        let until = look.ending.map_or_else(|| self.shared.env.now() + grace, |ending| ending.until);
        if let Some(container) = container(&look.pod, name) {
            self.pre_stops.begin(&self.shared, &look.pod, &container, id, until);
        }
        until
    }

    /// The preStop hook, then the runtime's stop with what is left of the time.
    pub(crate) async fn stop_container(
        &self,
        look: &Look,
        id: &str,
        name: &str,
        grace_s: u64,
        why: &str,
        hurry: &Hurry,
    ) -> Result<(), RuntimeError> {
        self.shared.events.event(&reference(&look.pod, name), EventType::Normal, "Killing", why.to_owned());
        if look.ending.is_none() {
            lock(&self.memory).containers.entry(name.to_owned()).or_default().replacing = id.to_owned();
        }
        let until = self.begin_pre_stop(look, id, name, Duration::from_secs(grace_s));
        let stopping = async {
            self.pre_stops.ended(id, until).await;
            let left = until.saturating_duration_since(self.shared.env.now());
            let left_s = left.as_secs() + u64::from(left.subsec_nanos() > 0);
            // A moment is always left to end in order.
            self.shared.runtime.stop_container(id, Duration::from_secs(left_s.max(STOP_S_MIN))).await?;
            self.pre_stops.forget(id);
            Ok(())
        };
        hurry.unless(stopping).await.unwrap_or(Ok(()))
    }
}
