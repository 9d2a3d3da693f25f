//! An entry of managedFields has the paths of the version in which its manager wrote, so a change is compared in each.

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde_json::Value;

use super::compare::{Comparison, compare_stored};
use super::{Writer, keys, managed::Entry, typed};
use crate::{meta, schema::Schema, status::ApiResult, zeros};

/// The versions of a kind.
#[async_trait]
pub trait Versions: Send + Sync {
    /// `None` for a version that was removed. Its paths are then read as those of the request's version.
    fn schema(&self, api_version: &str) -> Option<Schema>;

    /// # Errors
    /// Those of a conversion webhook.
    async fn convert(&self, object: Value, api_version: &str) -> ApiResult<Value>;
}

/// One change of an object, as its versions show it.
pub struct Changes {
    pub own: Comparison,
    others: BTreeMap<String, Comparison>,
    /// Whether a list has duplicate items in one of the other versions, which Kubernetes cannot compare.
    pub has_duplicates: bool,
}

impl Changes {
    pub fn of(&self, entry: &Entry) -> &Comparison {
        self.others.get(&entry.api_version).unwrap_or(&self.own)
    }
}

impl Writer<'_> {
    pub(super) fn schema_in(&self, api_version: &str) -> Schema {
        self.versions.and_then(|versions| versions.schema(api_version)).unwrap_or_else(|| self.schema.clone())
    }

    pub(super) async fn convert(&self, mut object: Value, to: &Schema) -> ApiResult<Value> {
        let (from, api_version) = (meta::api_version(&object), to.gvk().api_version());
        let Some(versions) = self.versions.filter(|_| !from.is_empty() && from != api_version) else {
            return Ok(object);
        };
        // Kubernetes converts a built-in kind through Go's types, which have no nulls and lack no struct.
        if !to.is_custom() {
            let from = self.schema_in(from);
            from.finish_applied(&mut object)?;
            object = zeros::as_go(&from, object);
        }
        Ok(zeros::as_go(to, versions.convert(object, &api_version).await?))
    }

    pub(super) fn adapt(&self, entries: &mut [Entry]) {
        for entry in entries.iter_mut().filter(|_| self.schema.is_custom()) {
            typed::root(&self.schema_in(&entry.api_version)).adapt(&mut entry.fields);
        }
    }

    /// Adds to the change in the request's version that in each other version of these entries.
    pub(super) async fn in_all_versions(
        &self,
        own: Comparison,
        old: &Value,
        new: &Value,
        entries: &[Entry],
    ) -> ApiResult<Changes> {
        let (mut others, mut has_duplicates) = (BTreeMap::new(), false);
        for entry in entries.iter().filter(|_| old != new) {
            let schema = self.schema_in(&entry.api_version);
            if schema.gvk() != self.schema.gvk() && !others.contains_key(&entry.api_version) {
                let (old, new) = (self.convert(old.clone(), &schema).await?, self.convert(new.clone(), &schema).await?);
                has_duplicates |= [&old, &new].into_iter().any(|object| keys::check(&schema, object).is_err());
                let all = compare_stored(&schema, &old, &new);
                // Kubernetes exempts the status of a custom object only in the request's version.
                let reaches_all = schema.is_custom() && self.subresource.is_empty();
                others.insert(entry.api_version.clone(), if reaches_all { all } else { self.reach(all) });
            }
        }
        Ok(Changes { own, others, has_duplicates })
    }
}
