//! The reports of a pod to the API: its status whenever it changes, and in the end that the object may go.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::FutureExt;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use keelstone_client::{ClientError, DeleteOptions, EventType, Object, Patch, PatchOptions};
use keelstone_env::fault::{self, Point};
use serde_json::json;

use crate::{
    constants::START_UNTOLD_MS_MAX,
    pod::{described, lock},
    statics::is_static,
    worker::{reference, Round, Worker, PANICKED, RETRY, UNMOUNTED},
};

impl Worker {
    /// Tells the pod's status whenever there may be something new. Whatever the API does, the pod's containers never wait
    /// for it.
    pub(crate) async fn tell_forever(&self) {
        loop {
            self.news.notified().await;
            self.let_start().await;
            loop {
                match AssertUnwindSafe(Box::pin(self.tell())).catch_unwind().await {
                    Ok(true) => break,
                    Ok(false) => tokio::time::sleep(RETRY).await,
                    Err(_) => tokio::time::sleep(PANICKED).await,
                }
            }
        }
    }

    /// Waits for a moment while the pod starts and the API was told nothing yet: each step by itself would be a write.
    async fn let_start(&self) {
        let until = self.shared.env.now() + Duration::from_millis(START_UNTOLD_MS_MAX);
        while self.is_starting() && tokio::time::timeout_at(until, self.news.notified()).await.is_ok() {}
    }

    fn is_starting(&self) -> bool {
        let is_untold = |pod: &Arc<Pod>| pod.status.as_ref().is_none_or(|status| status.start_time.is_none());
        let Some(pod) = self.shared.pod(&self.uid).filter(is_untold) else { return false };
        let status = self.shared.status_of(&pod);
        let mut waiting = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
        let is_well = |container: &ContainerStatus| {
            let waiting = container.state.as_ref().and_then(|state| state.waiting.as_ref());
            let reason = waiting.and_then(|waiting| waiting.reason.as_deref());
            matches!(reason, None | Some("ContainerCreating" | "PodInitializing"))
        };
        !pod.is_terminating() && status.phase.as_deref() == Some("Pending") && waiting.all(is_well)
    }

    /// Writes the pod's status if it says something new; false if it could not be written.
    async fn tell(&self) -> bool {
        // One at a time, so that none is overtaken by an older one.
        let _one = self.telling.lock().await;
        let Some(pod) = self.shared.pod(&self.uid).filter(|_| lock(&self.memory).seen.is_some()) else { return true };
        // The API shows a static pod by another object.
        let uid = match is_static(&pod) {
            // The pod of a checkpoint may be old: a status that is made from it would undo what others have written since.
            false if !self.shared.knows_pods() => return false,
            false => self.uid.clone(),
            true => match self.shared.mirror(&pod).await {
                Ok(mirror) => mirror.uid().to_owned(),
                Err(error) => {
                    tracing::debug!(pod = %pod.key(), %error, "a static pod has no mirror pod");
                    return false;
                }
            },
        };
        // The mirror pod may be a new one, of which nothing was told.
        let Some(pod) = self.shared.pod(&self.uid) else { return true };
        let told = self.shared.status_of(&pod);
        if pod.status.as_ref() == Some(&told) {
            return true;
        }
        // Once the API shows the pod's end, others may be given its devices.
        let has_ended = matches!(told.phase.as_deref(), Some("Succeeded" | "Failed"));
        if has_ended && !self.free_claims().await {
            return false;
        }
        self.tell_pauses(&pod, &told);
        fault::pause(Point::AgentStatus).await;
        let body = json!({"metadata": {"uid": uid}, "status": status_json(&told)});
        let api = self.shared.client.namespaced::<Pod>(pod.namespace());
        match api.patch_status(pod.name(), &Patch::Merge(body), &PatchOptions::default()).await {
            Ok(stored) => {
                // The informer may show the pod as it was before this write for a moment more.
                self.shared.note_told(&stored);
                true
            }
            Err(error) if error.is_not_found() || error.is_conflict() => true,
            Err(error) => {
                tracing::debug!(pod = %pod.key(), %error, "status not written");
                false
            }
        }
    }

    /// An event for each container that begins to wait for its restart.
    fn tell_pauses(&self, pod: &Pod, told: &PodStatus) {
        let waiting = |status: &PodStatus| -> Vec<String> {
            let all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
            let reason = |c: &ContainerStatus| c.state.as_ref()?.waiting.as_ref()?.reason.clone();
            all.filter(|c| reason(c).as_deref() == Some("CrashLoopBackOff")).map(|c| c.name.clone()).collect()
        };
        let before = pod.status.as_ref().map(waiting).unwrap_or_default();
        for name in waiting(told).into_iter().filter(|name| !before.contains(name)) {
            let message = format!("Back-off restarting failed container {name} in pod {}", described(pod));
            self.shared.events.event(&reference(pod, &name), EventType::Warning, "BackOff", message);
        }
    }

    /// Nothing runs any more: the object may go. Its last status is told first.
    pub(crate) async fn finish(&self, pod: &Pod) -> Round {
        let told = self.tell().await;
        if !told || !matches!(self.discard().await, Round::Gone) {
            return Round::WaitFor(RETRY);
        }
        let options =
            DeleteOptions { grace_period_s: Some(0), uid: Some(self.uid.clone()), ..DeleteOptions::default() };
        let api = self.shared.client.namespaced::<Pod>(pod.namespace());
        match api.delete(pod.name(), &options).await {
            Ok(_) => Round::Gone,
            Err(error) if error.is_not_found() || error.is_conflict() => Round::Gone,
            Err(ClientError::Status(said)) => {
                tracing::info!(pod = %pod.key(), %said, "the API server did not delete an ended pod");
                Round::WaitFor(RETRY)
            }
            Err(_) => Round::WaitFor(RETRY),
        }
    }

    async fn free_claims(&self) -> bool {
        let freed = self.shared.claims.take_back(&self.uid).await;
        if let Err(error) = &freed {
            tracing::info!(uid = %self.uid, %error, "a claim of an ended pod is still in use");
        }
        freed.is_ok()
    }

    /// Removes the pod's files from the node.
    pub(crate) async fn discard(&self) -> Round {
        if !self.free_claims().await {
            return Round::WaitFor(UNMOUNTED);
        }
        let removed = async {
            self.shared.checkpoints.remove(&self.uid).await?;
            self.shared.volumes.discard(&self.uid).await
        };
        match removed.await {
            Ok(()) => Round::Gone,
            Err(error) => {
                tracing::warn!(uid = %self.uid, %error, "the folders of a pod that is gone are not removed");
                Round::WaitFor(UNMOUNTED)
            }
        }
    }
}

/// A status as a merge patch: what is absent is removed.
fn status_json(status: &PodStatus) -> serde_json::Value {
    let mut value = serde_json::to_value(status).unwrap_or_default();
    for field in ["reason", "message", "podIP", "podIPs"] {
        if value.get(field).is_none() {
            value[field] = serde_json::Value::Null;
        }
    }
    value
}
