//! Objects on their way from a write of this API server to its watch cache. The store's event brings back the bytes that the
//! writer has just encoded: the cache takes the writer's object instead of decoding them and encoding them again.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

use bytes::Bytes;
use serde_json::Value;

use crate::{StorageConfig, StoredObject, constants::OWN_WRITES_BYTES_MAX};

/// An object that was sent to the store.
pub struct OwnWrite {
    object: Mutex<Value>,
    stored: OnceLock<StoredObject>,
}

impl OwnWrite {
    pub fn new(object: Value) -> Arc<Self> {
        Arc::new(Self { object: Mutex::new(object), stored: OnceLock::new() })
    }

    /// The object at its revision. The writer or the cache, whichever learns the revision first, makes it for both.
    pub fn stored(&self, config: &StorageConfig, key: &str, revision: i64) -> StoredObject {
        let take = || self.object.lock().unwrap_or_else(PoisonError::into_inner).take();
        let stored = self.stored.get_or_init(|| config.stored(key, revision, take()));
        if stored.revision() == revision {
            stored.clone()
        } else {
            // Another write stored the same bytes.
            stored.at_revision(revision)
        }
    }
}

/// The last write of each key whose event has not come yet.
#[derive(Default)]
pub struct OwnWrites(Mutex<Awaited>);

#[derive(Default)]
struct Awaited {
    by_key: BTreeMap<Vec<u8>, (Bytes, Arc<OwnWrite>)>,
    bytes: usize,
}

impl OwnWrites {
    /// Notes that `write` is sent to the store as `value`.
    pub fn add(&self, key: &[u8], value: Bytes, write: Arc<OwnWrite>) {
        let mut awaited = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        awaited.bytes += value.len();
        if let Some((replaced, _)) = awaited.by_key.insert(key.to_vec(), (value, write)) {
            awaited.bytes -= replaced.len();
        }
        if awaited.bytes > OWN_WRITES_BYTES_MAX {
            *awaited = Awaited::default();
        }
    }

    /// Takes out the write of exactly these bytes.
    pub fn take(&self, key: &[u8], value: &[u8]) -> Option<Arc<OwnWrite>> {
        let mut awaited = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        awaited.by_key.get(key).filter(|(sent, _)| sent == value)?;
        awaited.bytes -= value.len();
        awaited.by_key.remove(key).map(|(_, write)| write)
    }
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::gvk::GroupResource;
    use serde_json::json;

    use super::*;

    #[test]
    fn writer_and_cache_share_the_object_of_one_revision() {
        let config = StorageConfig::new(GroupResource { group: String::new(), resource: "pods".into() });
        let (writes, write) = (OwnWrites::default(), OwnWrite::new(json!({"spec": 1})));
        writes.add(b"a", "sent".into(), write.clone());
        assert!(writes.take(b"a", b"of another writer").is_none() && writes.take(b"b", b"sent").is_none());
        let cached = writes.take(b"a", b"sent").unwrap().stored(&config, "a", 7);
        assert_eq!(write.stored(&config, "a", 7).json().as_ptr(), cached.json().as_ptr());
        assert_eq!(*write.stored(&config, "a", 9).value(), json!({"metadata": {"resourceVersion": "9"}, "spec": 1}));
    }

    #[test]
    fn writes_without_events_are_forgotten_at_the_bound() {
        for (more, is_kept) in [(0, true), (1, false)] {
            let writes = OwnWrites::default();
            writes.add(b"a", "x".into(), OwnWrite::new(Value::Null));
            writes.add(b"b", vec![0; OWN_WRITES_BYTES_MAX - 1 + more].into(), OwnWrite::new(Value::Null));
            assert_eq!(writes.take(b"a", b"x").is_some(), is_kept);
        }
    }
}
