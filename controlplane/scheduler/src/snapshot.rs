use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::{
    core::v1::{Node, Pod, Taint},
    policy::v1::PodDisruptionBudget,
};
use keelstone_client::Object;

use crate::{
    devices::Devices,
    drivers::Drivers,
    images::Images,
    journal::{Change, Journal},
    node_info::NodeInfo,
    nominations::Nominations,
    owners::Owners,
    pod_info::{PodInfo, is_terminal, nominated_node_of},
    storage::{Objects, Storage},
};

/// All nodes with the pods that are assigned to them: the input of a scheduling decision. It is updated
/// incrementally, and equals one built from all objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    nodes: BTreeMap<Arc<str>, NodeInfo>,
    /// The node of each assigned pod.
    placed: BTreeMap<String, Arc<str>>,
    /// How many nodes exist.
    existing: usize,
    namespaces: Arc<Namespaces>,
    nominations: Nominations,
    pub images: Images,
    pub storage: Storage,
    pub owners: Owners,
    pub drivers: Drivers,
    pub devices: Devices,
    pub budgets: Objects<PodDisruptionBudget>,
    pub journal: Journal,
}

/// Labels of namespaces, for affinity terms that select them.
pub type Namespaces = BTreeMap<String, BTreeMap<String, String>>;

impl Snapshot {
    /// How many nodes exist.
    pub fn len(&self) -> usize {
        self.existing
    }

    pub fn is_empty(&self) -> bool {
        self.existing == 0
    }

    /// The nodes that exist, by name.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.nodes.values().filter(|info| info.node.is_some())
    }

    pub fn node(&self, name: &str) -> Option<&NodeInfo> {
        self.nodes.get(name).filter(|info| info.node.is_some())
    }

    /// The node that a pod is (assumed to be) assigned to.
    pub fn node_of_pod(&self, key: &str) -> Option<&str> {
        self.placed.get(key).map(|node| &**node)
    }

    /// The keys of all assigned (or assumed) pods.
    pub fn placed_keys(&self) -> impl Iterator<Item = String> + '_ {
        self.placed.keys().cloned()
    }

    /// An assigned (or assumed) pod.
    pub fn pod(&self, key: &str) -> Option<&Arc<PodInfo>> {
        self.nodes.get(self.placed.get(key)?)?.pods.get(key)
    }

    pub fn namespaces(&self) -> Arc<Namespaces> {
        self.namespaces.clone()
    }

    #[deprecated(since = "0.2.0", note = "use `namespaces`")]
    pub fn namespace_labels(&self, namespace: &str) -> Option<&BTreeMap<String, String>> {
        self.namespaces.get(namespace)
    }

    pub fn set_node(&mut self, node: Arc<Node>) {
        let name: Arc<str> = node.name().into();
        let info = self.nodes.entry(name.clone()).or_insert_with_key(|name| NodeInfo::new(name));
        let old = info.node.clone();
        info.set_node(Some(node.clone()));
        self.existing += usize::from(old.is_none());
        self.images.replace(old.as_deref(), Some(&node));
        match old.filter(|old| old.metadata.labels == node.metadata.labels) {
            Some(old) if taints(&old) == taints(&node) => self.journal.note(Change::Node(name)),
            Some(_) => self.journal.note(Change::Taints(name)),
            None => self.journal.note_shape(),
        }
    }

    pub fn remove_node(&mut self, name: &str) {
        if let Some(info) = self.nodes.get_mut(name) {
            self.existing -= usize::from(info.node.is_some());
            self.images.replace(info.node.as_deref(), None);
            info.set_node(None);
            self.journal.note_shape();
        }
        self.drop_if_unused(name);
    }

    /// Adds or updates a pod: it counts on its node if it has one and has not ended, or is expected on its
    /// nominated node. A nomination that the API does not show yet stays.
    pub fn set_pod(&mut self, pod: Arc<Pod>) {
        let pod = PodInfo::new(pod);
        if is_terminal(&pod.pod) {
            self.remove_pod(&pod.key);
        } else if !pod.node().is_empty() {
            self.place(Arc::new(pod));
        } else {
            self.unplace(&pod.key);
            let node = nominated_node_of(&pod.pod).to_owned();
            if !node.is_empty() {
                self.nominate(Arc::new(pod), &node);
            }
        }
    }

    /// As [`Snapshot::set_pod`], for a pod that has a node and has not ended.
    pub fn place(&mut self, pod: Arc<PodInfo>) {
        let node = self.placed.get(&pod.key).and_then(|node| self.nodes.get_mut(node));
        if node.is_some_and(|node| node.renew_pod(&pod)) {
            return self.withdraw(&pod.key);
        }
        self.remove_pod(&pod.key);
        debug_assert!(!pod.node().is_empty(), "a pod without a node is not on one");
        let info = match self.nodes.get_mut(pod.node()) {
            Some(info) => info,
            None => self.nodes.entry(pod.node().into()).or_insert_with_key(|name| NodeInfo::new(name)),
        };
        info.add_pod(pod.clone());
        self.placed.insert(pod.key.clone(), info.name.clone());
        self.journal.note(Change::Pod(pod, 1));
    }

    pub fn remove_pod(&mut self, key: &str) -> Option<Arc<PodInfo>> {
        self.withdraw(key);
        self.unplace(key)
    }

    fn unplace(&mut self, key: &str) -> Option<Arc<PodInfo>> {
        let node = self.placed.remove(key)?;
        let pod = self.nodes.get_mut(&node)?.remove_pod(key);
        self.drop_if_unused(&node);
        pod.iter().for_each(|pod| self.journal.note(Change::Pod(pod.clone(), -1)));
        pod
    }

    pub fn nominations(&self) -> &Nominations {
        &self.nominations
    }

    /// Sets the pod's nominated node.
    pub fn nominate(&mut self, pod: Arc<PodInfo>, node: &str) {
        self.withdraw(&pod.key);
        self.nominations.set(pod, node);
        self.journal.note(Change::Node(node.into()));
    }

    /// Clears the pod's nominated node.
    pub fn withdraw(&mut self, pod: &str) {
        if let Some(node) = self.nominations.remove(pod) {
            self.journal.note(Change::Node(node.into()));
        }
    }

    pub fn set_namespace(&mut self, name: &str, labels: BTreeMap<String, String>) {
        if self.namespaces.get(name) != Some(&labels) {
            Arc::make_mut(&mut self.namespaces).insert(name.to_owned(), labels);
            self.journal.note_shape();
        }
    }

    pub fn remove_namespace(&mut self, name: &str) {
        Arc::make_mut(&mut self.namespaces).remove(name);
    }

    fn drop_if_unused(&mut self, name: &str) {
        if self.nodes.get(name).is_some_and(|info| info.node.is_none() && info.pods.is_empty()) {
            self.nodes.remove(name);
        }
    }
}

pub(crate) fn taints(node: &Node) -> &[Taint] {
    node.spec.as_ref().and_then(|spec| spec.taints.as_deref()).unwrap_or_default()
}
