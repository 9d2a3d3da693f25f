//! Follows the pods that are bound to this node: by the API, and by checkpoints until that answers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{Informer, InformerOptions, Object, Store, StoreEvent, parse_version};
use tokio::sync::Notify;

use super::Shared;
use crate::{checkpoint::Part, constants::RESUME_WAIT_S, statics::is_static, unlisted};

impl Shared {
    /// Runs the informer of the pods that are bound to this node.
    pub(super) async fn follow_pods(self: Arc<Self>) {
        let options = InformerOptions {
            stale_start: false,
            ..InformerOptions::fields(format!("spec.nodeName={}", self.config.node_name))
        };
        let spawn = if self.options.unsafe_cached_pod_list { Informer::spawn_from_cache } else { Informer::spawn };
        let informer = spawn(self.client.resource::<Pod>(), options);
        // A pod may have been deleted while no agent ran, so the API gets some time to answer before checkpoints count.
        let resuming = async {
            tokio::time::sleep(Duration::from_secs(RESUME_WAIT_S)).await;
            self.resume().await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = informer.wait_synced() => {}
            () = resuming => {}
        }
        let (listed, relisted) = (informer.store(), Notify::new());
        unlisted::keep_from_checkpoints(&self, listed).await;
        tokio::join!(
            self.follow_changes(listed, &relisted),
            unlisted::drop_forever(&self, listed, &relisted),
            self.confirm_writes_forever(listed),
        );
    }

    async fn follow_changes(self: &Arc<Self>, listed: &Store<Pod>, relisted: &Notify) {
        let mut changes = listed.subscribe();
        loop {
            match changes.next().await {
                // The event may be older than the list of a resync.
                StoreEvent::Added(pod) => listed.get(&pod.key()).into_iter().for_each(|pod| self.take(pod)),
                StoreEvent::Updated { old, new } if self.is_ahead_of(&old, &new) => {}
                StoreEvent::Updated { new, .. } => self.take(new),
                StoreEvent::Deleted(pod) => match self.pod(pod.uid()) {
                    None => self.mirror_gone(&pod),
                    // A deletion from the watch has a version of its own; one that a relist implies has not.
                    Some(known) if parse_version(pod.resource_version()) > parse_version(known.resource_version()) => {
                        self.state().pods.remove(pod.uid());
                        self.wake(&[pod.uid().to_owned()]);
                    }
                    Some(_) => relisted.notify_one(),
                },
                StoreEvent::Resync => {
                    self.replace_pods(listed.list());
                    relisted.notify_one();
                }
            }
        }
    }

    /// Whether the agent already has a later state than this change brings, from a write of its own. A change that does not
    /// raise the resourceVersion comes from a restore, and always counts.
    fn is_ahead_of(&self, old: &Pod, new: &Pod) -> bool {
        let version = |pod: &Pod| parse_version(pod.resource_version());
        let known = self.known(new).filter(|known| known.uid() == new.uid());
        version(old) < version(new) && known.is_some_and(|known| version(new) < version(&known))
    }

    /// Takes the API's state of a pod or mirror pod, and acts on it.
    pub(super) fn take(self: &Arc<Self>, pod: Arc<Pod>) {
        let is_mirror = self.state().is_mirror(&pod);
        match is_mirror {
            true => self.mirror_changed(&pod),
            false => self.pod_changed(pod),
        }
    }

    /// Goes on with the pods of the checkpoints, as far as they have run in a sandbox that is still up. Any other may have
    /// been replaced on another node long ago, and waits for the API.
    async fn resume(self: &Arc<Self>) {
        let mut observed = self.observed.subscribe();
        while self.state().sandboxes.is_none() && observed.changed().await.is_ok() {}
        let mut uids = self.checkpoints.uids();
        uids.retain(|uid| self.sandboxes_of(uid).iter().any(|sandbox| sandbox.ready && !sandbox.containers.is_empty()));
        for pod in uids.iter().filter_map(|uid| self.checkpoints.get::<Pod>(uid, Part::Pod)) {
            tracing::info!(pod = %pod.key(), "no master answers: the pod keeps running with its last known spec");
            self.state().pods.insert(pod.uid().to_owned(), Arc::new(pod));
        }
        self.wake(&uids);
    }

    /// Replaces the pods with a complete list from the informer. A pod whose name the list lacks is left to
    /// [`unlisted`].
    fn replace_pods(self: &Arc<Self>, listed: Vec<Arc<Pod>>) {
        {
            let mut state = self.state();
            let (mirrors, pods) = listed.into_iter().partition::<Vec<_>, _>(|pod| state.is_mirror(pod));
            state.mirrors = mirrors.into_iter().map(|mirror| (mirror.key(), mirror)).collect();
            let names: BTreeSet<String> = pods.iter().map(|pod| pod.key()).collect();
            state.pods.retain(|_, pod| is_static(pod) || !names.contains(&pod.key()));
            state.pods.extend(pods.into_iter().map(|pod| (pod.uid().to_owned(), pod)));
            state.pods_known = true;
        }
        self.wake_all();
    }

    fn pod_changed(self: &Arc<Self>, pod: Arc<Pod>) {
        let uid = pod.uid().to_owned();
        let replaced: Vec<String> = {
            let mut state = self.state();
            // A pod of the same name but another uid is another pod: the old one is gone.
            let gone: Vec<String> = state
                .pods
                .values()
                .filter(|p| p.name() == pod.name() && p.namespace() == pod.namespace() && p.uid() != uid)
                .map(|p| p.uid().to_owned())
                .collect();
            for old in &gone {
                state.pods.remove(old);
            }
            state.pods.insert(uid.clone(), pod);
            gone
        };
        self.wake(&replaced);
        self.wake(&[uid]);
    }
}
