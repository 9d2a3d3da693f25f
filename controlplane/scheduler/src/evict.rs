use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use keelstone_client::{
    Client, ClientResult, DeleteOptions, EventRecorder, EventType, Object, ObjectRef, Patch, PatchOptions, Store,
};
use keelstone_env::Env;
use serde_json::json;

use crate::{
    bind::nominate,
    constants::{EVICTION_SEEN_CHECK_MS, EVICTION_SEEN_MS_MAX, EVICTIONS_MAX},
    pod_info::PodInfo,
    preemption::EVICTED_BY_SCHEDULER,
};

/// Evictions in favour of one pod.
pub struct Evictions {
    pub client: Client,
    pub recorder: EventRecorder,
    /// The scheduler's name.
    pub scheduler: String,
    pub pods: Store<Pod>,
    pub pod: Arc<PodInfo>,
    pub node: String,
    pub victims: Vec<Arc<PodInfo>>,
    /// Pods that the node was meant for until now.
    pub outranked: Vec<Arc<PodInfo>>,
}

impl Evictions {
    /// Begins to delete the victims. Returns when the pods' cache shows it, so that the next decision on the pod does not
    /// evict them again; false if one of them could not be deleted.
    pub async fn carry_out(&self) -> bool {
        for pod in &self.outranked {
            nominate(&self.client, pod, None).await;
        }
        let evictions: Vec<_> = self.victims.iter().map(|victim| self.evict(victim)).collect();
        let mut evictions = stream::iter(evictions).buffer_unordered(EVICTIONS_MAX);
        let mut done = true;
        while let Some(result) = evictions.next().await {
            if let Err(error) = result {
                tracing::info!(pod = self.pod.key, %error, "a pod of lower priority could not be evicted");
                done = false;
            }
        }
        let mut waited_ms = 0;
        while done && waited_ms < EVICTION_SEEN_MS_MAX && self.victims.iter().any(|victim| !self.is_ending(victim)) {
            tokio::time::sleep(Duration::from_millis(EVICTION_SEEN_CHECK_MS)).await;
            waited_ms += EVICTION_SEEN_CHECK_MS;
        }
        done
    }

    /// The cache shows that the pod is being deleted, or that it is gone.
    fn is_ending(&self, victim: &PodInfo) -> bool {
        self.pods.get(&victim.key).is_none_or(|now| now.is_terminating() || now.uid() != victim.uid())
    }

    async fn evict(&self, victim: &PodInfo) -> ClientResult<()> {
        if self.is_ending(victim) {
            return Ok(());
        }
        let api = self.client.namespaced::<Pod>(victim.namespace());
        let message = format!("{}: preempting to accommodate a higher priority pod", self.scheduler);
        let condition = json!({
            "type": "DisruptionTarget", "status": "True", "reason": EVICTED_BY_SCHEDULER, "message": message,
            "lastTransitionTime": now(self.client.env()), "observedGeneration": victim.pod.metadata.generation,
        });
        let patch = json!({"metadata": {"uid": victim.uid()}, "status": {"conditions": [condition]}});
        let name = victim.pod.name();
        let marked = api.patch_status(name, &Patch::Strategic(patch), &PatchOptions::default()).await.map(drop);
        let deleted = match marked {
            Ok(()) => api.delete(name, &DeleteOptions::uid(victim.uid())).await.map(drop),
            Err(error) => Err(error),
        };
        match deleted {
            // It is gone, or another pod has its name.
            Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                let message = format!("Preempted by pod {} on node {}", self.pod.uid(), self.node);
                self.recorder.event(&ObjectRef::of(&*victim.pod), EventType::Normal, "Preempted", message);
                Ok(())
            }
        }
    }
}

/// The time of day, to the second, as conditions have it.
pub fn now(env: &Env) -> Time {
    let since = env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    Time(Timestamp::from_second(i64::try_from(since.as_secs()).unwrap_or(0)).unwrap_or_default())
}
