use std::sync::Arc;

use keelstone_etcd_api::mvccpb::{self, KeyValue};
use keelstone_machinery::{
    gvk::GroupResource,
    meta, percent,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    StoredObject, Unreadable, change::Change, constants::ROOT, encryption::Keys, envelope, object::Stale,
    selection::Selectable,
};

/// Applied to every object that is read: fills the defaults of fields that are newer than the object.
pub type Decorate = Arc<dyn Fn(&mut Value) + Send + Sync>;

type Field = Arc<dyn Fn(&Value, &str) -> Option<String> + Send + Sync>;

/// One resource's place in the store.
#[derive(Clone)]
pub struct StorageConfig {
    pub resource: GroupResource,
    /// The version in which messages name the path of an object.
    version: &'static str,
    pub decorate: Option<Decorate>,
    fields: &'static [&'static str],
    field: Option<Field>,
    /// The API server is ready before the cache of this resource is filled.
    pub is_optional: bool,
    pub(crate) is_compressed: bool,
    pub(crate) indexed_field: Option<&'static str>,
    /// The keys with which its objects are encrypted in the store.
    pub(crate) keys: Option<Arc<Keys>>,
    /// The apiVersion in which objects are written, if it can change.
    storage_version: Option<String>,
}

impl StorageConfig {
    pub fn new(resource: GroupResource) -> Self {
        Self {
            resource,
            version: "v1",
            decorate: None,
            fields: &[],
            field: None,
            is_optional: false,
            is_compressed: false,
            indexed_field: None,
            keys: None,
            storage_version: None,
        }
    }

    /// For a resource that is served in another version than v1.
    #[must_use]
    pub fn with_version(self, version: &'static str) -> Self {
        Self { version, ..self }
    }

    /// For a resource whose storage version can change: an object with another apiVersion is stale.
    #[must_use]
    pub fn with_storage_version(self, api_version: &str) -> Self {
        Self { storage_version: Some(api_version.to_owned()), ..self }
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

    /// Whether the watch cache compresses the objects: for a resource with many that are alike.
    #[must_use]
    pub fn with_compression(self, is_compressed: bool) -> Self {
        Self { is_compressed, ..self }
    }

    /// The one of its fields by which the watch cache finds objects without a scan.
    #[must_use]
    pub fn with_index(self, indexed_field: Option<&'static str>) -> Self {
        Self { indexed_field, ..self }
    }

    /// `/registry/<group or core>/<plural>/`.
    pub fn root(&self) -> String {
        let group = if self.resource.group.is_empty() { "core" } else { &self.resource.group };
        format!("{ROOT}{group}/{}/", self.resource.resource)
    }

    /// Reads an object as stored under `root` + its relative key.
    pub(crate) fn decode(&self, root: &str, kv: &KeyValue) -> Result<StoredObject, Unreadable> {
        let full = String::from_utf8_lossy(&kv.key);
        let key = full.strip_prefix(root).unwrap_or(&full);
        let opened = envelope::open(self.keys.as_deref(), &full, &kv.value);
        match opened {
            Ok((value, has_old_key)) => {
                let version = self.storage_version.as_ref().is_some_and(|now| meta::api_version(&value) != now);
                Ok(self.stored(key, kv.mod_revision, value).with_stale(Stale { key: has_old_key, version }))
            }
            Err(error) => {
                let (path, may_be_intact) = (self.path(key), error.may_be_intact());
                let unreadable = Unreadable { key: key.to_owned(), path, error: error.to_string(), may_be_intact };
                tracing::error!(key = %full, error = %unreadable, "a stored object cannot be read");
                Err(unreadable)
            }
        }
    }

    /// The path of an object in the API.
    fn path(&self, key: &str) -> String {
        let (GroupResource { group, resource }, version) = (&self.resource, self.version);
        let base = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        match key.split_once('/') {
            Some((namespace, name)) => format!("{base}/namespaces/{namespace}/{resource}/{}", escaped(name)),
            None => format!("{base}/{resource}/{}", escaped(key)),
        }
    }

    /// Fills the defaults and stamps the revision on an object that was just written.
    pub(crate) fn stored(&self, key: &str, revision: i64, mut value: Value) -> StoredObject {
        let digest = if self.storage_version.is_some() { envelope::digest(&value) } else { 0 };
        if let Some(decorate) = &self.decorate {
            decorate(&mut value);
        }
        let field = |name: &str| self.field.as_ref().and_then(|field| field(&value, name)).unwrap_or_default();
        let selectable = Selectable::new(&value, self.fields, field);
        StoredObject::with_selectable(key, revision, value, selectable).with_digest(digest)
    }

    /// Whether writing `new` would leave the store as it is.
    pub(crate) fn is_stored_as(&self, old: &StoredObject, new: &Value) -> bool {
        if old.is_stale() {
            return false;
        }
        let Some(decorate) = self.decorate.as_ref().filter(|_| self.storage_version.is_some()) else {
            return envelope::same_content(old.value(), new);
        };
        // A schema can change, and any update then stores its defaults and drops what it prunes. The content is compared
        // too, so that equal digests of different objects lose no write.
        envelope::digest(new) == old.digest() && {
            let mut read = new.clone();
            decorate(&mut read);
            envelope::same_content(old.value(), &read)
        }
    }

    /// Reads one event of the store. `None` for the deletion of a key whose last state is not known any more, and for a
    /// damaged state.
    ///
    /// # Errors
    /// 410, so that the watcher lists again, for a change that it must not miss and that cannot be shown.
    pub(crate) fn decode_event(&self, root: &str, event: &mvccpb::Event) -> ApiResult<Option<Change>> {
        let Some(kv) = &event.kv else { return Ok(None) };
        let expired = |_| ApiStatus::expired("an object that cannot be read has changed: list again");
        let old = event.prev_kv.as_ref().map(|prev| self.decode(root, prev)).transpose();
        if event.r#type == i32::from(mvccpb::event::EventType::Delete) {
            return Ok(old.map_err(expired)?.map(|old| Change::new(kv.mod_revision, None, Some(old))));
        }
        match self.decode(root, kv) {
            Ok(new) => Ok(Some(Change::new(kv.mod_revision, Some(new), old.unwrap_or_default()))),
            Err(unreadable) if unreadable.may_be_intact => Err(expired(unreadable)),
            Err(_) => Ok(None),
        }
    }
}

/// A name as part of a URL that an administrator pastes into a shell: the names of roles may have any character.
fn escaped(name: &str) -> String {
    percent::encode_except(name, |byte| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_in_a_url_has_no_character_that_a_shell_reads() {
        for byte in 0..128_u8 {
            let name = char::from(byte).to_string();
            let is_plain = byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
            assert_eq!(escaped(&name), if is_plain { name } else { format!("%{byte:02X}") });
        }
        assert_eq!(escaped("é"), "%C3%A9");
    }
}
