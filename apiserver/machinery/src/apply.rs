//! Server-side apply and the ownership of fields (`metadata.managedFields`).

mod compare;
mod configuration;
mod conflict;
mod fields;
mod keys;
mod last_applied;
mod managed;
mod merge;
mod prune;
mod reach;
mod scale;
mod typed;
mod versions;

#[cfg(test)]
mod tests;

pub use configuration::merge_configuration;
pub use fields::{Element, FieldSet};
pub use managed::check_managers;
pub use reach::keeps_metadata;
#[allow(deprecated)]
pub use scale::{scale_owners, scale_owners_by_version, settle_scale, settle_scale_by_version};
pub use versions::Versions;

use futures::FutureExt;
use serde_json::{Value, json};

use crate::schema::Schema;
use crate::status::{ApiResult, ApiStatus};
use crate::{meta, zeros};

use compare::{Comparison, as_stored, compare, compare_stored};
use conflict::conflict;
use managed::Entry;
use merge::merge;
use reach::owned_by_writes;
use versions::Changes;

/// Owns the fields of an object that had no owners when it was first applied to.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// Who writes an object, and how.
#[derive(Clone, Copy)]
pub struct Writer<'a> {
    schema: &'a Schema,
    manager: &'a str,
    subresource: &'a str,
    now: &'a str,
    versions: Option<&'a dyn Versions>,
}

/// [`Writer::apply`] for a kind with one version.
///
/// # Errors
/// As [`Writer::apply`].
pub fn apply(
    schema: &Schema,
    live: Option<&Value>,
    config: &Value,
    manager: &str,
    force: bool,
    subresource: &str,
    now: &str,
) -> ApiResult<Value> {
    let applied = Writer::new(schema, manager, subresource, now).apply(live, config, force).now_or_never();
    Ok(applied.ok_or_else(|| ApiStatus::internal("an apply without conversions has nothing to wait for"))??.0)
}

/// [`Writer::track`] for a kind with one version.
pub fn track_update(
    schema: &Schema,
    old: Option<&Value>,
    new: &mut Value,
    manager: &str,
    subresource: &str,
    now: &str,
) {
    Writer::new(schema, manager, subresource, now).track(old, new).now_or_never();
}

impl<'a> Writer<'a> {
    /// `now` is RFC 3339.
    pub fn new(schema: &'a Schema, manager: &'a str, subresource: &'a str, now: &'a str) -> Self {
        Self { schema, manager, subresource, now, versions: None }
    }

    #[must_use]
    pub fn with_versions(self, versions: &'a dyn Versions) -> Self {
        Self { versions: Some(versions), ..self }
    }

    /// Applies `config` to `live`, and gives the new object with its managedFields, and whether the merge has changed
    /// any field, even one that is pruned again. `live` is `None` if the object does not exist yet.
    ///
    /// # Errors
    /// 409 that names the managers whose fields the configuration changes, unless `force`; 400 for a
    /// configuration that does not fit its schema; those of [`Versions::convert`].
    pub async fn apply(&self, live: Option<&Value>, config: &Value, force: bool) -> ApiResult<(Value, bool)> {
        let (given, config) = (config, self.read_configuration(config)?);
        let (schema, node) = (self.schema, typed::root(self.schema));
        let mut before = live.cloned().unwrap_or_else(|| json!({}));
        let mut entries = managed::read(&before).unwrap_or_default();
        take_managed_fields(&mut before);
        let before_as_go = zeros::as_go(schema, before.clone());
        if live.is_some() && entries.is_empty() {
            let stored = as_stored(schema, before_as_go.clone(), &Value::Null);
            let fields = self.reached(compare(node, &zeros::as_go(schema, json!({})), &stored).written);
            entries.push(Entry { manager: BEFORE_FIRST_APPLY.into(), fields, ..self.entry(false) });
        }
        let mut forgotten = entries.extract_if(.., |entry| !self.can_read(&entry.api_version)).collect();
        self.adapt(&mut entries);

        let mut mine =
            Entry { fields: owned_by_writes(schema, self.subresource, node.paths(&config)), ..self.entry(true) };
        let last = take(&mut entries, &mine);
        // A field can also get lost on its way through another version.
        let drops_fields = |last: &&Entry| {
            entries.iter().chain([*last]).any(|entry| entry.api_version != mine.api_version)
                || !mine.fields.covers(&last.fields)
        };
        let dropping = last.as_ref().filter(drops_fields);
        let owners = dropping.map(|_| [&entries[..], std::slice::from_ref(&mine)].concat()).unwrap_or_default();
        // Kubernetes compares the result before Go's types have read it. The configuration's zeros then count, and so does
        // the removal of a struct that Go always writes.
        let mut after = self.prune(merge(node, &before_as_go, &config), dropping, &owners).await?;
        let is_unchanged = after == before_as_go;
        let own = self.reach(compare(node, &before_as_go, &after));
        let changes = self.in_all_versions(own, &before_as_go, &after, &entries).await?;
        if !force {
            self.check_conflicts(&entries, &changes, &before_as_go)?;
        }
        disown(&mut entries, &changes);
        // Go's zeros are not stored: new parts are spelled as in the configuration, and the others as before.
        zeros::spell_like(schema, &mut after, &config);
        schema.finish_applied(&mut after)?;
        zeros::spell_like(schema, &mut after, &before);
        zeros::keep_same_status(schema, &mut after, &before);
        managed::strip(&mut mine.fields);
        let is_repeated = last.as_ref().is_some_and(|last| last.fields == mine.fields) && after == before;
        if is_repeated || is_unchanged {
            mine.time = last.or_else(|| take(&mut forgotten, &mine)).map(|last| last.time).unwrap_or_default();
        }
        entries.push(mine);
        managed::write(&mut after, entries);
        if self.manager == last_applied::MANAGER {
            last_applied::renew(&mut after, given);
        }
        Ok((after, !is_unchanged))
    }

    fn read_configuration(&self, given: &Value) -> ApiResult<Value> {
        if given["metadata"]["managedFields"].is_array() {
            return Err(ApiStatus::bad_request("metadata.managedFields must be nil"));
        }
        if self.manager.is_empty() {
            return Err(ApiStatus::bad_request("fieldManager is required for apply patch"));
        }
        let mut config = given.clone();
        take_managed_fields(&mut config);
        let read = self.schema.read_configuration(&mut config);
        read.and_then(|()| keys::check(self.schema, &config)).map_err(|error| {
            let (namespace, name, gvk) = (meta::namespace(given), meta::name(given), self.schema.gvk());
            let kind = format!("{}/{}, Kind={}", gvk.group, gvk.version, gvk.kind);
            ApiStatus::bad_request(format!("failed to create typed patch object ({namespace}/{name}; {kind}): {error}"))
        })?;
        Ok(config)
    }

    fn check_conflicts(&self, entries: &[Entry], changes: &Changes, live: &Value) -> ApiResult<()> {
        let taken = |entry: &Entry| entry.fields.intersection(&changes.of(entry).written);
        let mut conflicts: Vec<(usize, FieldSet)> = entries.iter().map(taken).enumerate().collect();
        if self.manager == last_applied::MANAGER && conflicts.iter().any(|(_, fields)| !fields.is_empty()) {
            let allowed = last_applied::unchanged(self.schema, live);
            conflicts.iter_mut().for_each(|(_, fields)| fields.subtract(&allowed));
        }
        conflicts.retain(|(_, fields)| !fields.is_empty());
        conflicts.is_empty().then_some(()).ok_or_else(|| conflict(entries, &conflicts))
    }

    /// Notes in `new`'s managedFields what a write other than apply changed from `old` (`None` on creation). `new` may
    /// carry managedFields of its own, which then count; an empty list or a single empty entry clears them. An object
    /// without any gets none until it is applied to.
    pub async fn track(&self, old: Option<&Value>, new: &mut Value) {
        if !new.is_object() {
            return;
        }
        let stored = old.map_or(&[][..], meta::managed_fields);
        let given = match take_managed_fields(new) {
            Value::Array(given) if self.subresource.is_empty() => Some(given),
            _ => None,
        };
        let (listed, is_edited) = match given {
            Some(given) if given.len() <= 1 && given.iter().all(|entry| entry == &json!({})) => (Vec::new(), true),
            Some(given) if given == stored => (given, false),
            Some(given) if check_managers(&given).is_ok() => (given, true),
            _ => (stored.to_vec(), false),
        };
        if old.is_some() && listed.is_empty() {
            return;
        }
        let empty = json!({});
        let (old, mut mine) = (old.unwrap_or(&empty), self.entry(false));
        let own = self.reach(compare_stored(self.schema, old, new));
        let (mut entries, unread) = match self.schema.is_custom() {
            _ if is_edited => (managed::read_distinct(&listed), Vec::new()),
            // Its schema may have changed, so the written paths do not say which entries are concerned.
            true => (listed.iter().filter_map(Entry::from_value).collect(), Vec::new()),
            false => managed::read_concerned(listed, &mine, [&own.written, &own.removed]),
        };
        entries.retain(|entry| self.can_read(&entry.api_version));
        self.adapt(&mut entries);
        let changes = self.in_all_versions(own, old, new, &entries).await.ok();
        let Some(changes) = changes.filter(|changes| !changes.has_duplicates) else {
            // The write must not fail for this.
            return meta::set(new, "managedFields", if stored.is_empty() { Value::Null } else { stored.into() });
        };
        disown(&mut entries, &changes);
        if !changes.own.written.is_empty() {
            mine.fields = take(&mut entries, &mine).map(|last| last.fields).unwrap_or_default();
            mine.fields.union(changes.own.written);
            entries.push(mine);
        }
        managed::write_beside(new, entries, unread);
    }

    /// Events are served in two groups. Kubernetes cannot convert fields between them, and forgets their managers.
    fn can_read(&self, api_version: &str) -> bool {
        let own = self.schema.gvk();
        own.kind != "Event" || self.schema.is_custom() || api_version == own.api_version()
    }

    fn entry(&self, applied: bool) -> Entry {
        managed::entry(self.schema.gvk(), self.manager, applied, self.subresource, self.now)
    }

    /// Fields that the write does not reach are put back, so they change no owner.
    fn reached(&self, mut set: FieldSet) -> FieldSet {
        managed::strip(&mut set);
        owned_by_writes(self.schema, self.subresource, set)
    }

    fn reach(&self, all: Comparison) -> Comparison {
        Comparison { written: self.reached(all.written), removed: self.reached(all.removed) }
    }
}

fn disown(entries: &mut [Entry], changes: &Changes) {
    for entry in entries {
        let change = changes.of(entry);
        entry.fields.subtract(&change.written);
        entry.fields.subtract(&change.removed);
    }
}

fn take_managed_fields(object: &mut Value) -> Value {
    let metadata = object.get_mut("metadata").and_then(Value::as_object_mut);
    metadata.and_then(|metadata| metadata.remove("managedFields")).unwrap_or_default()
}

fn take(entries: &mut Vec<Entry>, like: &Entry) -> Option<Entry> {
    let at = entries.iter().position(|entry| entry.same_owner(like))?;
    Some(entries.remove(at))
}
