//! The stored form of an object: a magic, a format version and the JSON without resourceVersion, or a sealed envelope.
//! With a KMS provider it is kube-apiserver's form, around the JSON alone.
//!
//! The version is of the envelope, not of the API: an object says its own apiVersion and kind.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use keelstone_env::{Cost, Random};
use keelstone_machinery::{constants::BODY_DEPTH_MAX, meta, readable};
use serde::Deserialize;
use serde_json::{Map, Value, value::RawValue};

use crate::{
    constants::OBJECT_BYTES_USUAL,
    encryption::{Keys, key_name, split_kms},
};

const MAGIC: &[u8] = b"kso";
const VERSION_JSON: u8 = 1;
/// An envelope of version 1, sealed by [`Keys`].
const VERSION_SEALED: u8 = 2;

/// Each holds one bit.
const MARK_BYTES: u32 = 32;

/// Why stored bytes cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum EnvelopeError {
    #[error("stored object has no known envelope")]
    Magic,
    #[error("stored object has envelope version {0}, which this server does not know")]
    Version(u8),
    #[error("stored object is not JSON that can be read: {0}")]
    Json(String),
    #[error("stored object is encrypted with the key {0:?}, which this server was not given")]
    Key(String),
    #[error("stored object was encrypted with another key of the same name, or has been changed since")]
    Damaged,
}

impl EnvelopeError {
    /// Whether a server with another key, or of a later release, may be able to read the object.
    pub fn may_be_intact(&self) -> bool {
        matches!(self, Self::Version(_) | Self::Key(_) | Self::Damaged)
    }
}

/// [`encode`], sealed if there are keys for it. `store_key` is the object's key in the store.
///
/// # Errors
/// If the KMS plugin that writes is not available.
pub fn seal(keys: Option<&Keys>, random: &dyn Random, store_key: &str, object: &Value) -> Result<Bytes, String> {
    let plain = encode(object);
    if let Some(kms) = keys.and_then(Keys::kms_for_writes) {
        return kms.seal(store_key, &plain[MAGIC.len() + 1..]).map(Bytes::from);
    }
    Ok(match keys.and_then(|keys| keys.seal(random, store_key, &plain)) {
        Some(sealed) => [MAGIC, &[VERSION_SEALED], &sealed].concat().into(),
        None => plain,
    })
}

/// Ends the JSON with random blanks and tabs, which readers pass over. A writer whose answer got lost looks for its
/// bytes in the store, and must not take the bytes of another writer that made the same change. Sealed bytes are unique
/// by their nonce.
pub fn mark(stored: Bytes, random: &dyn Random) -> Bytes {
    if stored.get(MAGIC.len()) != Some(&VERSION_JSON) {
        return stored;
    }
    let (mut marked, bits) = (Vec::from(stored), random.below(1 << MARK_BYTES));
    marked.extend((0..MARK_BYTES).map(|bit| if bits >> bit & 1 == 0 { b' ' } else { b'\t' }));
    marked.into()
}

/// [`decode`] of what [`seal`] has made, also with other keys that are still known. The second value tells whether it would
/// be sealed otherwise now.
pub fn open(keys: Option<&Keys>, store_key: &str, bytes: &[u8]) -> Result<(Value, bool), EnvelopeError> {
    match unseal(keys, store_key, bytes)? {
        Some((plain, is_current)) => Ok((decode(&plain)?, !is_current)),
        None => {
            let object = decode(bytes)?;
            keys.into_iter().for_each(|keys| keys.note_clear_text(store_key));
            Ok((object, keys.is_some_and(Keys::seals)))
        }
    }
}

/// The envelope within a sealed one, and whether it is sealed as it would be now; `None` for any other value.
pub fn unseal(keys: Option<&Keys>, store_key: &str, bytes: &[u8]) -> Result<Option<(Vec<u8>, bool)>, EnvelopeError> {
    if let Some((name, object)) = split_kms(bytes) {
        let provider = keys.and_then(|keys| keys.kms().find(|(kms, _)| kms.name() == name));
        let (kms, writes) = provider.ok_or_else(|| EnvelopeError::Key(format!("kms:{name}")))?;
        let (json, is_current) = kms.open(store_key, object)?;
        return Ok(Some(([MAGIC, &[VERSION_JSON], &json].concat(), writes && is_current)));
    }
    let Some(sealed) = bytes.strip_prefix(MAGIC).and_then(|rest| rest.strip_prefix(&[VERSION_SEALED])) else {
        return Ok(None);
    };
    match keys {
        Some(keys) => keys.open_noting_key(store_key, sealed).map(Some),
        None => Err(key_name(sealed).map_or(EnvelopeError::Damaged, |(name, _)| EnvelopeError::Key(name.to_owned()))),
    }
}

/// The bytes to store, of an object without a resourceVersion.
pub fn encode(object: &Value) -> Bytes {
    debug_assert!(object.pointer("/metadata/resourceVersion").is_none(), "a stored object has no resourceVersion");
    let mut out = Vec::with_capacity(OBJECT_BYTES_USUAL);
    out.extend_from_slice(MAGIC);
    out.push(VERSION_JSON);
    crate::json::write(object, &mut out);
    Bytes::from(out)
}

pub fn decode(bytes: &[u8]) -> Result<Value, EnvelopeError> {
    let rest = bytes.strip_prefix(MAGIC).ok_or(EnvelopeError::Magic)?;
    match rest.split_first() {
        Some((&VERSION_JSON, json)) => decode_json(json).map_err(EnvelopeError::Json),
        Some((&version, _)) => Err(EnvelopeError::Version(version)),
        None => Err(EnvelopeError::Magic),
    }
}

/// Earlier releases stored managedFields of any depth. They say who owns a field, not what the object is: an object is
/// read without those that are too deep, rather than not at all.
fn decode_json(json: &[u8]) -> Result<Value, String> {
    let json = std::str::from_utf8(json).map_err(|error| error.to_string())?;
    let read = parse(json);
    let fit = |object: &Value| readable::check(&object["metadata"]["managedFields"], BODY_DEPTH_MAX - 2).is_ok();
    if read.as_ref().is_ok_and(fit) {
        return read;
    }
    let Some(Ok(mut object)) = without_managed_fields(json).as_deref().map(parse) else { return read };
    meta::set(&mut object, "managedFields", Value::Null);
    let (kind, namespace, name) = (meta::kind(&object), meta::namespace(&object), meta::name(&object));
    tracing::warn!(kind, namespace, name, "a stored object is read without its managedFields, which cannot be read");
    Ok(object)
}

fn parse(json: &str) -> Result<Value, String> {
    Cost::ServerDecodes.add(1);
    Cost::DecodedBytes.add(json.len());
    // Within a string the quotes would be escaped.
    if json.contains(readable::RESERVED_KEY) && json.contains(&format!("{{\"{}\":", readable::RESERVED_KEY)) {
        return Err(readable::Fault::ReservedKey.to_string());
    }
    serde_json::from_str(json).map(Value::Object).map_err(|error| match error.to_string() {
        // The others quote the value, which may be secret.
        text if error.is_syntax() || error.is_eof() => text,
        _ => "it is no map".to_owned(),
    })
}

/// The text with null for its managedFields. serde_json passes over raw values and unknown fields without recursion.
fn without_managed_fields(json: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Object<'a> {
        #[serde(borrow)]
        metadata: Metadata<'a>,
    }
    #[derive(Deserialize)]
    struct Metadata<'a> {
        #[serde(borrow, rename = "managedFields")]
        managed_fields: &'a RawValue,
    }
    let part = serde_json::from_str::<Object>(json).ok()?.metadata.managed_fields.get();
    let start = part.as_ptr().addr() - json.as_ptr().addr();
    Some([&json[..start], "null", &json[start + part.len()..]].concat())
}

/// True if both are the same but for the resourceVersion.
pub fn same_content(a: &Value, b: &Value) -> bool {
    let (Some(a), Some(b)) = (a.as_object(), b.as_object()) else {
        return a == b;
    };
    a.len() == b.len()
        && a.iter().all(|(key, value)| match (value.as_object(), b.get(key).and_then(Value::as_object)) {
            (Some(a), Some(b)) if key == "metadata" => same_but_for_version(a, b),
            _ => b.get(key) == Some(value),
        })
}

/// A hash of an object without its resourceVersion. It is only compared within one process.
pub fn digest(object: &Value) -> u32 {
    let mut hasher = DefaultHasher::new();
    for (key, value) in object.as_object().into_iter().flatten() {
        match value.as_object().filter(|_| key == "metadata") {
            Some(map) => map.iter().filter(|(key, _)| *key != "resourceVersion").for_each(|one| one.hash(&mut hasher)),
            None => (key, value).hash(&mut hasher),
        }
    }
    hasher.finish() as u32
}

fn same_but_for_version(a: &Map<String, Value>, b: &Map<String, Value>) -> bool {
    const VERSION: &str = "resourceVersion";
    let others = |map: &Map<String, Value>| map.len() - usize::from(map.contains_key(VERSION));
    others(a) == others(b) && a.iter().all(|(key, value)| key == VERSION || b.get(key) == Some(value))
}

/// The store's revision says it.
pub fn remove_resource_version(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("resourceVersion");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_is_encoded_is_decoded_without_its_resource_version() {
        let mut object = json!({"kind": "Pod", "metadata": {"name": "a", "resourceVersion": "5"}});
        remove_resource_version(&mut object);
        let bytes = encode(&object);
        assert_eq!(&bytes[..4], b"kso\x01");
        assert_eq!(decode(&bytes).unwrap(), json!({"kind": "Pod", "metadata": {"name": "a"}}));
    }

    #[test]
    fn unknown_bytes_are_refused_with_a_reason() {
        assert!(matches!(decode(b"{}"), Err(EnvelopeError::Magic)));
        assert!(matches!(decode(b"kso"), Err(EnvelopeError::Magic)));
        assert!(matches!(decode(b"kso\x09{}"), Err(EnvelopeError::Version(9))));
        assert!(matches!(decode(b"kso\x01{"), Err(EnvelopeError::Json(_))));
    }

    #[test]
    fn content_is_compared_without_the_resource_version() {
        let a = json!({"metadata": {"name": "a", "resourceVersion": "5"}, "spec": 1});
        assert!(same_content(&a, &json!({"metadata": {"name": "a"}, "spec": 1})));
        assert!(!same_content(&a, &json!({"metadata": {"name": "b"}, "spec": 1})));
        assert!(!same_content(&a, &json!({"metadata": {"name": "a"}, "spec": 1, "status": 2})));
        assert!(!same_content(&a, &json!({"metadata": {"name": "a", "uid": "u"}, "spec": 1})));
        assert!(!same_content(&a, &json!({"metadata": {"resourceVersion": "5", "uid": "a"}, "spec": 1})));
        assert!(!same_content(&a, &json!({"metadata": null, "spec": 1})));
    }
}
