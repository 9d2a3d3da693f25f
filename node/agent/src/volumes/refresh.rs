//! Keeps the files of running pods as their sources are: ConfigMaps, Secrets, tokens, metadata and resources.
//! The same turn completes their checkpoints, and publishes their volumes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::StreamExt;
use k8s_openapi::api::core::v1::{Pod, ResourceRequirements};
use keelstone_client::Object;
use keelstone_env::{Env, TlsFiles, follow_files};
use tokio::{sync::watch, time::Instant};

use crate::{
    agent::Shared,
    constants::{ROTATION_REFRESH_S, ROTATION_WATCH_S, VOLUME_REFRESH_S, VOLUME_REFRESHES_MAX},
    materials::{self, MaterialError},
    pod::{asked, asks_for},
    runtime::ContainerState,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What files can show of a pod, and can change.
struct Notes {
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
    resources: BTreeMap<String, ResourceRequirements>,
}

impl Notes {
    fn of(pod: &Pod) -> Self {
        Self {
            labels: pod.metadata.labels.clone(),
            annotations: pod.metadata.annotations.clone(),
            resources: asked(pod),
        }
    }

    /// Copies nothing, because it runs for each pod every second.
    fn are_of(&self, pod: &Pod) -> bool {
        self.labels == pod.metadata.labels
            && self.annotations == pod.metadata.annotations
            && asks_for(pod, &self.resources)
    }
}

/// When a pod's files are refreshed next, and with which notes they were written.
struct Due {
    at: Instant,
    notes: Notes,
}

fn runs(shared: &Shared, pod: &Pod) -> bool {
    shared.sandboxes_of(pod.uid()).iter().flat_map(|s| &s.containers).any(ContainerState::is_running)
}

/// Notices the rotation of the cluster's keys by the node's own files.
struct Rotation {
    files: Option<watch::Receiver<()>>,
    until: Instant,
    next: Instant,
}

impl Rotation {
    fn new(env: &Env, files: Option<&TlsFiles>) -> Self {
        let paths = files.into_iter().flat_map(|files| files.ca.iter().chain(&files.certificate)).cloned().collect();
        Self { files: follow_files(env, paths, |_| Ok(())).ok(), until: env.now(), next: env.now() }
    }

    /// Whether all pods have a turn now, beside their usual ones.
    fn take_turn(&mut self, now: Instant) -> bool {
        if let Some(files) = self.files.as_mut().filter(|files| files.has_changed().unwrap_or(false)) {
            files.mark_unchanged();
            self.until = now + Duration::from_secs(ROTATION_WATCH_S);
        }
        let is_turn = (self.next..self.until).contains(&now);
        if is_turn {
            self.next = now + Duration::from_secs(ROTATION_REFRESH_S);
        }
        is_turn
    }
}

pub async fn refresh_forever(shared: Arc<Shared>) {
    let mut known: BTreeMap<String, Due> = BTreeMap::new();
    let mut rotation = Rotation::new(&shared.env, shared.options.tls_files.as_ref());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = shared.env.now();
        if rotation.take_turn(now) {
            shared.volumes.tokens.check_key();
            known.clear();
        }
        let pods: Vec<Arc<Pod>> = shared.pods().into_iter().filter(|pod| runs(&shared, pod)).collect();
        known.retain(|uid, _| pods.iter().any(|pod| pod.uid() == uid));
        let mut due = Vec::new();
        for pod in pods {
            let allocated = shared.allocated(&pod);
            if known.get(pod.uid()).is_some_and(|last| now < last.at && last.notes.are_of(&allocated)) {
                continue;
            }
            // Not all at once: each pod's turn comes at a moment of its own.
            let spread_ms = shared.env.random().below(VOLUME_REFRESH_S * 1_000 / 4);
            let at = now + Duration::from_secs(VOLUME_REFRESH_S) - Duration::from_millis(spread_ms);
            known.insert(pod.uid().to_owned(), Due { at, notes: Notes::of(&allocated) });
            due.push(pod);
        }
        let shared = &shared;
        futures::stream::iter(due).for_each_concurrent(VOLUME_REFRESHES_MAX, |pod| refresh(shared, pod)).await;
    }
}

async fn refresh(shared: &Shared, pod: Arc<Pod>) {
    // The pod may have ended while it waited for its turn: files that are written now would stay.
    if !runs(shared, &pod) {
        return;
    }
    let sandboxes = shared.sandboxes_of(pod.uid());
    let addresses = shared.addresses_of(sandboxes.iter().find(|s| s.ready));
    for failure in shared.volumes.refresh(&shared.allocated(&pod), &addresses).await {
        match failure {
            // The API does not answer now: the files stay as they are.
            MaterialError::Api(error) => tracing::debug!(pod = %pod.key(), %error, "volumes not refreshed"),
            error => shared.events.warning(&*pod, "FailedMount", error.to_string()),
        }
    }
    materials::complete_checkpoint(shared, &pod).await;
    // An earlier release may have started the pod. The pod may also have ended meanwhile.
    if runs(shared, &pod) {
        shared.volumes.publish(pod.uid(), shared.volumes.places(&pod)).await;
    }
    Box::pin(shared.volumes.complete_records(&pod)).await;
    Box::pin(shared.volumes.grow_local(&pod, &shared.events)).await;
}
