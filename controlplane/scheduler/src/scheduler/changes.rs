//! The informers' event handlers: they update the scheduler's cache, and retry the pending pods that a change may help.

use std::sync::Arc;

use k8s_openapi::api::{
    core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod},
    policy::v1::PodDisruptionBudget,
    storage::v1::StorageClass,
};
use keelstone_client::{Object, StoreEvent};
use keelstone_env::bug::{self, Bug};
use keelstone_runtime::devices::{Place, claims_of, place};

use super::Scheduler;
use crate::{
    devices::DeviceChange,
    drivers::DriverChange,
    node_info::NodeInfo,
    pod_info::{PodInfo, is_terminal, node_of, nominated_node_of, scheduler_of},
    resources::{Defaults, pod_requests, same_reported_resources},
};

impl Scheduler {
    /// Handles all queued informer events, so that a decision is made on the newest state.
    pub(super) fn handle_events(&mut self) {
        self.owners.take(&mut self.cache.snapshot.owners);
        let drivers = self.drivers.follow(&mut self.cache.snapshot.drivers);
        if self.devices.follow(&mut self.cache.snapshot.devices) || drivers {
            self.queue.cluster_changed(self.now());
        }
        while let Some(change) = self.namespaces.try_next() {
            self.namespace_changed(change);
        }
        while let Some(change) = self.nodes.try_next() {
            self.node_changed(change);
        }
        while let Some(change) = self.classes.try_next() {
            self.class_changed(change);
        }
        while let Some(change) = self.budgets.try_next() {
            self.budget_changed(change);
        }
        while let Some(change) = self.volumes.try_next() {
            self.volume_changed(change);
        }
        while let Some(change) = self.claims.try_next() {
            self.claim_changed(change);
        }
        while let Some(change) = self.pods.try_next() {
            self.pod_changed(change);
        }
    }

    pub(super) fn pod_changed(&mut self, change: StoreEvent<Pod>) {
        match change {
            StoreEvent::Added(pod) => self.set_pod(&pod),
            StoreEvent::Updated { old, new } => {
                let freed =
                    !node_of(&new).is_empty() && (is_terminal(&new) && !is_terminal(&old) || shrunk(&old, &new));
                let lost_node = !nominated_node_of(&old).is_empty() && nominated_node_of(&new).is_empty();
                if lost_node {
                    self.cache.snapshot.withdraw(&new.key());
                }
                self.set_pod(&new);
                if lost_node {
                    self.queue.nomination_lost(&new.key(), self.now());
                }
                // Room that was kept for the pod is free when it goes, or goes elsewhere.
                let kept = if node_of(&old).is_empty() { nominated_node_of(&old) } else { "" };
                let goes_to = if node_of(&new).is_empty() { nominated_node_of(&new) } else { node_of(&new) };
                if freed || !kept.is_empty() && (kept != goes_to || new.is_terminating()) {
                    self.queue.cluster_changed(self.now());
                }
            }
            StoreEvent::Deleted(pod) => self.pod_gone(&pod),
            StoreEvent::Resync => {
                let store = self.pods.store().clone();
                let mut known = self.queue.keys();
                known.extend(self.cache.snapshot.placed_keys());
                for key in known.iter().filter(|key| store.get(key).is_none()) {
                    self.cache.remove_pod(key);
                    self.queue.remove(key);
                }
                // Kubernetes 137308 put back: what was bound before this scheduler led is not in its cache.
                let cold = bug::planted(Bug::SchedulerColdCache) && self.cache.snapshot.placed_keys().next().is_none();
                let pods = store.list().into_iter().filter(|pod| !cold || node_of(pod).is_empty());
                pods.for_each(|pod| self.set_pod(&pod));
                self.queue.cluster_changed(self.now());
            }
        }
    }

    pub(super) fn set_pod(&mut self, pod: &Arc<Pod>) {
        let is_new = self.cache.is_assumed(pod) || self.cache.snapshot.node_of_pod(&pod.key()).is_none();
        let new_here = is_new && !node_of(pod).is_empty();
        self.cache.set_pod(pod);
        if self.is_ours(pod) {
            if !self.cache.is_assumed(pod) {
                self.queue.add(Arc::new(PodInfo::new(pod.clone())), self.now());
            }
        } else {
            self.queue.remove(&pod.key());
            self.cache.snapshot.withdraw(&pod.key());
            if new_here && has_labels(pod) {
                self.queue.pod_arrived(self.now());
            }
        }
    }

    fn pod_gone(&mut self, pod: &Pod) {
        let key = pod.key();
        self.queue.remove(&key);
        let was_nominated = self.cache.snapshot.nominations().node_of(&key).is_some();
        if self.cache.remove_pod(&key) || was_nominated {
            self.queue.cluster_changed(self.now());
        }
    }

    /// Whether the pod is pending and this scheduler is to place it.
    pub(super) fn is_ours(&self, pod: &Pod) -> bool {
        let spec = pod.spec.as_ref();
        let gated = spec.and_then(|s| s.scheduling_gates.as_ref()).is_some_and(|gates| !gates.is_empty());
        // Its claims are still being made.
        let waits = claims_of(pod).iter().any(|claim| place(pod, claim) == Place::Missing);
        let is_open = !gated && !waits;
        self.placers.contains_key(scheduler_of(pod))
            && node_of(pod).is_empty()
            && is_open
            && !is_terminal(pod)
            && !pod.is_terminating()
    }

    pub(super) fn node_changed(&mut self, change: StoreEvent<Node>) {
        match change {
            StoreEvent::Added(node) => self.cache.snapshot.set_node(node),
            StoreEvent::Updated { old, new } => {
                self.cache.snapshot.set_node(new.clone());
                if !room_changed(&old, &new) {
                    return;
                }
            }
            StoreEvent::Deleted(node) => self.cache.snapshot.remove_node(node.name()),
            StoreEvent::Resync => {
                let store = self.nodes.store().clone();
                let known: Vec<String> = self.cache.snapshot.nodes().map(|info| info.name.to_string()).collect();
                let gone = known.iter().filter(|name| store.get(name).is_none());
                gone.for_each(|name| self.cache.snapshot.remove_node(name));
                store.list().into_iter().for_each(|node| self.cache.snapshot.set_node(node));
            }
        }
        self.queue.cluster_changed(self.now());
    }

    pub(super) fn namespace_changed(&mut self, change: StoreEvent<Namespace>) {
        let mut set = |namespace: &Namespace| {
            let labels = namespace.metadata.labels.clone().unwrap_or_default();
            self.cache.snapshot.set_namespace(namespace.name(), labels);
        };
        match change {
            StoreEvent::Added(namespace) | StoreEvent::Updated { new: namespace, .. } => set(&namespace),
            StoreEvent::Deleted(namespace) => self.cache.snapshot.remove_namespace(namespace.name()),
            StoreEvent::Resync => self.namespaces.store().list().iter().for_each(|namespace| set(namespace)),
        }
    }

    pub(super) fn claim_changed(&mut self, change: StoreEvent<PersistentVolumeClaim>) {
        self.cache.snapshot.storage.claims.take(change, self.claims.store());
        self.queue.cluster_changed(self.now());
    }

    pub(super) fn volume_changed(&mut self, change: StoreEvent<PersistentVolume>) {
        self.cache.snapshot.storage.volumes.take(change, self.volumes.store());
        self.queue.cluster_changed(self.now());
    }

    pub(super) fn class_changed(&mut self, change: StoreEvent<StorageClass>) {
        self.cache.snapshot.storage.classes.take(change, self.classes.store());
        self.queue.cluster_changed(self.now());
    }

    pub(super) fn driver_changed(&mut self, change: DriverChange) {
        self.drivers.take(change, &mut self.cache.snapshot.drivers);
        self.queue.cluster_changed(self.now());
    }

    pub(super) fn device_changed(&mut self, change: DeviceChange) {
        self.devices.take(change, &mut self.cache.snapshot.devices);
        self.queue.cluster_changed(self.now());
    }

    pub(super) fn budget_changed(&mut self, change: StoreEvent<PodDisruptionBudget>) {
        self.cache.snapshot.budgets.take(change, self.budgets.store());
    }
}

fn has_labels(pod: &Pod) -> bool {
    pod.metadata.labels.as_ref().is_some_and(|labels| !labels.is_empty())
}

/// Whether a running pod requests less than before, or its labels, which affinity matches, have changed.
fn shrunk(old: &Pod, new: &Pod) -> bool {
    old.metadata.labels != new.metadata.labels
        || old.spec != new.spec
        || (!same_reported_resources(old, new)
            && pod_requests(old, Defaults::NONE) != pod_requests(new, Defaults::NONE))
}

/// Whether a node's change may make it feasible for more pods.
fn room_changed(old: &Node, new: &Node) -> bool {
    let of = |node: &Node| {
        let mut info = NodeInfo::new("");
        info.set_node(Some(Arc::new(node.clone())));
        (
            info.allocatable.clone(),
            info.pods_max,
            info.taints().to_vec(),
            info.is_unschedulable(),
            info.labels().clone(),
            (info.features().0.to_owned(), info.features().1.to_vec()),
        )
    };
    of(old) != of(new)
}
