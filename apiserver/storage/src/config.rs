use std::sync::Arc;

use keelstone_etcd_api::mvccpb::{self, KeyValue};
use keelstone_machinery::{gvk::GroupResource, status::ApiResult};
use serde_json::Value;

use crate::{
    change::Change, constants::ROOT, encryption::Keys, envelope, error::corrupt, selection::Selectable, StoredObject,
};

/// Applied to every object that is read: fills the defaults of fields that are newer than the object.
pub type Decorate = Arc<dyn Fn(&mut Value) + Send + Sync>;

type Field = Arc<dyn Fn(&Value, &str) -> Option<String> + Send + Sync>;

/// One resource's place in the store.
#[derive(Clone)]
pub struct StorageConfig {
    pub resource: GroupResource,
    pub decorate: Option<Decorate>,
    fields: &'static [&'static str],
    field: Option<Field>,
    /// The API server is ready before the cache of this resource is filled.
    pub is_optional: bool,
    /// The keys with which its objects are encrypted in the store.
    pub(crate) keys: Option<Arc<Keys>>,
}

impl StorageConfig {
    pub fn new(resource: GroupResource) -> Self {
        Self { resource, decorate: None, fields: &[], field: None, is_optional: false, keys: None }
    }

    #[must_use]
    pub fn with_decorate(mut self, decorate: impl Fn(&mut Value) + Send + Sync + 'static) -> Self {
        self.decorate = Some(Arc::new(decorate));
        self
    }

    /// The fields that selectors may ask for beside name and namespace; `field` gives the value of one of them.
    #[must_use]
    pub fn with_fields(
        mut self,
        fields: &'static [&'static str],
        field: impl Fn(&Value, &str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.fields = fields;
        self.field = Some(Arc::new(field));
        self
    }

    /// For a resource that came while the API server ran.
    #[must_use]
    pub fn optional(mut self) -> Self {
        self.is_optional = true;
        self
    }

    /// `/registry/<group or core>/<plural>/`.
    pub fn root(&self) -> String {
        let group = if self.resource.group.is_empty() { "core" } else { &self.resource.group };
        format!("{ROOT}{group}/{}/", self.resource.resource)
    }

    /// Reads an object as stored under `root` + its relative key.
    pub(crate) fn decode(&self, root: &str, kv: &KeyValue) -> ApiResult<StoredObject> {
        let full = String::from_utf8_lossy(&kv.key);
        let key = full.strip_prefix(root).unwrap_or(&full);
        let opened = envelope::open(self.keys.as_deref(), &full, &kv.value);
        match opened {
            Ok((value, is_stale)) => Ok(self.stored(key, kv.mod_revision, value).sealed_anew(is_stale)),
            Err(error) => corrupt(&full, &error),
        }
    }

    /// Fills the defaults and stamps the revision on an object that was just written.
    pub(crate) fn stored(&self, key: &str, revision: i64, mut value: Value) -> StoredObject {
        if let Some(decorate) = &self.decorate {
            decorate(&mut value);
        }
        let field = |name: &str| self.field.as_ref().and_then(|field| field(&value, name)).unwrap_or_default();
        let selectable = Selectable::new(&value, self.fields, field);
        StoredObject::with_selectable(key, revision, value, selectable)
    }

    /// Reads one event of the store. `None` for the deletion of a key whose last state is not known any more.
    pub(crate) fn decode_event(&self, root: &str, event: &mvccpb::Event) -> ApiResult<Option<Change>> {
        let Some(kv) = &event.kv else { return Ok(None) };
        let old = match &event.prev_kv {
            Some(prev) => Some(self.decode(root, prev)?),
            None => None,
        };
        if event.r#type == i32::from(mvccpb::event::EventType::Delete) {
            return Ok(old.map(|old| Change::new(kv.mod_revision, None, Some(old))));
        }
        Ok(Some(Change::new(kv.mod_revision, Some(self.decode(root, kv)?), old)))
    }
}
