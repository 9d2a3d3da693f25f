use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use keelstone_env::Cost;
use keelstone_machinery::{
    codec, meta, raw,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    compression::{Compressed, Dictionaries},
    constants::OBJECT_BYTES_USUAL,
    selection::Selectable,
    untyped::{Cuts, TypeFields},
};

/// An object as read from the store: immutable. All its holders share its encoded forms, and each form is made at
/// most once. The tree of its values needs several times their memory: it is made on demand, and belongs to the
/// holders of this clone.
#[derive(Clone)]
pub struct StoredObject {
    shared: Arc<Shared>,
    value: OnceLock<Arc<Value>>,
    /// The state before this one, in the events of a watcher that asks for it.
    previous: Option<Arc<Shared>>,
}

/// How the stored form of an object differs from the form in which it would be written now.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stale {
    /// It is encrypted otherwise, or not at all.
    pub key: bool,
    /// It is in an earlier storage version of its kind.
    pub version: bool,
}

#[derive(Default)]
struct Shared {
    key: Box<str>,
    revision: i64,
    stale: Stale,
    /// See [`crate::envelope::digest`]; 0 for a built-in kind.
    digest: u32,
    selectable: Selectable,
    json: OnceLock<Bytes>,
    /// Stands for `json`, which then stays empty.
    compressed: Option<Compressed>,
    type_fields: OnceLock<Cuts>,
    /// `None` if it has no such form.
    protobuf: OnceLock<Option<Bytes>>,
    /// Set if this object is read often enough that its tree is kept.
    kept_value: OnceLock<Arc<Value>>,
    reduced: OnceLock<Arc<Shared>>,
    /// See [`StoredObject::original`].
    original: Option<Box<StoredObject>>,
}

impl StoredObject {
    /// `key` is relative to the resource: `namespace/name`, or `name` for a resource of the cluster. Sets
    /// `metadata.resourceVersion` to `revision`, but for 0 (a dry run's new object).
    pub fn new(key: &str, revision: i64, value: Value) -> Self {
        let selectable = Selectable::new(&value, &[], |_| String::new());
        Self::with_selectable(key, revision, value, selectable)
    }

    pub(crate) fn with_selectable(key: &str, revision: i64, mut value: Value, selectable: Selectable) -> Self {
        set_resource_version(&mut value, revision);
        let shared = Shared { key: key.into(), revision, selectable, ..Shared::default() };
        Self { shared: Arc::new(shared), value: OnceLock::from(Arc::new(value)), previous: None }
    }

    fn without_tree(shared: Arc<Shared>) -> Self {
        Self { shared, value: OnceLock::new(), previous: None }
    }

    #[must_use]
    pub(crate) fn with_previous(&self, previous: &Self) -> Self {
        Self { previous: Some(previous.encoded().shared), ..self.clone() }
    }

    pub(crate) fn previous(&self) -> Option<Self> {
        self.previous.clone().map(Self::without_tree)
    }

    pub fn key(&self) -> &str {
        &self.shared.key
    }

    /// The store revision of the last write, which is the object's resourceVersion.
    pub fn revision(&self) -> i64 {
        self.shared.revision
    }

    /// Notes the stored form of an object that was just made.
    #[must_use]
    pub(crate) fn with_stale(mut self, stale: Stale) -> Self {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.stale = stale;
        }
        self
    }

    #[must_use]
    pub(crate) fn with_digest(mut self, digest: u32) -> Self {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.digest = digest;
        }
        self
    }

    #[must_use]
    pub(crate) fn with_original(mut self, original: Option<Self>) -> Self {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.original = original.map(Box::new);
        }
        self
    }

    /// The object before its conversion to this version; see [`crate::ConvertedStorage::with_originals`].
    pub fn original(&self) -> Option<&Self> {
        self.shared.original.as_deref()
    }

    pub(crate) fn digest(&self) -> u32 {
        self.shared.digest
    }

    /// Whether it has this apiVersion. The object is not decoded for that.
    pub(crate) fn is_in(&self, api_version: &str) -> bool {
        if let Some(value) = self.value.get() {
            return meta::api_version(value) == api_version;
        }
        std::str::from_utf8(&self.to_json()).is_ok_and(|json| raw::field(json, "apiVersion") == Some(api_version))
    }

    pub(crate) fn stale(&self) -> Stale {
        self.shared.stale
    }

    /// Whether the object would now be stored with another key or in another version, so that even an update that changes
    /// nothing has to write it.
    pub fn is_stale(&self) -> bool {
        self.stale() != Stale::default()
    }

    /// The fields and labels that selectors ask of the object.
    pub fn selectable(&self) -> &Selectable {
        &self.shared.selectable
    }

    /// The value of a field as selectors see it; empty if it is not set.
    pub(crate) fn field(&self, field: &str) -> &str {
        let (namespace, name) = self.key().split_once('/').unwrap_or(("", self.key()));
        match field {
            "metadata.name" => name,
            "metadata.namespace" => namespace,
            other => self.selectable().field(other).unwrap_or_default(),
        }
    }

    pub fn value(&self) -> &Value {
        self.value.get_or_init(|| self.tree())
    }

    /// The value for one use: nothing of it stays with this object.
    pub fn tree(&self) -> Arc<Value> {
        let known = self.value.get().or_else(|| self.shared.kept_value.get());
        known.cloned().unwrap_or_else(|| Arc::new(decode(&self.to_json())))
    }

    /// The decoded value, cached in this object for all readers. It is meant for objects that every request reads.
    pub fn kept_value(&self) -> &Value {
        self.shared.kept_value.get_or_init(|| self.tree())
    }

    /// A part of this object: made at the first call, shared by all that follow. All callers must pass the same function.
    #[must_use]
    pub fn reduced(&self, reduce: fn(&Value) -> Value) -> Self {
        let make = || Self::new(self.key(), self.revision(), reduce(&self.tree())).encoded().shared;
        Self::without_tree(self.shared.reduced.get_or_init(make).clone())
    }

    /// The same object in its encoded form alone, as it is kept.
    #[must_use]
    pub fn encoded(&self) -> Self {
        if self.shared.compressed.is_none() {
            self.json();
        }
        Self::without_tree(self.shared.clone())
    }

    /// [`Self::encoded`], and compressed.
    pub(crate) fn compressed(&self, dictionaries: &mut Dictionaries) -> Self {
        let Some(compressed) = dictionaries.compress(self.key(), self.json()) else { return self.encoded() };
        let shared = Shared {
            key: self.key().into(),
            revision: self.revision(),
            stale: self.stale(),
            digest: self.digest(),
            selectable: self.selectable().clone(),
            compressed: Some(compressed),
            type_fields: self.cuts(TypeFields::Omitted).into(),
            ..Shared::default()
        };
        Self::without_tree(Arc::new(shared))
    }

    /// The JSON form: encoded at the first call, shared by all that follow. A compressed object keeps it from then on,
    /// which [`Self::to_json`] avoids.
    pub fn json(&self) -> &Bytes {
        self.shared.json.get_or_init(|| match self.shared.compressed {
            Some(_) => self.to_json(),
            None => self.value.get().map(|value| encode(value)).unwrap_or_default(),
        })
    }

    /// The JSON form for one use.
    pub fn to_json(&self) -> Bytes {
        let Some(compressed) = &self.shared.compressed else { return self.json().clone() };
        let mut json = Vec::new();
        compressed.write(&mut json);
        json.into()
    }

    /// Appends the JSON form to `out`.
    pub fn write_json(&self, type_fields: TypeFields, out: &mut Vec<u8>) {
        let (cuts, start) = (self.cuts(type_fields), out.len());
        match &self.shared.compressed {
            Some(compressed) => {
                compressed.write(out);
                cuts.remove(out, start);
            }
            None => cuts.around(self.json()).into_iter().for_each(|part| out.extend_from_slice(part)),
        }
    }

    /// The bytes that [`Self::write_json`] appends.
    pub fn json_len(&self, type_fields: TypeFields) -> usize {
        let whole = self.shared.compressed.as_ref().map_or_else(|| self.json().len(), |compressed| compressed.json_len);
        whole - self.cuts(type_fields).bytes()
    }

    fn cuts(&self, type_fields: TypeFields) -> Cuts {
        match type_fields {
            TypeFields::Kept => Cuts::default(),
            TypeFields::Omitted => *self.shared.type_fields.get_or_init(|| Cuts::find(self.json())),
        }
    }

    /// The protobuf form with its envelope: encoded at the first call, shared by all that follow.
    ///
    /// # Errors
    /// 406 if the kind has no protobuf form.
    pub fn protobuf(&self) -> ApiResult<&Bytes> {
        let made = self.shared.protobuf.get_or_init(|| codec::encode_protobuf(&self.tree()).ok().map(Bytes::from));
        made.as_ref().ok_or_else(|| ApiStatus::not_acceptable(&[codec::JSON, codec::YAML]))
    }

    /// The most memory that this object needs in its encoded forms. The one in protobuf is the shorter one.
    pub fn bytes(&self) -> usize {
        size_of::<Shared>()
            + self.shared.key.len()
            + self.shared.selectable.bytes()
            + 2 * self.json_len(TypeFields::Kept)
    }

    /// The value, copied only if it is shared.
    pub fn into_value(mut self) -> Value {
        let value = self.value.take().unwrap_or_else(|| self.tree());
        Arc::unwrap_or_clone(value)
    }

    /// The same object under another resourceVersion: how a deletion shows the last state.
    pub fn at_revision(&self, revision: i64) -> Self {
        let value = Arc::unwrap_or_clone(self.tree());
        let original = self.original().map(|original| original.at_revision(revision));
        Self::with_selectable(self.key(), revision, value, self.shared.selectable.clone()).with_original(original)
    }
}

impl fmt::Debug for StoredObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.shared.key, self.shared.revision)
    }
}

fn encode(value: &Value) -> Bytes {
    let mut json = Vec::with_capacity(OBJECT_BYTES_USUAL);
    crate::json::write(value, &mut json);
    // It may be kept for long.
    json.shrink_to_fit();
    Bytes::from(json)
}

/// Reads what [`encode`] wrote.
fn decode(json: &Bytes) -> Value {
    Cost::ServerDecodes.add(1);
    Cost::DecodedBytes.add(json.len());
    // One check of the whole text is cheaper than one of each string.
    std::str::from_utf8(json).ok().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

fn set_resource_version(value: &mut Value, revision: i64) {
    if let Some(object) = value.as_object_mut() {
        let metadata = object.entry("metadata").or_insert_with(|| Value::Object(Default::default()));
        if let Some(metadata) = metadata.as_object_mut() {
            if revision == 0 {
                metadata.remove("resourceVersion");
            } else {
                metadata.insert("resourceVersion".into(), Value::String(revision.to_string()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_resource_version_is_the_revision_and_the_json_is_made_once() {
        let object = StoredObject::new("ns/a", 7, json!({"metadata": {"name": "a"}}));
        assert_eq!(object.value()["metadata"]["resourceVersion"], "7");
        assert_eq!(object.json().as_ptr(), object.clone().json().as_ptr());
        assert_eq!(object.at_revision(9).value()["metadata"]["resourceVersion"], "9");
        assert_eq!(object.value()["metadata"]["resourceVersion"], "7");
    }

    #[test]
    fn a_compressed_object_reads_the_same_and_stays_compressed() {
        let plain = StoredObject::new(
            "ns/a",
            7,
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": "b"}}}),
        );
        let plain = plain.with_stale(Stale { key: true, version: false });
        let compressed = plain.compressed(&mut Dictionaries::default()).encoded();
        let read = |object: &StoredObject| {
            let mut untyped = Vec::new();
            object.write_json(TypeFields::Omitted, &mut untyped);
            assert_eq!(untyped.len(), object.json_len(TypeFields::Omitted));
            assert!(object.is_stale() && object.selectable().label("a") == Some("b"));
            (untyped, object.to_json(), object.tree(), object.protobuf().unwrap().clone(), object.bytes())
        };
        assert_eq!(read(&compressed), read(&plain));
        assert!(compressed.shared.json.get().is_none());
        assert_eq!(compressed.json(), plain.json());
    }

    #[test]
    fn what_is_kept_has_no_tree_until_somebody_keeps_it() {
        let given = StoredObject::new("ns/a", 7, json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}));
        let kept = given.encoded();
        assert!(given.value.get().is_some() && kept.value.get().is_none());
        assert_eq!(*kept.tree(), *given.value());
        assert!(kept.value.get().is_none() && kept.protobuf().is_ok());
        let reader = kept.clone();
        assert_eq!(reader.value(), given.value());
        assert!(kept.value.get().is_none(), "the reader's own");
        assert!(std::ptr::eq(kept.kept_value(), reader.kept_value()));
        assert!(std::ptr::eq(kept.clone().value(), kept.kept_value()));
    }
}
