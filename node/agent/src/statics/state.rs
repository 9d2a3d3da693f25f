//! Static pods and their mirrors among what the agent knows.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use super::is_static;
use crate::agent::Shared;

impl Shared {
    /// Takes over the pods that files of this node describe now, by `namespace/name`. One whose file has changed waits
    /// until the pod of before has ended.
    pub fn set_static_pods(self: &Arc<Self>, mut now: BTreeMap<String, Pod>) {
        let changed: Vec<String> = {
            let mut state = self.state();
            let before: Vec<Arc<Pod>> = state.pods.values().filter(|p| is_static(p)).cloned().collect();
            let stay = |pod: &Arc<Pod>| now.get(&pod.key()).is_some_and(|new| new.uid() == pod.uid());
            let gone: Vec<String> = before.iter().filter(|p| !stay(p)).map(|p| p.uid().to_owned()).collect();
            now.retain(|_, pod| !state.pods.contains_key(pod.uid()));
            for uid in &gone {
                state.pods.remove(uid);
            }
            let mut changed = gone;
            for (key, mut pod) in now {
                if state.workers.values().any(|worker| worker.last_key().as_ref() == Some(&key)) {
                    continue;
                }
                pod.status = state.mirrors.get(&key).and_then(|mirror| mirror.status.clone());
                changed.push(pod.uid().to_owned());
                state.pods.insert(pod.uid().to_owned(), Arc::new(pod));
            }
            changed
        };
        self.wake(&changed);
    }

    pub fn known_mirror(&self, key: &str) -> Option<Arc<Pod>> {
        self.state().mirrors.get(key).cloned()
    }

    /// Mirrors without a static pod, or a worker that still ends one.
    pub fn left_mirrors(&self) -> Vec<Arc<Pod>> {
        let state = self.state();
        let lives = |key: &str| {
            let pod = state.pods.values().any(|p| is_static(p) && p.key() == key);
            pod || state.workers.values().any(|worker| worker.last_key().as_deref() == Some(key))
        };
        state.mirrors.iter().filter(|(key, _)| !lives(key)).map(|(_, mirror)| mirror.clone()).collect()
    }

    /// Notes the mirror. Its status is the static pod's status as the API was told it.
    pub fn mirror_changed(&self, mirror: &Arc<Pod>) {
        let mut state = self.state();
        state.mirrors.insert(mirror.key(), mirror.clone());
        let pod = state.pods.values_mut().find(|p| is_static(p) && p.key() == mirror.key());
        if let Some(pod) = pod {
            Arc::make_mut(pod).status.clone_from(&mirror.status);
            let uid = pod.uid().to_owned();
            if let Some(worker) = state.workers.get(&uid) {
                worker.status_changed.notify_one();
            }
        }
    }

    /// The mirror is made again, if its static pod lives.
    pub fn mirror_gone(&self, mirror: &Pod) {
        let mut state = self.state();
        if state.mirrors.get(&mirror.key()).is_some_and(|known| known.uid() == mirror.uid()) {
            state.mirrors.remove(&mirror.key());
        }
        let worker = state.workers.values().find(|worker| worker.last_key().as_ref() == Some(&mirror.key()));
        if let Some(worker) = worker {
            worker.status_changed.notify_one();
        }
    }
}
