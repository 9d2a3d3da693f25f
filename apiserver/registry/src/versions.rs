//! The versions of a custom kind. As in Kubernetes, a stored object is pruned and defaulted by the schema of the version
//! that it is stored in, and the result of a conversion is only pruned.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use keelstone_machinery::{ApiResult, meta};
use keelstone_storage::Convert;
use serde_json::Value;

use crate::{CustomKind, Resource, SharedResource};

pub(crate) struct CustomVersions {
    /// By apiVersion, including those that are not served.
    pub all: BTreeMap<String, SharedResource>,
    pub stored: SharedResource,
    convert: Arc<dyn Convert>,
    differs: bool,
}

impl CustomVersions {
    pub fn new(CustomKind { stored, served, convert, differs }: CustomKind) -> Self {
        let named = |version: Arc<dyn Resource>| (version.info().gvk().api_version(), version.into());
        Self {
            all: served.into_iter().chain([stored.clone()]).map(named).collect(),
            stored: stored.into(),
            convert,
            differs,
        }
    }

    /// False if [`Self::restore`] gives each object the storage version, and no client asks for another.
    pub fn needs_conversion(&self) -> bool {
        self.differs || self.all.len() > 1
    }

    pub fn restore(&self, object: &mut Value) {
        match self.all.get(meta::api_version(object)) {
            Some(version) => version.restore(object),
            // Its version was removed. Only a webhook may still know its fields.
            None if self.differs => {}
            None => {
                meta::set_gvk(object, &self.stored.info().gvk());
                self.stored.restore(object);
            }
        }
    }
}

#[async_trait]
impl Convert for CustomVersions {
    async fn convert(&self, objects: Vec<Value>, api_version: &str) -> ApiResult<Vec<Value>> {
        let mut objects = self.convert.convert(objects, api_version).await?;
        if let Some(schema) = self.all.get(api_version).map(|version| version.schema()) {
            // A value that cannot be read stays as it is.
            objects.iter_mut().for_each(|object| drop(schema.prune(object)));
        }
        Ok(objects)
    }
}
