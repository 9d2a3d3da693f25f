//! `metadata.managedFields`: the managers and the fields that each owns.

use std::sync::LazyLock;

use serde_json::{json, Value};

use crate::constants::UPDATE_MANAGERS_MAX;
use crate::field::quoted;
use crate::gvk::GroupVersionKind;
use crate::meta;

use super::fields::FieldSet;

/// One entry of managedFields.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub manager: String,
    /// By apply, else by update.
    pub applied: bool,
    pub api_version: String,
    pub subresource: String,
    /// RFC 3339.
    pub time: String,
    pub fields: FieldSet,
}

/// Under this name the oldest Update managers are merged.
const ANCIENT: &str = "ancient-changes";

impl Entry {
    /// True if both are the same owner: for apply in whatever version.
    pub fn same_owner(&self, other: &Entry) -> bool {
        self.manager == other.manager
            && self.applied == other.applied
            && self.subresource == other.subresource
            && (self.applied || self.api_version == other.api_version)
    }

    /// As conflicts name the owner.
    pub fn shown(&self) -> String {
        let mut out = quoted(&self.manager);
        if !self.subresource.is_empty() {
            out.push_str(&format!(" with subresource {}", quoted(&self.subresource)));
        }
        if !self.applied {
            out.push_str(&format!(" using {}", self.api_version));
        }
        out
    }

    pub fn from_value(value: &Value) -> Option<Self> {
        let text = |key: &str| text(value, key).to_owned();
        let applied = match text("operation").as_str() {
            "Apply" => true,
            "Update" => false,
            _ => return None,
        };
        Some(Self {
            manager: text("manager"),
            applied,
            api_version: text("apiVersion"),
            subresource: text("subresource"),
            time: text("time"),
            fields: FieldSet::from_value(value.get("fieldsV1")?)?,
        })
    }

    fn to_value(&self) -> Value {
        let mut out = json!({
            "manager": self.manager,
            "operation": if self.applied { "Apply" } else { "Update" },
            "apiVersion": self.api_version,
            "fieldsType": "FieldsV1",
        });
        // Within `json!` the tree would be copied.
        out["fieldsV1"] = self.fields.to_value();
        for (key, text) in [("subresource", &self.subresource), ("time", &self.time)] {
            if !text.is_empty() {
                out[key] = Value::from(text.as_str());
            }
        }
        out
    }
}

/// Reads an object's entries; `None` if one is malformed.
pub fn read(object: &Value) -> Option<Vec<Entry>> {
    meta::managed_fields(object).iter().map(Entry::from_value).collect()
}

/// Reads the stored entries that a write changes: the writer's own, and the entries that own one of the `changed`
/// paths or have those of another version. The others are returned unread, as they are about half of an object.
pub fn read_concerned(stored: Vec<Value>, writer: &Entry, changed: [&FieldSet; 2]) -> (Vec<Entry>, Vec<Value>) {
    let may_be_merged = stored.len() >= UPDATE_MANAGERS_MAX;
    let (concerned, others): (Vec<Value>, Vec<Value>) = stored.into_iter().partition(|entry| {
        let is_own = text(entry, "manager") == writer.manager && text(entry, "subresource") == writer.subresource;
        let is_foreign = text(entry, "apiVersion") != writer.api_version;
        may_be_merged || is_own || is_foreign || changed.iter().any(|set| set.meets(&entry["fieldsV1"]))
    });
    (concerned.iter().filter_map(Entry::from_value).collect(), others)
}

fn text<'a>(entry: &'a Value, key: &str) -> &'a str {
    entry[key].as_str().unwrap_or_default()
}

/// Writes the entries that own something, in the order of the reference; removes the field if none does.
pub fn write(object: &mut Value, entries: Vec<Entry>) {
    write_beside(object, entries, Vec::new());
}

/// [`write`], together with the entries that [`read_concerned`] left unread.
pub fn write_beside(object: &mut Value, mut entries: Vec<Entry>, mut list: Vec<Value>) {
    for entry in &mut entries {
        strip(&mut entry.fields);
    }
    entries.retain(|entry| !entry.fields.is_empty());
    cap(&mut entries);
    list.extend(entries.iter().map(Entry::to_value));
    let order = ["operation", "time", "manager", "apiVersion", "subresource"];
    list.sort_by(|a, b| order.map(|key| text(a, key)).cmp(&order.map(|key| text(b, key))));
    meta::set(object, "managedFields", if list.is_empty() { Value::Null } else { Value::Array(list) });
}

/// The fields that no manager can own.
pub static FIXED: LazyLock<FieldSet> = LazyLock::new(|| {
    let mut fixed = FieldSet::default();
    for name in ["apiVersion", "kind", "metadata"] {
        fixed.field(name).member = true;
    }
    let names = [
        "name",
        "namespace",
        "creationTimestamp",
        "selfLink",
        "uid",
        "clusterName",
        "generation",
        "managedFields",
        "resourceVersion",
    ];
    for name in names {
        fixed.field("metadata").field(name).member = true;
    }
    fixed
});

/// Takes out what no manager can own.
pub fn strip(set: &mut FieldSet) {
    set.subtract(&FIXED);
    if let Some(metadata) = set.children.get_mut(&super::fields::Element::Field("metadata".into())) {
        metadata.children.remove(&super::fields::Element::Field("managedFields".into()));
    }
}

/// Merges the oldest Update entries into one a version, so that their number stays bounded.
fn cap(entries: &mut Vec<Entry>) {
    let updates = entries.iter().filter(|e| !e.applied && e.subresource.is_empty()).count();
    if updates <= UPDATE_MANAGERS_MAX {
        return;
    }
    let mut order: Vec<usize> =
        (0..entries.len()).filter(|i| !entries[*i].applied && entries[*i].subresource.is_empty()).collect();
    order.sort_by(|a, b| entries[*a].time.cmp(&entries[*b].time));
    // One more than the surplus goes, since what they are merged into is one again.
    order.truncate(updates - UPDATE_MANAGERS_MAX + 1);
    order.sort_unstable();
    let mut ancient: Vec<Entry> = Vec::new();
    for index in order.into_iter().rev() {
        let entry = entries.remove(index);
        match ancient.iter_mut().find(|a| a.api_version == entry.api_version) {
            Some(bucket) => {
                bucket.fields.union(entry.fields);
                if bucket.time < entry.time {
                    bucket.time = entry.time;
                }
            }
            None => ancient.push(Entry { manager: ANCIENT.to_owned(), ..entry }),
        }
    }
    entries.extend(ancient);
}

/// A new, empty entry.
pub fn entry(gvk: &GroupVersionKind, manager: &str, applied: bool, subresource: &str, now: &str) -> Entry {
    Entry {
        manager: manager.to_owned(),
        applied,
        api_version: gvk.api_version(),
        subresource: subresource.to_owned(),
        time: now.to_owned(),
        fields: FieldSet::default(),
    }
}
