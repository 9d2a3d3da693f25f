//! The status manager: reports a pod's status to the API whenever it changes, and in the end deletes the object.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::FutureExt;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use keelstone_client::{ClientError, DeleteOptions, EventType, Object, Patch, parse_version};
use keelstone_env::fault::{self, Point};
use serde_json::json;

use crate::{
    constants::START_UNTOLD_MS_MAX,
    pod::{described, lock},
    statics::is_static,
    worker::{PANICKED, RETRY, SyncOutcome, UNMOUNTED, Worker, reference},
};

impl Worker {
    /// Reports the pod's status whenever it may have changed, and retries failed writes. The pod's containers
    /// never wait for the API.
    pub(crate) async fn report_status_forever(&self) {
        loop {
            self.status_changed.notified().await;
            self.delay_first_report().await;
            loop {
                match AssertUnwindSafe(Box::pin(self.report_status())).catch_unwind().await {
                    Ok(true) => break,
                    Ok(false) => tokio::time::sleep(RETRY).await,
                    Err(_) => tokio::time::sleep(PANICKED).await,
                }
            }
        }
    }

    /// Delays the first report for a moment while the pod starts: each step by itself would be a write.
    async fn delay_first_report(&self) {
        let until = self.shared.env.now() + Duration::from_millis(START_UNTOLD_MS_MAX);
        while self.is_starting() && tokio::time::timeout_at(until, self.status_changed.notified()).await.is_ok() {}
    }

    fn is_starting(&self) -> bool {
        let is_unreported = |pod: &Arc<Pod>| pod.status.as_ref().is_none_or(|status| status.start_time.is_none());
        let Some(pod) = self.shared.pod(&self.uid).filter(is_unreported) else { return false };
        let status = self.shared.status_of(&pod);
        let mut waiting = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
        let is_well = |container: &ContainerStatus| {
            let waiting = container.state.as_ref().and_then(|state| state.waiting.as_ref());
            let reason = waiting.and_then(|waiting| waiting.reason.as_deref());
            matches!(reason, None | Some("ContainerCreating" | "PodInitializing"))
        };
        !pod.is_terminating() && status.phase.as_deref() == Some("Pending") && waiting.all(is_well)
    }

    /// Patches the pod's status if it has changed; false if it could not be written.
    async fn report_status(&self) -> bool {
        // One at a time, so that none is overtaken by an older one.
        let _one = self.reporting.lock().await;
        let Some(pod) = self.shared.pod(&self.uid).filter(|_| lock(&self.memory).seen.is_some()) else { return true };
        // A static pod's status goes to its mirror pod.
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
        // The mirror pod may be a new one, without a status.
        let Some(pod) = self.shared.pod(&self.uid) else { return true };
        let api = self.shared.client.namespaced::<Pod>(pod.namespace());
        let mut written = self.write_status(&pod, &uid).await;
        if !is_static(&pod) && written.as_ref().is_err_and(ClientError::is_conflict) {
            written = match api.get(pod.name()).await {
                // A restore has undone what the status was made from, such as the pod's deletion.
                Ok(stored) if stored.uid() == uid && is_earlier(&stored, &pod) => {
                    self.shared.keep(Arc::new(stored));
                    self.wake.notify_one();
                    Ok(false)
                }
                Ok(stored) if stored.uid() == uid => {
                    // The spec stays the one that the worker knows, and so does the generation that it has observed.
                    let mut newer = Pod { status: stored.status, ..(*pod).clone() };
                    newer.metadata.resource_version = stored.metadata.resource_version;
                    self.write_status(&newer, &uid).await
                }
                other => other.map(|_| true),
            };
        }
        written.unwrap_or_else(|error| {
            tracing::debug!(pod = %pod.key(), %error, "a pod's status could not be written");
            error.is_not_found() || (is_static(&pod) && error.is_conflict())
        })
    }

    /// Writes the status that follows from `pod`, if it differs; false if it has to wait.
    async fn write_status(&self, pod: &Pod, uid: &str) -> Result<bool, ClientError> {
        let reported = self.shared.status_of(pod);
        if pod.status.as_ref() == Some(&reported) {
            return Ok(true);
        }
        let has_ended = matches!(reported.phase.as_deref(), Some("Succeeded" | "Failed"));
        // The runtime does not list a container that is being started. The next sync causes another report.
        if has_ended && !self.is_ending.load(Ordering::Relaxed) {
            return Ok(true);
        }
        // Once the API shows the pod's end, others may be given its devices.
        if has_ended && !self.free_claims().await {
            return Ok(false);
        }

        fault::pause(Point::AgentStatus).await;
        let mut body = json!({"metadata": {"uid": uid}});
        body["status"] = status_json(&reported, pod.status.as_ref());
        if !is_static(pod) {
            // The patch replaces all conditions: one that another has written since would be lost.
            body["metadata"]["resourceVersion"] = pod.resource_version().into();
        }
        let api = self.shared.client.namespaced::<Pod>(pod.namespace());
        let stored = api.patch_status_kept(pod.name(), &Patch::Merge(body)).await?;
        // The informer may show the pod as it was before this write for a moment more.
        self.shared.keep_reported(stored);
        self.report_back_offs(pod, &reported);
        let was_running = pod.status.as_ref().is_some_and(|status| status.phase == reported.phase);
        if reported.phase.as_deref() == Some("Running") && !was_running {
            self.shared.durations.pod_start.observe([], self.shared.env.now() - self.begun);
        }
        Ok(true)
    }

    /// Records a `BackOff` event for each container that enters CrashLoopBackOff.
    fn report_back_offs(&self, pod: &Pod, reported: &PodStatus) {
        let waiting = |status: &PodStatus| -> Vec<String> {
            let all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
            let reason = |c: &ContainerStatus| c.state.as_ref()?.waiting.as_ref()?.reason.clone();
            all.filter(|c| reason(c).as_deref() == Some("CrashLoopBackOff")).map(|c| c.name.clone()).collect()
        };
        let before = pod.status.as_ref().map(waiting).unwrap_or_default();
        for name in waiting(reported).into_iter().filter(|name| !before.contains(name)) {
            let message = format!("Back-off restarting failed container {name} in pod {}", described(pod));
            self.shared.events.event(&reference(pod, &name), EventType::Warning, "BackOff", message);
        }
    }

    /// Deletes the object of a terminated pod, after reporting its last status.
    pub(crate) async fn finish(&self) -> SyncOutcome {
        let reported = self.report_status().await;
        if !reported || !matches!(self.discard().await, SyncOutcome::Gone) {
            return SyncOutcome::WaitFor(RETRY);
        }
        // Only as it is known: a restore may have undone the deletion.
        let Some(pod) = self.shared.pod(&self.uid).filter(|pod| pod.is_terminating()) else { return SyncOutcome::Gone };
        let options = DeleteOptions { grace_period_s: Some(0), ..DeleteOptions::unchanged(&*pod) };
        let api = self.shared.client.namespaced::<Pod>(pod.namespace());
        match api.delete(pod.name(), &options).await {
            Ok(_) => SyncOutcome::Gone,
            Err(error) if error.is_not_found() => SyncOutcome::Gone,
            // The informer brings the change, and wakes the worker.
            Err(error) if error.is_conflict() => SyncOutcome::WaitFor(RETRY),
            Err(ClientError::Status(said)) => {
                tracing::info!(pod = %pod.key(), %said, "the API server did not delete a terminated pod");
                SyncOutcome::WaitFor(RETRY)
            }
            Err(_) => SyncOutcome::WaitFor(RETRY),
        }
    }

    async fn free_claims(&self) -> bool {
        let freed = self.shared.claims.take_back(&self.uid).await;
        if let Err(error) = &freed {
            tracing::info!(uid = %self.uid, %error, "a claim of a terminated pod is still in use");
        }
        freed.is_ok()
    }

    /// Removes the pod's files from the node.
    pub(crate) async fn discard(&self) -> SyncOutcome {
        self.is_discarded.store(true, Ordering::Relaxed);
        if !self.free_claims().await {
            return SyncOutcome::WaitFor(UNMOUNTED);
        }
        let removed = async {
            // The logs first: the next agent finds a pod that is half removed by its other folders.
            if self.shared.runtime.has_files() {
                let (logs, uid) = (self.shared.logs.clone(), self.uid.clone());
                self.shared.env.offload(move || logs.remove(&uid)).await?;
            }
            self.shared.checkpoints.remove(&self.uid).await?;
            self.shared.volumes.discard(&self.uid).await
        };
        match removed.await {
            Ok(()) => SyncOutcome::Gone,
            Err(error) => {
                tracing::warn!(uid = %self.uid, %error, "failed to remove the directories of a deleted pod");
                SyncOutcome::WaitFor(UNMOUNTED)
            }
        }
    }
}

/// Whether the API's current state of a pod lies before the state that the agent knows.
fn is_earlier(stored: &Pod, known: &Pod) -> bool {
    parse_version(stored.resource_version()) < parse_version(known.resource_version())
        || (known.is_terminating() && !stored.is_terminating())
}

/// A status as a merge patch: what is absent is removed.
fn status_json(status: &PodStatus, before: Option<&PodStatus>) -> serde_json::Value {
    let mut value = serde_json::to_value(status).unwrap_or_default();
    for field in ["reason", "message", "podIP", "podIPs"] {
        if value.get(field).is_none() {
            value[field] = serde_json::Value::Null;
        }
    }
    // A merge patch would keep the amounts that the pod no longer reports.
    if let Some(before) = before {
        let amounts = json!({"allocatedResources": before.allocated_resources, "resources": before.resources});
        remove_absent(&mut value, &amounts);
    }
    value
}

/// Sets the keys that only `before` has to null. `before` is part of a typed status, which bounds the depth.
fn remove_absent(patch: &mut serde_json::Value, before: &serde_json::Value) {
    let Some((patch, before)) = patch.as_object_mut().zip(before.as_object()) else { return };
    for (key, before) in before.iter().filter(|(_, before)| !before.is_null()) {
        remove_absent(patch.entry(key).or_insert(serde_json::Value::Null), before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patch_removes_amounts_that_are_no_longer_reported() {
        let status = |resources| -> PodStatus { serde_json::from_value(json!({"resources": resources})).unwrap() };
        let storage = json!({"ephemeral-storage": "1Mi"});
        let before = status(json!({"requests": {"cpu": "1", "ephemeral-storage": "1Mi"}, "limits": storage}));
        let patch = status_json(&status(json!({"requests": {"cpu": "1"}})), Some(&before));
        assert_eq!(patch["resources"], json!({"requests": {"cpu": "1", "ephemeral-storage": null}, "limits": null}));
    }
}
