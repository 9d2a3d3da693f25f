use std::{collections::BTreeMap, sync::Arc};

use crate::pod_info::PodInfo;

/// The nominated node of each pod that has preempted others. Pods of the same or a lower priority do not take its room.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Nominations {
    nodes: BTreeMap<String, String>,
    pods: BTreeMap<String, BTreeMap<String, Arc<PodInfo>>>,
}

impl Nominations {
    pub fn set(&mut self, pod: Arc<PodInfo>, node: &str) {
        self.remove(&pod.key);
        self.nodes.insert(pod.key.clone(), node.to_owned());
        self.pods.entry(node.to_owned()).or_default().insert(pod.key.clone(), pod);
    }

    /// Removes a pod's nomination, and returns its node.
    pub fn remove(&mut self, pod: &str) -> Option<String> {
        let node = self.nodes.remove(pod)?;
        if let Some(pods) = self.pods.get_mut(&node) {
            pods.remove(pod);
            if pods.is_empty() {
                self.pods.remove(&node);
            }
        }
        Some(node)
    }

    pub fn node_of(&self, pod: &str) -> Option<&String> {
        self.nodes.get(pod)
    }

    fn on(&self, node: &str) -> impl Iterator<Item = &Arc<PodInfo>> + use<'_> {
        self.pods.get(node).into_iter().flat_map(BTreeMap::values)
    }

    /// The pods nominated for the node that a pod of this priority must leave room for; `except` is that pod itself.
    pub fn before(&self, priority: i32, node: &str, except: &str) -> Vec<Arc<PodInfo>> {
        let comes_first = |other: &&Arc<PodInfo>| other.key != except && other.priority() >= priority;
        self.on(node).filter(comes_first).cloned().collect()
    }

    /// The pods that lose the node to `pod`.
    pub fn after(&self, pod: &PodInfo, node: &str) -> Vec<Arc<PodInfo>> {
        self.on(node).filter(|other| other.priority() < pod.priority()).cloned().collect()
    }
}
