//! The newest objects of a cache, by key and by the value of one field. Each node lists its own pods: without the index,
//! a cluster whose nodes all list again would scan every pod for every node.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use crate::{Predicate, StoredObject};

#[derive(Default)]
pub struct Objects {
    by_key: BTreeMap<Box<str>, StoredObject>,
    indexed_field: Option<&'static str>,
    /// The keys of the objects, by their value in the indexed field.
    index: BTreeMap<Box<str>, BTreeSet<Box<str>>>,
}

impl Objects {
    pub fn new(indexed_field: Option<&'static str>) -> Self {
        Self { indexed_field, ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    pub fn get(&self, key: &str) -> Option<&StoredObject> {
        self.by_key.get(key)
    }

    /// Sets or removes the object of a key, and returns the one before.
    pub fn set(&mut self, key: &str, new: Option<&StoredObject>) -> Option<StoredObject> {
        let old = match new {
            Some(object) => self.by_key.insert(key.into(), object.clone()),
            None => self.by_key.remove(key),
        };
        if let Some(field) = self.indexed_field {
            self.reindex(key, old.as_ref().map(|old| old.field(field)), new.map(|new| new.field(field)));
        }
        old
    }

    fn reindex(&mut self, key: &str, old: Option<&str>, new: Option<&str>) {
        if old == new {
            return;
        }
        if let Some(value) = old
            && self.index.get_mut(value).is_some_and(|keys| keys.remove(key) && keys.is_empty())
        {
            self.index.remove(value);
        }
        if let Some(value) = new {
            self.index.entry(value.into()).or_default().insert(key.into());
        }
    }

    /// Takes all objects out.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.indexed_field))
    }

    pub fn all(&self) -> impl Iterator<Item = &StoredObject> {
        self.by_key.values()
    }

    /// The objects from the key `start` on whose key begins with `prefix`, in key order. Those that the index rules out
    /// for `predicate` are left out; the caller still has to match the others.
    pub fn candidates<'a>(
        &'a self,
        prefix: &str,
        start: &str,
        predicate: &Predicate,
    ) -> impl Iterator<Item = &'a StoredObject> + use<'a> {
        // With an end, counting the rest of a list reads no key.
        let (start, end) = (start.max(prefix), prefix_end(prefix));
        let end = end.as_deref().map_or(Bound::Unbounded, |end| Bound::Excluded(end.max(start)));
        let range = (Bound::Included(start), end);
        let value = self.indexed_field.and_then(|field| predicate.required_value(field));
        let indexed = value.and_then(|value| self.index.get(value)).map(|keys| keys.range::<str, _>(range));
        let scanned = value.is_none().then(|| self.by_key.range::<str, _>(range).map(|(_, object)| object));
        indexed.into_iter().flatten().map(|key| &self.by_key[key]).chain(scanned.into_iter().flatten())
    }
}

/// The least key after all that begin with `prefix`, if there is one. The bytes of `access::prefix_end` need not be text.
fn prefix_end(prefix: &str) -> Option<String> {
    let mut end = prefix.trim_end_matches(char::MAX).to_owned();
    let next = (end.pop()?..=char::MAX).nth(1)?;
    end.push(next);
    Some(end)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*, sample::select};

    use super::*;
    use crate::cache::fixtures::{pod, selecting};

    #[test]
    fn a_prefix_has_its_own_keys_alone() {
        let (mut objects, keys) =
            (Objects::default(), ["a.b/c", "a/", "a/b", "a/\u{10ffff}z", "a0", "a0/b", "\u{10ffff}"]);
        keys.iter().for_each(|key| drop(objects.set(key, Some(&pod(key, "")))));
        for (prefix, start) in [("a/", ""), ("a/", "a/b"), ("a/", "b"), ("a/\u{10ffff}", ""), ("", "a0")] {
            let expected = keys.into_iter().filter(|key| key.starts_with(prefix) && *key >= start);
            let found = objects.candidates(prefix, start, &Predicate::everything());
            assert!(found.map(StoredObject::key).eq(expected), "{prefix} {start}");
        }
    }

    proptest! {
        #[test]
        fn the_index_finds_what_a_scan_finds_and_no_pod_of_another_node(
            writes in vec(("[xy]/[abc]", option::of("[12]?")), 0..20),
            prefix in select(&["", "x/", "y/"][..]),
            start in "([xy]/[abc])?",
            fields in "((node!?=[12]?|metadata\\.name!?=a),){0,2}",
        ) {
            let (mut indexed, mut plain) = (Objects::new(Some("node")), Objects::default());
            for (key, node) in writes {
                let new = node.map(|node| pod(&key, &node));
                indexed.set(&key, new.as_ref());
                plain.set(&key, new.as_ref());
            }
            let predicate = selecting(&fields);
            let selected = |objects: &Objects| -> Vec<String> {
                let found = objects.candidates(prefix, &start, &predicate).filter(|pod| predicate.matches(pod));
                found.map(|pod| pod.key().to_owned()).collect()
            };
            prop_assert_eq!(selected(&indexed), selected(&plain));
            let of_node = selecting("metadata.name!=z,node=1");
            prop_assert!(indexed.candidates(prefix, &start, &of_node).all(|pod| pod.field("node") == "1"));
            prop_assert!(indexed.index.values().all(|keys| !keys.is_empty()));
            prop_assert_eq!(indexed.index.values().map(BTreeSet::len).sum::<usize>(), indexed.len());
        }
    }
}
