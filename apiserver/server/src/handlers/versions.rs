//! The versions in which webhooks and policies can see a request to a [`ResourceStore`].

use std::sync::OnceLock;

use async_trait::async_trait;
use keelstone_access::admission::{
    Request,
    versions::{Version, Versions},
};
use keelstone_machinery::{
    schema::{FieldValidation, Schema},
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{ResourceStore, SharedResource};
use serde_json::Value;

pub(super) struct StoreVersions<'a> {
    request: &'a Request,
    store: &'a ResourceStore,
    /// The request's version, and the others. Without webhooks and policies, nothing asks for them.
    all: OnceLock<(Version, Vec<Version>)>,
    /// The object before its first mutation by a webhook or a policy.
    pub original: OnceLock<Value>,
}

impl<'a> StoreVersions<'a> {
    pub(super) fn new(request: &'a Request, store: &'a ResourceStore) -> Self {
        Self { request, store, all: OnceLock::new(), original: OnceLock::new() }
    }

    fn all(&self) -> &(Version, Vec<Version>) {
        let Self { request, store, all, .. } = self;
        all.get_or_init(|| {
            let is_own_kind = request.kind == store.info().gvk();
            let schema =
                |of: &SharedResource| if is_own_kind { of.schema() } else { Schema::from(request.kind.clone()) };
            let own = Version::new(request.group_version_resource(), schema(store.resource()));
            let others = store.versions().iter().filter(|other| {
                other.info().gvr() != own.resource
                    && (request.subresource.is_empty() || other.info().subresource(&request.subresource).is_some())
            });
            let others = others.map(|other| Version::new(other.info().gvr(), schema(other))).collect();
            (own, others)
        })
    }
}

#[async_trait]
impl Versions for StoreVersions<'_> {
    fn own(&self) -> &Version {
        &self.all().0
    }

    fn others(&self) -> &[Version] {
        &self.all().1
    }

    async fn convert(&self, object: Value, to: &Version) -> ApiResult<Value> {
        let mut converted = self.store.convert(vec![object], &to.kind().api_version()).await?;
        converted.pop().ok_or_else(|| ApiStatus::internal("the conversion returned no object"))
    }

    fn finish(&self, object: &mut Value, version: &Version) -> ApiResult<()> {
        if !version.schema.is_custom() {
            version.schema.check_fields(object, &[], FieldValidation::Ignore)?;
        } else if version.kind() == self.own().kind() {
            // Not in another version, which may lack fields that the client has sent.
            version.schema.finish_applied(object)?;
        }
        let mut resources = [self.store.resource()].into_iter().chain(self.store.versions());
        if let Some(resource) = resources.find(|resource| resource.info().gvk() == *version.kind()) {
            resource.check_defaults(object)?;
            resource.default(object);
        }
        Ok(())
    }

    fn replaced(&self, earlier: Value) {
        self.original.get_or_init(|| earlier);
    }
}
