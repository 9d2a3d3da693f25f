use std::{collections::BTreeMap, sync::Arc};

use super::{
    changes::{Change, Changes},
    item::{Item, Part},
};

/// The items that are wanted in a table, by owner, and their changes since the table was last written.
///
/// Several owners may want the same item. If they want it with different values, the owner whose name comes first has
/// its way, so that the table does not depend on the order in which they came.
#[derive(Debug, Default)]
pub struct DesiredItems {
    claims: BTreeMap<Arc<Item>, Vec<Claim>>,
    owners: BTreeMap<Arc<str>, Vec<Arc<Item>>>,
    changes: BTreeMap<Arc<Item>, Change>,
}

#[derive(Debug)]
struct Claim {
    owner: Arc<str>,
    trace: Box<str>,
}

impl DesiredItems {
    /// Nothing is wanted yet, and the kernel has these items (`Item::trace` of each value).
    pub fn beside(found: BTreeMap<Item, Box<str>>) -> Self {
        let known = |(item, trace)| (Arc::new(item), Change { before: Some(trace), after: None });
        Self { changes: found.into_iter().map(known).collect(), ..Self::default() }
    }

    /// An owner wants this and nothing else.
    pub fn put(&mut self, owner: &str, part: Part) {
        let owner: Arc<str> = match self.owners.get_key_value(owner) {
            Some((known, _)) => known.clone(),
            None => owner.into(),
        };
        for item in self.owners.remove(&owner).unwrap_or_default() {
            if !part.0.contains_key(&*item) {
                self.claim(&item, &owner, None);
            }
        }
        let mut items = Vec::with_capacity(part.0.len());
        for (item, value) in part.0 {
            let item = match self.claims.get_key_value(&item) {
                Some((known, _)) => known.clone(),
                None => Arc::new(item),
            };
            self.claim(&item, &owner, Some(value));
            items.push(item);
        }
        if !items.is_empty() {
            self.owners.insert(owner, items);
        }
    }

    /// Sets or ends what an owner wants of one item, and notes whether that changes the table.
    fn claim(&mut self, item: &Arc<Item>, owner: &Arc<str>, value: Option<String>) {
        let claims = self.claims.entry(item.clone()).or_default();
        let before = claims.first().map(|claim| claim.trace.clone());
        let found = claims.binary_search_by(|claim| claim.owner.cmp(owner));
        match (found, &value) {
            (Ok(at), Some(value)) => claims[at].trace = item.trace(value),
            (Ok(at), None) => drop(claims.remove(at)),
            (Err(at), Some(value)) => claims.insert(at, Claim { owner: owner.clone(), trace: item.trace(value) }),
            (Err(_), None) => debug_assert!(false, "{owner} gives up only what it wanted"),
        }
        let after = claims.first().map(|claim| claim.trace.clone());
        if claims.is_empty() {
            self.claims.remove(item);
        }
        if before == after {
            return;
        }
        let after = after.map(|trace| match (&**item, value) {
            // Rules are not remembered: chains that several owners want are the same for all of them.
            (Item::Chain(_) | Item::Set(_) | Item::Map(_), value) => value.unwrap_or_default(),
            _ => trace.into(),
        });
        self.changes.entry(item.clone()).or_insert(Change { before, after: None }).after = after;
    }

    /// The owners that want any item.
    pub fn owners(&self) -> impl Iterator<Item = &Arc<str>> {
        self.owners.keys()
    }

    /// The changes that are to be written now. They count as written from here on.
    pub fn take_changes(&mut self) -> Changes {
        let changes = std::mem::take(&mut self.changes);
        Changes(changes.into_iter().filter(|(item, change)| change.is_one(item)).collect())
    }
}
