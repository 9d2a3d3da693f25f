//! An index of the watchers that a change wakes. Each node watches its own pods: without this index, every change of a
//! pod would cost work for every node.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::sync::Notify;

use crate::{Predicate, change::Change};

/// The value of `Watcher::due` while no change concerns the watcher.
const NOTHING_DUE: u64 = u64::MAX;

/// A watch as its cache knows it.
pub struct Watcher {
    /// All objects of the watch have this value in this field. Both are empty if the watch requires no value.
    field: String,
    value: String,
    /// No unread change before this sequence number concerns the watcher. The cache's lock orders all accesses.
    due: AtomicU64,
    woken: Notify,
}

impl Watcher {
    /// A watcher that has read nothing yet.
    pub fn new(prefix: &str, predicate: &Predicate) -> Self {
        let namespace = || Some(("metadata.namespace", prefix.split_once('/')?.0));
        let (field, value) = predicate.required().or_else(namespace).unwrap_or_default();
        Self { field: field.into(), value: value.into(), due: AtomicU64::new(0), woken: Notify::new() }
    }

    pub fn due(&self) -> u64 {
        self.due.load(Ordering::Relaxed)
    }

    /// Notes that the watcher has read all changes. The caller still holds the lock under which it saw their end.
    pub fn caught_up(&self) {
        self.due.store(NOTHING_DUE, Ordering::Relaxed);
    }

    /// Waits for a change that may concern the watcher.
    pub async fn woken(&self) {
        self.woken.notified().await;
    }

    fn wake(&self, sequence: u64) {
        if self.due.fetch_min(sequence, Ordering::Relaxed) == NOTHING_DUE {
            self.woken.notify_one();
        }
    }
}

/// The watchers of one resource, by field and value.
#[derive(Default)]
pub struct Watchers(BTreeMap<String, BTreeMap<String, Vec<Arc<Watcher>>>>);

impl Watchers {
    pub fn add(&mut self, watcher: Arc<Watcher>) {
        self.0.entry(watcher.field.clone()).or_default().entry(watcher.value.clone()).or_default().push(watcher);
    }

    pub fn remove(&mut self, watcher: &Arc<Watcher>) {
        let Some(by_value) = self.0.get_mut(&watcher.field) else { return };
        let Some(alike) = by_value.get_mut(&watcher.value) else { return };
        alike.retain(|other| !Arc::ptr_eq(other, watcher));
        if alike.is_empty() {
            by_value.remove(&watcher.value);
        }
    }

    /// Wakes the watchers that may select the object before or after the change.
    pub fn wake(&self, sequence: u64, change: &Change) {
        for (field, by_value) in &self.0 {
            let concerned = change.objects().filter_map(|object| by_value.get(object.field(field)));
            concerned.flatten().for_each(|watcher| watcher.wake(sequence));
        }
    }

    /// Has every watcher go on from its last change, so that it notices when the changes are forgotten.
    pub fn wake_all(&self) {
        self.wake_all_at(0);
    }

    /// Wakes every watcher as if the change `sequence` concerned it. It still passes over the earlier changes that did
    /// not, because these may be gone.
    pub fn wake_all_at(&self, sequence: u64) {
        self.0.values().flat_map(BTreeMap::values).flatten().for_each(|watcher| watcher.wake(sequence));
    }
}

#[cfg(test)]
mod tests {
    use proptest::{option, prelude::*, sample::select};

    use super::*;
    use crate::cache::fixtures::{pod, selecting};

    fn change(key: &str, new_node: Option<&str>, old_node: Option<&str>) -> Change {
        let pod = |node| pod(key, node);
        Change::new(1, new_node.map(pod), old_node.map(pod))
    }

    fn waiting(watchers: &mut Watchers, prefix: &str, predicate: &Predicate) -> Arc<Watcher> {
        let watcher = Arc::new(Watcher::new(prefix, predicate));
        watchers.add(watcher.clone());
        watcher.caught_up();
        watcher
    }

    #[test]
    fn a_change_leaves_the_watchers_of_other_nodes_names_and_namespaces_asleep() {
        let mut watchers = Watchers::default();
        let all = [("", "node=1"), ("", "node=2"), ("", "metadata.name=b"), ("y/", "")]
            .map(|(prefix, fields)| waiting(&mut watchers, prefix, &selecting(fields)));
        for sequence in [7, 8] {
            watchers.wake(sequence, &change("x/a", Some("1"), Some("")));
        }
        assert_eq!(all.each_ref().map(|watcher| watcher.due()), [7, NOTHING_DUE, NOTHING_DUE, NOTHING_DUE]);
        all.iter().for_each(|watcher| watchers.remove(watcher));
        assert!(watchers.0.values().all(BTreeMap::is_empty));
    }

    proptest! {
        #[test]
        fn every_event_wakes_its_watcher(
            key in "([xy]/)?[ab]",
            only in option::of("([xy]/)?[ab]"),
            prefix in select(&["", "x/"][..]),
            fields in "((node!?=[12]?|metadata\\.name!?=a|metadata\\.namespace!?=x),){0,2}",
            new in option::of("[12]?"),
            old in option::of("[12]?"),
        ) {
            let predicate = only.into_iter().fold(selecting(&fields), Predicate::only_key);
            let (mut watchers, change) = (Watchers::default(), change(&key, new.as_deref(), old.as_deref()));
            let watcher = waiting(&mut watchers, prefix, &predicate);
            watchers.wake(7, &change);
            prop_assert!(watcher.due() == 7 || change.seen_by(prefix, &predicate).is_none());
        }
    }
}
