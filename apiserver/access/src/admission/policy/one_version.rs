//! Policies for a caller that knows only the version of the request.

use async_trait::async_trait;
use keelstone_machinery::{schema::Schema, status::ApiResult};
use serde_json::Value;

use super::Policies;
use crate::admission::{
    Notes, Request, Rounds,
    versions::{Version, Versions},
};

/// The form of an object's kind, as the policies that change the object need it.
pub struct Form<'a> {
    pub schema: &'a Schema,
    /// Puts a changed object into the form of its kind, as if a client had sent it.
    pub finish: &'a (dyn Fn(&mut Value) -> ApiResult<()> + Sync),
}

struct OneVersion<'a>(Version, Option<&'a Form<'a>>);

#[async_trait]
impl Versions for OneVersion<'_> {
    fn own(&self) -> &Version {
        &self.0
    }

    fn others(&self) -> &[Version] {
        &[]
    }

    async fn convert(&self, object: Value, _: &Version) -> ApiResult<Value> {
        Ok(object)
    }

    fn finish(&self, object: &mut Value, _: &Version) -> ApiResult<()> {
        self.1.map_or(Ok(()), |form| (form.finish)(object))
    }
}

impl Policies {
    /// As [`Policies::mutate_in`], for a resource with one version.
    ///
    /// # Errors
    /// As [`Policies::mutate_in`].
    pub async fn mutate(
        &self,
        request: &Request,
        object: &mut Value,
        old: Option<&Value>,
        rounds: &mut Rounds,
        form: &Form<'_>,
    ) -> ApiResult<bool> {
        let version = Version::new(request.group_version_resource(), form.schema.clone());
        self.mutate_in(&OneVersion(version, Some(form)), request, object, old, rounds).await
    }

    /// As [`Policies::validate_in`], for a resource with one version.
    ///
    /// # Errors
    /// As [`Policies::validate_in`].
    pub async fn validate(
        &self,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        let version = Version::new(request.group_version_resource(), request.kind.clone().into());
        self.validate_in(&OneVersion(version, None), request, object, old, notes).await
    }
}
