//! Objects as informers keep them: without managedFields, without spare capacity, and once for all clients that share them.

use std::{
    any::Any,
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use keelstone_machinery::raw;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Decoder, Unreadable};
use crate::{object::Object, store::parse_version};

/// The objects that the informers of several clients hold. A uid and a resourceVersion name one state of one object, so the
/// first informer that meets this state decodes it for all. Each informer still follows its own list and watch.
#[derive(Clone, Default)]
pub struct SharedObjects(Arc<Mutex<Newest>>);

#[derive(Default)]
struct Newest {
    by_uid: BTreeMap<Box<str>, (u64, Weak<dyn Any + Send + Sync>)>,
    /// At this number of entries, the entries of objects that no informer holds any more are removed.
    sweep_at: usize,
}

impl SharedObjects {
    /// Forgets all objects: after a rollback of the store, a uid and a resourceVersion may name another state.
    pub(crate) fn clear(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).by_uid.clear();
    }
}

/// Changes an object before a store keeps it.
pub(crate) type Transform = Arc<dyn Fn(&mut dyn Any) + Send + Sync>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata<'a> {
    uid: &'a str,
    resource_version: &'a str,
    #[serde(borrow)]
    managed_fields: Option<&'a RawValue>,
}

impl Decoder {
    /// Decodes an object for a store.
    ///
    /// # Errors
    /// As [`Decoder::object`].
    pub fn kept<T: Object>(
        &self,
        json: &str,
        shared: Option<&SharedObjects>,
        transform: Option<&Transform>,
    ) -> Result<Arc<T>, Unreadable> {
        let metadata = if T::kind().is_some() { metadata(json) } else { Metadata::default() };
        let decode = || {
            let shortened = metadata.managed_fields.map(|part| with_null_for(part.get(), json));
            let mut object: T = self.object(shortened.as_deref().unwrap_or(json).as_bytes())?;
            object.slim();
            if let Some(transform) = transform {
                transform(&mut object);
            }
            // A decoded list has room for at least four items, and a container or a volume takes kilobytes. A clone has none to spare.
            Ok(Arc::new(object.clone()))
        };
        let version = parse_version(metadata.resource_version);
        match shared.filter(|_| version > 0 && !metadata.uid.is_empty()) {
            Some(shared) => {
                // Under the lock, as all informers get an event at the same moment.
                let mut newest = shared.0.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(known) = newest.get(metadata.uid, version).and_then(|known| known.downcast().ok()) {
                    return Ok(known);
                }
                let object = decode()?;
                // Each client has to notice by itself that an object is mended, for its writes.
                if !self.was_mended(metadata.uid) {
                    newest.insert(metadata.uid, version, Arc::<T>::downgrade(&object));
                }
                Ok(object)
            }
            None => decode(),
        }
    }
}

impl Newest {
    fn get(&self, uid: &str, version: u64) -> Option<Arc<dyn Any + Send + Sync>> {
        self.by_uid.get(uid).filter(|(known, _)| *known == version)?.1.upgrade()
    }

    fn insert(&mut self, uid: &str, version: u64, object: Weak<dyn Any + Send + Sync>) {
        if self.by_uid.get(uid).is_none_or(|(known, _)| *known <= version) {
            self.by_uid.insert(uid.into(), (version, object));
        }
        if self.by_uid.len() > self.sweep_at {
            self.by_uid.retain(|_, (_, object)| object.strong_count() > 0);
            self.sweep_at = self.by_uid.len() * 5 / 4;
        }
    }
}

fn metadata(json: &str) -> Metadata<'_> {
    raw::field(json, "metadata").unwrap_or_default()
}

/// `part` is a slice of `json`.
fn with_null_for(part: &str, json: &str) -> String {
    let start = part.as_ptr().addr() - json.as_ptr().addr();
    [&json[..start], "null", &json[start + part.len()..]].concat()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;

    fn pod(shared: &SharedObjects, uid: usize, version: &str) -> Arc<Pod> {
        let metadata = json!({"uid": uid.to_string(), "resourceVersion": version, "managedFields": [{"manager": "m"}]});
        let json = json!({"metadata": metadata, "spec": {"containers": [{"name": "c"}]}}).to_string();
        Decoder::default().kept(&json, Some(shared), None).unwrap()
    }

    #[test]
    fn one_state_of_an_object_is_kept_once_and_lean() {
        let shared = SharedObjects::default();
        let first = pod(&shared, 1, "7");
        assert_eq!((&first.metadata.managed_fields, first.spec.as_ref().unwrap().containers.capacity()), (&None, 1));
        assert_eq!(pod(&shared, 1, "6").resource_version(), "6", "an informer that lags sees its own state");
        assert!(Arc::ptr_eq(&first, &pod(&shared, 1, "7")));
        assert_eq!((pod(&shared, 1, "8").resource_version(), pod(&shared, 2, "7").uid()), ("8", "2"));
    }

    #[test]
    fn objects_that_no_informer_holds_are_forgotten() {
        let shared = SharedObjects::default();
        let held: Vec<_> = (0..100).map(|uid| pod(&shared, uid, "7")).collect();
        (100..1_000).for_each(|uid| drop(pod(&shared, uid, "7")));
        assert!(shared.0.lock().unwrap().by_uid.len() <= (held.len() + 1) * 5 / 4);
    }
}
