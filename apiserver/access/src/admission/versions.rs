//! A request's objects as a webhook or a policy sees them: in the version that its rules name, and as Go writes them.

use std::borrow::Cow;

use async_trait::async_trait;
use keelstone_machinery::{
    gvk::{GroupVersionKind, GroupVersionResource},
    schema::Schema,
    status::ApiResult,
    zeros,
};
use serde_json::Value;

use super::{Request, matching};

/// A resource in one of its versions.
#[derive(Clone)]
#[non_exhaustive]
pub struct Version {
    pub resource: GroupVersionResource,
    /// That of the request's object. For a subresource such as `scale`, it is the same in all versions.
    pub schema: Schema,
}

impl Version {
    pub fn new(resource: GroupVersionResource, schema: Schema) -> Self {
        Self { resource, schema }
    }

    pub fn kind(&self) -> &GroupVersionKind {
        self.schema.gvk()
    }
}

/// The versions in which one request can be seen.
#[async_trait]
pub trait Versions: Sync {
    /// The version of the request.
    fn own(&self) -> &Version;

    /// The other versions of its resource, which may be in another group.
    fn others(&self) -> &[Version];

    /// # Errors
    /// If a conversion webhook fails.
    async fn convert(&self, object: Value, to: &Version) -> ApiResult<Value>;

    /// Checks and defaults an object that was changed in this version, as if a client had sent it.
    ///
    /// # Errors
    /// If it does not fit its schema.
    fn finish(&self, object: &mut Value, version: &Version) -> ApiResult<()>;

    /// Takes each object that a mutation has replaced, so that a request without mutations needs no copy of it.
    fn replaced(&self, _earlier: Value) {}
}

impl dyn Versions + '_ {
    /// The version in which `rules` match the request: its own, or else the one that the earliest rule names.
    pub fn matched(&self, rules: &[Value], is_exact: bool, request: &Request) -> Option<&Version> {
        let takes = |rule: &Value, version: &Version| matching::rule(rule, request, &version.resource);
        if rules.iter().any(|rule| takes(rule, self.own())) {
            return Some(self.own());
        }
        let others = if is_exact { &[] } else { self.others() };
        rules.iter().find_map(|rule| others.iter().find(|version| takes(rule, version)))
    }

    /// An object of the request in that version. Patches and expressions rely on the empty values that Go writes, such as
    /// the `resources` of each container.
    ///
    /// # Errors
    /// As [`Versions::convert`].
    pub async fn show<'o>(&self, object: Option<&'o Value>, version: &Version) -> ApiResult<Option<Cow<'o, Value>>> {
        let Some(mut object) = object.map(Cow::Borrowed) else { return Ok(None) };
        if version.kind() != self.own().kind() {
            object = Cow::Owned(self.convert(object.into_owned(), version).await?);
        }
        if !version.schema.is_custom() {
            object = Cow::Owned(zeros::as_go(&version.schema, object.into_owned()));
        }
        Ok(Some(object))
    }

    /// Replaces the request's object with one that was shown in that version and patched. True if that changes it.
    ///
    /// # Errors
    /// As [`Versions::convert`] and [`Versions::finish`].
    pub async fn adopt(&self, object: &mut Value, mut patched: Value, version: &Version) -> ApiResult<bool> {
        let own = self.own();
        if version.kind() != own.kind() {
            self.finish(&mut patched, version)?;
            patched = self.convert(patched, own).await?;
        }
        self.finish(&mut patched, own)?;
        zeros::spell_like(&own.schema, &mut patched, object);
        zeros::keep_same_status(&own.schema, &mut patched, object);
        let is_changed = patched != *object;
        self.replaced(std::mem::replace(object, patched));
        Ok(is_changed)
    }
}
