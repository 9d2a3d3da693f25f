use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use crate::{
    pod_info::{PodInfo, node_of},
    snapshot::Snapshot,
};

/// The scheduler's cache: the snapshot, with assumed pods counted on their nodes before the API shows them there.
#[derive(Default)]
pub struct Cache {
    pub snapshot: Snapshot,
    /// Pods whose binding the API does not show yet, by key.
    assumed: BTreeMap<String, Arc<PodInfo>>,
}

impl Cache {
    /// Assumes a pod: counts it on a node from now on, ahead of its binding.
    pub fn assume(&mut self, pod: &PodInfo, node: &str) {
        let assigned = Arc::new(pod.assigned_to(node));
        self.assumed.insert(pod.key.clone(), assigned.clone());
        self.snapshot.place(assigned);
    }

    /// Forgets an assumed pod whose binding has not taken effect.
    pub fn forget(&mut self, pod: &PodInfo) {
        if self.assumed.get(&pod.key).is_some_and(|assumed| assumed.uid() == pod.uid()) {
            self.assumed.remove(&pod.key);
            self.snapshot.remove_pod(&pod.key);
        }
    }

    /// Whether this pod, with this uid, is assumed.
    pub fn is_assumed(&self, pod: &Pod) -> bool {
        self.assumed.get(&pod.key()).is_some_and(|assumed| assumed.uid() == pod.uid())
    }

    /// Adds or updates a pod from the informer.
    pub fn set_pod(&mut self, pod: &Arc<Pod>) {
        if node_of(pod).is_empty() && self.is_assumed(pod) {
            // An older state: the binding is under way.
            return;
        }
        self.assumed.remove(&pod.key());
        self.snapshot.set_pod(pod.clone());
    }

    /// Removes a deleted pod. True if it was counted on a node.
    pub fn remove_pod(&mut self, key: &str) -> bool {
        self.assumed.remove(key);
        self.snapshot.remove_pod(key).is_some()
    }
}
