//! `metadata.managedFields`: the managers and the fields that each owns.

use std::{collections::BTreeMap, sync::LazyLock};

use serde_json::{Value, json};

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
        self.owner() == other.owner()
    }

    fn owner(&self) -> (&str, &str, Option<&str>) {
        (&self.manager, &self.subresource, (!self.applied).then_some(&self.api_version))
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
            fields: fields_of(value)?,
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

fn fields_of(entry: &Value) -> Option<FieldSet> {
    match &entry["fieldsV1"] {
        Value::Null => Some(FieldSet::default()),
        fields => FieldSet::from_value(fields),
    }
}

/// Checks the entries that a client or a webhook has written.
///
/// # Errors
/// Why the first malformed one cannot be read.
pub fn check_managers(entries: &[Value]) -> Result<(), String> {
    entries.iter().enumerate().try_for_each(|(index, entry)| match text(entry, "fieldsType") {
        _ if !matches!(text(entry, "operation"), "Apply" | "Update") => {
            Err("operation must be `Apply` or `Update`".into())
        }
        _ if text(entry, "apiVersion").is_empty() => Err("apiVersion must not be empty".into()),
        "FieldsV1" => {
            fields_of(entry).map(drop).ok_or_else(|| format!("invalid fieldsV1 in managed fields entry {index}"))
        }
        "" => Err(format!("missing fieldsType in managed fields entry {index}")),
        other => Err(format!("invalid fieldsType {} in managed fields entry {index}", quoted(other))),
    })
}

/// Reads the last entry of each owner.
pub fn read_distinct(listed: &[Value]) -> Vec<Entry> {
    let mut entries: Vec<Entry> = listed.iter().rev().filter_map(Entry::from_value).collect();
    entries.sort_by(|a, b| a.owner().cmp(&b.owner()));
    entries.dedup_by(|a, b| a.same_owner(b));
    entries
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
pub fn write_beside(object: &mut Value, mut entries: Vec<Entry>, unread: Vec<Value>) {
    for entry in &mut entries {
        strip(&mut entry.fields);
    }
    entries.retain(|entry| !entry.fields.is_empty());
    cap(&mut entries);
    write_uncapped(object, &entries, unread);
}

/// [`write_beside`] for entries that are stripped and not empty, however many they are.
pub fn write_uncapped(object: &mut Value, entries: &[Entry], mut list: Vec<Value>) {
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

/// Merges the oldest Update entries into one for each version, so that their number stays bounded.
fn cap(entries: &mut Vec<Entry>) {
    let mut surplus = entries.iter().filter(|entry| !entry.applied).count().saturating_sub(UPDATE_MANAGERS_MAX);
    if surplus == 0 {
        return;
    }
    let mut updates: Vec<Entry> = entries.extract_if(.., |entry| !entry.applied).collect();
    // The result of earlier merges comes first, so that a version never gets a second one.
    updates.sort_by(|a, b| (a.manager != ANCIENT, &a.time, a.owner()).cmp(&(b.manager != ANCIENT, &b.time, b.owner())));
    let mut oldest = BTreeMap::<String, Entry>::new();
    for entry in updates {
        match oldest.get_mut(&entry.api_version) {
            None => drop(oldest.insert(entry.api_version.clone(), entry)),
            Some(merged) if surplus > 0 => {
                merged.fields.union(entry.fields);
                (merged.manager, merged.subresource, merged.time) = (ANCIENT.into(), String::new(), entry.time);
                surplus -= 1;
            }
            Some(_) => entries.push(entry),
        }
    }
    entries.extend(oldest.into_values());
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
