use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim, TopologySelectorTerm},
    storage::v1::StorageClass,
};
use keelstone_client::{Object, Store, StoreEvent, Subscription, object_key};
use keelstone_runtime::{
    claims::{self, FOLDER_PROVISIONER, NO_PROVISIONER, NODE_FOLDERS, SELECTED_NODE},
    placement,
};

use crate::{
    drivers::{Rooms, free_bytes},
    node_info::NodeInfo,
    selectors::labels_of,
    snapshot::Snapshot,
};

/// Claims, volumes and their classes, as far as the scheduler knows them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Storage {
    pub claims: Objects<PersistentVolumeClaim>,
    pub volumes: Objects<PersistentVolume>,
    pub classes: Objects<StorageClass>,
}

/// The objects of one kind, by key.
#[derive(Clone, Debug, PartialEq)]
pub struct Objects<T>(BTreeMap<String, Arc<T>>);

impl<T> Default for Objects<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Object> Objects<T> {
    /// Takes over a change that was seen in `store`.
    pub fn take(&mut self, change: StoreEvent<T>, store: &Store<T>) {
        match change {
            StoreEvent::Added(object) | StoreEvent::Updated { new: object, .. } => self.set(object),
            StoreEvent::Deleted(object) => drop(self.0.remove(&object.key())),
            StoreEvent::Resync => self.0 = store.list().into_iter().map(|object| (object.key(), object)).collect(),
        }
    }

    /// Takes over all changes that there are.
    pub fn follow(&mut self, changes: &mut Subscription<T>) {
        while let Some(change) = changes.try_next() {
            self.take(change, changes.store());
        }
    }

    pub fn set(&mut self, object: Arc<T>) {
        self.0.insert(object.key(), object);
    }

    pub fn get(&self, key: &str) -> Option<&Arc<T>> {
        self.0.get(key)
    }

    pub fn in_namespace(&self, namespace: &str) -> impl Iterator<Item = &Arc<T>> + use<'_, T> {
        // The range covers the keys that begin with "namespace/": '0' follows '/' in the order of keys.
        let (from, to) = (format!("{namespace}/"), format!("{namespace}0"));
        self.0.range(from..to).map(|(_, object)| object)
    }

    pub fn values(&self) -> impl Iterator<Item = &Arc<T>> {
        self.0.values()
    }
}

/// How a claim without a volume gets one on a node.
#[derive(Clone, Debug, PartialEq)]
pub enum Choice {
    /// This free volume is kept for the claim.
    Keep(Arc<PersistentVolumeClaim>, Arc<PersistentVolume>),
    /// A volume is made for the node, which has this many free bytes for it if the driver reports them.
    Make(Arc<PersistentVolumeClaim>, Option<i64>),
}

impl Storage {
    pub fn claim(&self, namespace: &str, name: &str) -> Option<&Arc<PersistentVolumeClaim>> {
        self.claims.get(&object_key(namespace, name))
    }

    pub fn class_of(&self, claim: &PersistentVolumeClaim) -> Option<&Arc<StorageClass>> {
        self.classes.get(claims::class_of(claim))
    }
}

/// A claim without a volume, its class, and where its driver has room for it, if that says so.
type Open = (Arc<PersistentVolumeClaim>, Option<Arc<StorageClass>>, Option<Rooms>);

/// Claims that wait for their pod, with all that they may get.
pub struct Waiting {
    /// Those that have a node already, then the smallest first, so that it does not take a volume that only a larger one needs.
    claims: Vec<Open>,
    volumes: Vec<Arc<PersistentVolume>>,
}

impl Waiting {
    pub fn new(snapshot: &Snapshot, mut claims: Vec<Arc<PersistentVolumeClaim>>) -> Self {
        let (storage, drivers) = (&snapshot.storage, &snapshot.drivers);
        claims.sort_by_key(|claim| (claim.annotation(SELECTED_NODE).is_none(), claims::wanted(claim)));
        let is_asked_for = |volume: &&Arc<PersistentVolume>| {
            claims.iter().any(|claim| claims::class_of_volume(volume) == claims::class_of(claim))
        };
        let volumes = storage.volumes.values().filter(is_asked_for).cloned().collect();
        let open = |claim: Arc<PersistentVolumeClaim>| {
            let class = storage.class_of(&claim).cloned();
            let rooms = class.as_ref().and_then(|class| drivers.rooms_of(class.name(), &class.provisioner));
            (claim, class, rooms)
        };
        let claims = claims.into_iter().map(open).collect();
        Self { claims, volumes }
    }

    pub fn is_empty(&self) -> bool {
        self.claims.is_empty()
    }

    /// How the claims get volumes on the node.
    ///
    /// # Errors
    /// Why the first claim that cannot get one does not, in kube-scheduler's words.
    pub fn choose(&self, node: &NodeInfo) -> Result<Vec<Choice>, &'static str> {
        const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";
        let mut taken: Vec<&str> = Vec::new();
        let choose = |(claim, class, rooms): &Open| {
            // The driver may already have subtracted this very volume from its capacity, so that is not checked again.
            if let Some(selected) = claim.annotation(SELECTED_NODE) {
                return (*selected == *node.name).then(|| Choice::Make(claim.clone(), None)).ok_or(NO_VOLUME);
            }
            let can_have = |volume: &&Arc<PersistentVolume>| {
                !taken.contains(&volume.name())
                    && reaches(volume, node)
                    && (is_available(volume) || claims::is_reserved_for(volume, claim))
            };
            if let Some(volume) = claims::best(claim, self.volumes.iter().filter(can_have)) {
                taken.push(volume.name());
                return Ok(Choice::Keep(claim.clone(), volume.clone()));
            }
            if !class.as_ref().is_some_and(|class| can_make(class, claim, node)) {
                return Err(NO_VOLUME);
            }
            let (Some(rooms), Some(wanted)) = (rooms, claims::wanted(claim)) else {
                return Ok(Choice::Make(claim.clone(), None));
            };
            let free = free_bytes(rooms, &wanted, node).ok_or("node(s) did not have enough free storage")?;
            Ok(Choice::Make(claim.clone(), Some(free)))
        };
        self.claims.iter().map(choose).collect()
    }
}

fn is_available(volume: &PersistentVolume) -> bool {
    volume.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Available")
}

/// The volume can be used on the node.
pub fn reaches(volume: &PersistentVolume, node: &NodeInfo) -> bool {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required.as_ref());
    required.is_none_or(|required| placement::selector_matches(required, labels_of(node)))
}

/// The class makes such a volume for this node.
fn can_make(class: &StorageClass, claim: &PersistentVolumeClaim, node: &NodeInfo) -> bool {
    let has_folders = || node.node.as_ref().is_some_and(|node| node.annotation(NODE_FOLDERS).is_some());
    let holds = |term: &TopologySelectorTerm| {
        let mut expressions = term.match_label_expressions.iter().flatten();
        expressions.all(|e| node.label(&e.key).is_some_and(|label| e.values.iter().any(|value| value == label)))
    };
    let topologies = class.allowed_topologies.as_deref().unwrap_or_default();
    (topologies.is_empty() || topologies.iter().any(holds))
        && match class.provisioner.as_str() {
            NO_PROVISIONER => false,
            FOLDER_PROVISIONER => has_folders() && claims::fits_a_folder(claim),
            _ => true,
        }
}
