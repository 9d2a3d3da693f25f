//! Server-side apply and the ownership of fields (`metadata.managedFields`).

mod configuration;
mod fields;
mod managed;
mod scale;
mod typed;

#[cfg(test)]
mod tests;

pub use configuration::merge_configuration;
pub use fields::{Element, FieldSet};
pub use scale::{scale_owners, settle_scale};

use serde_json::{Map, Value};

use crate::constants::CONFLICT_PATHS_BYTES_MAX;
use crate::field::Step;
use crate::meta;
use crate::schema::Schema;
use crate::status::{ApiResult, ApiStatus, Cause};

use managed::Entry;

/// Owns the fields of an object that had no owners when it was first applied to.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// Applies `config` to `live` as `manager`; gives the new object, managedFields and all. `live` is `None` if
/// the object does not exist yet. `now` is RFC 3339. Both have been through `schema::check_fields`. The result
/// equals `live` if nothing changes.
///
/// # Errors
/// 409 that names the managers whose fields the configuration changes, unless `force`; 400 for a
/// configuration that does not fit its schema.
pub fn apply(
    schema: &Schema,
    live: Option<&Value>,
    config: &Value,
    manager: &str,
    force: bool,
    subresource: &str,
    now: &str,
) -> ApiResult<Value> {
    if !meta::managed_fields(config).is_empty() {
        return Err(ApiStatus::bad_request("metadata.managedFields must be nil"));
    }
    if manager.is_empty() {
        return Err(ApiStatus::bad_request("fieldManager is required for apply patch"));
    }
    let node = typed::root(schema);
    let mut config = config.clone();
    meta::set(&mut config, "managedFields", Value::Null);
    let set = typed::applied_set(node, &config, &Step::Root).map_err(|error| {
        let (namespace, name) = (meta::namespace(&config), meta::name(&config));
        ApiStatus::bad_request(format!(
            "failed to create typed patch object ({namespace}/{name}; {}, Kind={}): {error}",
            schema.gvk().api_version(),
            schema.gvk().kind
        ))
    })?;
    let empty = Value::Object(Map::new());
    let mut before = live.unwrap_or(&empty).clone();
    let mut entries = managed::read(&before).unwrap_or_default();
    take_managed_fields(&mut before);
    if live.is_some() && entries.is_empty() {
        let mut first = managed::entry(schema.gvk(), BEFORE_FIRST_APPLY, false, "", now);
        first.fields = owned_by_writes(schema, "", typed::compare(typed::stored(schema), &empty, &before).added);
        entries.push(first);
    }

    let mut mine = managed::entry(schema.gvk(), manager, true, subresource, now);
    let previous = take(&mut entries, &mine);
    mine.fields = owned_by_writes(schema, subresource, set);
    let mut kept = mine.fields.clone();
    for entry in &entries {
        kept.union(entry.fields.clone());
    }
    let mut after = typed::merge(node, &before, &restricted(schema, subresource, &config));
    if let Some(previous) = &previous {
        typed::remove(node, &mut after, &previous.fields, &kept);
    }

    let difference = typed::compare(node, &before, &after);
    let mut touched = difference.modified;
    touched.union(difference.added);
    // Fields that the write does not reach are put back, so they change no owner.
    let touched = owned_by_writes(schema, subresource, touched);
    let removed = owned_by_writes(schema, subresource, difference.removed);
    let conflicts: Vec<(usize, FieldSet)> =
        entries.iter().enumerate().map(|(at, entry)| (at, entry.fields.intersection(&touched))).collect();
    let conflicts: Vec<(usize, FieldSet)> = conflicts.into_iter().filter(|(_, set)| !set.is_empty()).collect();
    if !force && !conflicts.is_empty() {
        return Err(conflict(&entries, &conflicts));
    }
    for (at, set) in &conflicts {
        entries[*at].fields.subtract(set);
    }
    for entry in &mut entries {
        entry.fields.subtract(&removed);
    }
    keep_time(&mut mine, previous.as_ref());
    entries.push(mine);
    managed::write(&mut after, entries);
    Ok(after)
}

/// Notes in `new`'s managedFields what a write other than apply by `manager` changed from `old` (`None` on
/// creation). `now` is RFC 3339. `new` may carry managedFields of its own, which then count; a single empty
/// entry clears them all.
pub fn track_update(
    schema: &Schema,
    old: Option<&Value>,
    new: &mut Value,
    manager: &str,
    subresource: &str,
    now: &str,
) {
    if !new.is_object() {
        return;
    }
    let given = meta::managed_fields(new);
    if subresource.is_empty() && given.len() == 1 && given[0].as_object().is_some_and(Map::is_empty) {
        meta::set(new, "managedFields", Value::Null);
        return;
    }
    let stored = old.map_or(&[][..], meta::managed_fields);
    let is_changed = subresource.is_empty() && !given.is_empty() && given != stored;
    let given = is_changed.then(|| managed::read(new)).flatten();
    let copy = take_managed_fields(new);
    // Fields that the write does not reach are put back, so they change no owner.
    let reached = |mut set: FieldSet| {
        managed::strip(&mut set);
        owned_by_writes(schema, subresource, set)
    };
    let difference = typed::compare(typed::stored(schema), old.unwrap_or(&Value::Object(Map::new())), new);
    let (removed, mut touched) = (reached(difference.removed), reached(difference.modified));
    touched.union(reached(difference.added));

    let mut mine = managed::entry(schema.gvk(), manager, false, subresource, now);
    let (mut entries, untouched) = match (given, copy) {
        (Some(given), _) => (given, Vec::new()),
        (None, Value::Array(copy)) if copy == stored => managed::read_concerned(copy, &mine, [&touched, &removed]),
        (None, _) => managed::read_concerned(stored.to_vec(), &mine, [&touched, &removed]),
    };
    let previous = take(&mut entries, &mine);
    for entry in &mut entries {
        entry.fields.subtract(&touched);
        entry.fields.subtract(&removed);
    }
    match previous {
        // An entry whose fields do not change keeps its time.
        Some(previous) if previous.fields.covers(&touched) && previous.fields.intersection(&removed).is_empty() => {
            mine = previous;
        }
        previous => {
            mine.fields = previous.map(|previous| previous.fields).unwrap_or_default();
            mine.fields.subtract(&removed);
            mine.fields.union(touched);
        }
    }
    entries.push(mine);
    managed::write_beside(new, entries, untouched);
}

fn take_managed_fields(object: &mut Value) -> Value {
    let metadata = object.get_mut("metadata").and_then(Value::as_object_mut);
    metadata.and_then(|metadata| metadata.remove("managedFields")).unwrap_or_default()
}

fn take(entries: &mut Vec<Entry>, like: &Entry) -> Option<Entry> {
    let at = entries.iter().position(|entry| entry.same_owner(like))?;
    Some(entries.remove(at))
}

/// An entry whose fields did not change keeps its time, so that a write without effect stays one.
fn keep_time(mine: &mut Entry, previous: Option<&Entry>) {
    if let Some(previous) = previous {
        let owned = |entry: &Entry| {
            let mut set = entry.fields.clone();
            managed::strip(&mut set);
            set
        };
        if mine.api_version == previous.api_version && owned(mine) == owned(previous) {
            previous.time.clone_into(&mut mine.time);
        }
    }
}

/// The top-level fields that a write to a subresource does not reach.
fn out_of_reach(schema: &Schema, subresource: &str) -> &'static [&'static str] {
    match subresource {
        "" if schema.has_status() => &["status"],
        "status" => &["spec", "data"],
        _ => &[],
    }
}

fn owned_by_writes(schema: &Schema, subresource: &str, mut set: FieldSet) -> FieldSet {
    for name in out_of_reach(schema, subresource) {
        set.children.remove(&Element::Field((*name).to_owned()));
    }
    if subresource == "status" && schema.is_custom() {
        // `out_of_reach` does not name it, because a configuration must keep the preconditions in its metadata.
        set.children.remove(&Element::Field("metadata".into()));
    } else if subresource == "status" && schema.gvk().kind == "Deployment" {
        set.field("metadata").children.remove(&Element::Field("labels".into()));
    }
    set
}

fn restricted(schema: &Schema, subresource: &str, config: &Value) -> Value {
    let mut out = config.clone();
    if let Some(map) = out.as_object_mut() {
        for name in out_of_reach(schema, subresource) {
            map.remove(*name);
        }
    }
    out
}

fn conflict(entries: &[Entry], conflicts: &[(usize, FieldSet)]) -> ApiStatus {
    let mut causes = Vec::new();
    let mut lines = Vec::new();
    let mut sorted: Vec<(String, Vec<String>)> =
        conflicts.iter().map(|(at, set)| (entries[*at].shown(), set.first_paths(CONFLICT_PATHS_BYTES_MAX))).collect();
    sorted.sort();
    for (owner, paths) in &sorted {
        lines.push(format!("conflicts with {owner}:"));
        for path in paths {
            lines.push(format!("- {path}"));
            causes.push(Cause {
                reason: "FieldManagerConflict".into(),
                message: format!("conflict with {owner}"),
                field: path.clone(),
            });
        }
    }
    let count: usize = conflicts.iter().map(|(_, set)| set.count()).sum();
    if count > causes.len() {
        lines.push(format!("and {} more", count - causes.len()));
    }
    let message = match causes.as_slice() {
        [one] if count == 1 => format!("Apply failed with 1 conflict: {}: {}", one.message, one.field),
        _ => format!("Apply failed with {count} conflicts: {}", lines.join("\n")),
    };
    ApiStatus::apply_conflict(causes, message)
}
