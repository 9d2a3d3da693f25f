//! The agent's own writes to pods, until the informer shows them. A restore may undo a write before it does. Then no event
//! follows, and the agent would wrongly believe that the API has the pod's status.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{Object, Store, parse_version};

use super::Shared;
use crate::{constants::OWN_WRITE_CONFIRM_S, statics::is_static};

impl Shared {
    /// Keeps the response to a write, unless the informer has brought something newer meanwhile.
    pub(crate) fn keep_reported(&self, pod: Arc<Pod>) {
        let is_older = |known: &Pod| parse_version(known.resource_version()) < parse_version(pod.resource_version());
        if self.known(&pod).is_none_or(|known| is_older(&known)) {
            self.keep(pod);
        }
    }

    /// Takes a state that the API has just returned, whatever its resourceVersion.
    pub(crate) fn keep(&self, pod: Arc<Pod>) {
        let is_mirror = self.state().is_mirror(&pod);
        if is_mirror {
            self.mirror_changed(&pod);
        } else if let Some(known) = self.state().pods.get_mut(pod.uid()) {
            *known = pod;
        }
        self.written.notify_one();
    }

    /// The agent's copy of this pod or mirror pod.
    pub(super) fn known(&self, pod: &Pod) -> Option<Arc<Pod>> {
        let state = self.state();
        match state.is_mirror(pod) {
            true => state.mirrors.get(&pod.key()).cloned(),
            false => state.pods.get(pod.uid()).cloned(),
        }
    }

    /// Reads a pod from the API whenever the informer has not shown the agent's copy for [`OWN_WRITE_CONFIRM_S`].
    pub(super) async fn confirm_writes_forever(self: &Arc<Self>, listed: &Store<Pod>) {
        loop {
            let before = self.unconfirmed(listed);
            if before.is_empty() {
                self.written.notified().await;
            }
            tokio::time::sleep(Duration::from_secs(OWN_WRITE_CONFIRM_S)).await;
            for pod in self.unconfirmed(listed) {
                if before.iter().any(|earlier| Arc::ptr_eq(earlier, &pod)) {
                    Box::pin(self.confirm(&pod)).await;
                }
            }
        }
    }

    /// An ordinary pod that the informer lacks is left to `unlisted`.
    fn unconfirmed(&self, listed: &Store<Pod>) -> Vec<Arc<Pod>> {
        let differs = |pod: &Pod| Some(listed.get(&pod.key())?.resource_version() != pod.resource_version());
        let state = self.state();
        let pods = state.pods.values().filter(|pod| !is_static(pod) && differs(pod) == Some(true));
        pods.chain(state.mirrors.values().filter(|mirror| differs(mirror) != Some(false))).cloned().collect()
    }

    async fn confirm(self: &Arc<Self>, pod: &Arc<Pod>) {
        let stored = self.client.namespaced::<Pod>(pod.namespace()).get(pod.name()).await;
        if !self.known(pod).is_some_and(|known| Arc::ptr_eq(&known, pod)) {
            return;
        }
        match stored {
            Ok(mut stored) if stored.uid() == pod.uid() => {
                stored.slim();
                if stored != **pod {
                    self.take(Arc::new(stored));
                }
            }
            // A node gets 403 for a pod that does not exist.
            Err(error) if error.is_not_found() || error.is_forbidden() => self.mirror_gone(pod),
            _ => {}
        }
    }
}
