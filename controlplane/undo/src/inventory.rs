//! The objects that an undo has read, then and now.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use keelstone_machinery::{
    gvk::{GroupVersionResource, parse_api_version},
    meta,
};
use serde_json::Value;

/// A kind, as group and name.
pub type GroupKind = (&'static str, &'static str);

pub const NAMESPACE: GroupKind = ("", "Namespace");
pub const DEFINITION: GroupKind = ("apiextensions.k8s.io", "CustomResourceDefinition");
pub const CLAIM: GroupKind = ("", "PersistentVolumeClaim");
pub const VOLUME: GroupKind = ("", "PersistentVolume");
pub const SECRET: GroupKind = ("", "Secret");
pub const SERVICE: GroupKind = ("", "Service");
pub const STATEFUL_SET: GroupKind = ("apps", "StatefulSet");

/// Names an object, whatever its UID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Id {
    pub group: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

impl Id {
    pub(crate) fn new((group, kind): (&str, &str), namespace: &str, name: &str) -> Self {
        Self { group: group.into(), kind: kind.into(), namespace: namespace.into(), name: name.into() }
    }

    pub(crate) fn of(object: &Value) -> Self {
        Self::new(kind_of(object), meta::namespace(object), meta::name(object))
    }

    pub(crate) fn group_kind(&self) -> (&str, &str) {
        (&self.group, &self.kind)
    }

    /// The objects that an owner reference of this object can mean: one in its namespace, or a cluster-scoped one.
    pub(crate) fn owners(&self, reference: &Value) -> [Self; 2] {
        [&self.namespace, ""].map(|namespace| Self::new(kind_of(reference), namespace, text(&reference["name"])))
    }
}

/// As kubectl names it: `deployment.apps/web`.
impl fmt::Display for Id {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dot = if self.group.is_empty() { "" } else { "." };
        write!(out, "{}{dot}{}/{}", self.kind.to_lowercase(), self.group, self.name)
    }
}

#[derive(Debug, Default)]
pub struct Inventory {
    pub past: BTreeMap<Id, Value>,
    pub present: BTreeMap<Id, Value>,
    /// The objects that are to be as they were.
    pub selected: BTreeSet<Id>,
    /// The object that the user has named. It is restored even if it would not be as part of a namespace.
    pub named: Option<Id>,
    /// The version in which each kind was read.
    pub resources: BTreeMap<(String, String), GroupVersionResource>,
    /// The resources that the user may not read.
    pub forbidden: BTreeSet<String>,
    /// The other resources that could not be read, each with the reason.
    pub unreadable: BTreeMap<String, String>,
}

impl Inventory {
    /// Today's object, unless it is being deleted.
    pub fn live(&self, id: &Id) -> Option<&Value> {
        self.present.get(id).filter(|object| !is_terminating(object))
    }

    /// Whether the object of the past has been deleted since. Another one may have its name.
    pub fn was_deleted(&self, id: &Id) -> bool {
        self.past.get(id).is_some_and(|past| self.live(id).is_none_or(|live| meta::uid(live) != meta::uid(past)))
    }

    pub fn selected_past(&self) -> impl Iterator<Item = (&Id, &Value)> {
        self.selected.iter().filter_map(|id| self.past.get_key_value(id))
    }
}

/// Of an object or an owner reference.
pub fn kind_of(object: &Value) -> (&str, &str) {
    (parse_api_version(meta::api_version(object)).0, meta::kind(object))
}

pub fn is_terminating(object: &Value) -> bool {
    meta::deletion_timestamp(object).is_some()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
