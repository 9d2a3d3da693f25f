//! How the API's JSON becomes typed objects, whatever was accepted or stored.
//!
//! Types hold less than the API takes (and older versions took more): one value that does not fit would make a whole
//! list or watch unreadable. So each object that does not decode is read by itself, mended ([`mend`]) and decoded
//! again. Writes of such an object put back what the writer has not changed ([`put_back`]).

mod holder;
mod kept;
mod mend;
mod restore;
mod shared;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use keelstone_env::{
    Cost,
    bug::{self, Bug},
};
use keelstone_machinery::meta;
use serde::Serialize;
use serde_json::{Error, Value};

pub(crate) use holder::Holder;
pub use kept::SharedObjects;
pub(crate) use kept::Transform;

use crate::{
    constants::ODD_OBJECTS_MAX,
    error::{ClientError, ClientResult},
    object::{Object, object_key},
};

/// An object that does not fit its type, not even mended: its metadata, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// `namespace/name`, or `name`.
    pub key: String,
    pub resource_version: String,
    pub error: String,
}

impl From<Unreadable> for ClientError {
    fn from(unreadable: Unreadable) -> Self {
        Self::Decode(unreadable.error)
    }
}

/// Decodes objects, and remembers the odd ones. Clones share what they remember.
#[derive(Clone, Default)]
pub(crate) struct Decoder(Arc<Mutex<Odd>>);

#[derive(Default)]
struct Odd {
    /// The uids of the objects that were mended.
    mended: BTreeSet<String>,
    /// More were mended than are remembered: any object may have been.
    overflowed: bool,
    /// Kinds and keys that were logged.
    unreadable: BTreeSet<(String, String)>,
}

impl Decoder {
    /// Decodes one object.
    ///
    /// # Errors
    /// If it is no JSON, or does not fit its type even when mended.
    #[inline(never)]
    pub fn object<T: Object>(&self, json: &[u8]) -> Result<T, Unreadable> {
        Cost::ClientDecodes.add(1);
        Cost::DecodedBytes.add(json.len());
        serde_json::from_slice(json).or_else(|error| self.mended(json, &error))
    }

    /// [`Decoder::object`] for the answer to a call.
    pub fn answer<T: Object>(&self, body: &[u8]) -> ClientResult<T> {
        Ok(self.object(body)?)
    }

    #[cold]
    fn mended<T: Object>(&self, json: &[u8], error: &Error) -> Result<T, Unreadable> {
        let Ok(stored) = serde_json::from_slice::<Value>(json) else { return Err(unreadable(&Value::Null, error)) };
        match typed(&stored).filter(|_| !bug::planted(Bug::OddObjectStopsInformer)) {
            Some(Ok(object)) => {
                self.note_mended::<T>(&object, error);
                Ok(object)
            }
            // The error of the mended form is about what could not be helped.
            Some(Err(error)) => Err(self.note_unreadable::<T>(&stored, &error)),
            None => Err(unreadable(&stored, error)),
        }
    }

    /// Whether writes of this object need [`put_back`].
    pub fn was_mended(&self, uid: &str) -> bool {
        let odd = self.lock();
        odd.overflowed || odd.mended.contains(uid)
    }

    fn note_mended<T: Object>(&self, object: &T, error: &Error) {
        let mut odd = self.lock();
        if odd.overflowed || odd.mended.contains(object.uid()) {
            return;
        }
        let kind = T::kind().map(|kind| kind.kind).unwrap_or_default();
        tracing::info!(kind, object = object.key(), %error, "an object has invalid timestamps, which are ignored");
        odd.mended.insert(object.uid().to_owned());
        if odd.mended.len() > ODD_OBJECTS_MAX {
            odd.overflowed = true;
            odd.mended.clear();
        }
    }

    fn note_unreadable<T: Object>(&self, stored: &Value, error: &Error) -> Unreadable {
        let unreadable = unreadable(stored, error);
        let kind = T::kind().map(|kind| kind.kind).unwrap_or_default();
        let mut odd = self.lock();
        if odd.unreadable.len() < ODD_OBJECTS_MAX && odd.unreadable.insert((kind.clone(), unreadable.key.clone())) {
            tracing::warn!(kind, object = unreadable.key, %error, "skipping an object that cannot be decoded");
        }
        unreadable
    }

    fn lock(&self) -> MutexGuard<'_, Odd> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The JSON of an object.
///
/// # Errors
/// If its type refuses to be encoded.
#[inline(never)]
pub(crate) fn encode<T: Serialize>(object: &T) -> ClientResult<Vec<u8>> {
    serde_json::to_vec(object).map_err(|e| ClientError::Transport(format!("cannot be encoded: {e}")))
}

/// The stored object, mended and then decoded as `T`; `None` for types that take any JSON.
#[inline(never)]
fn typed<T: Object>(stored: &Value) -> Option<Result<T, Error>> {
    let mut object = stored.clone();
    mend::mend(&T::kind()?, &mut object);
    // The object goes through text: a second way to read each type would double the code that the compiler generates.
    Some(serde_json::from_slice(object.to_string().as_bytes()))
}

/// Puts back into `new`, which is to be written to an object that was mended when it was read, what its writer has
/// left alone. With `whole`, `new` takes the object's place; else it is merged into it.
pub(crate) fn put_back<T: Object>(mut stored: Value, new: &mut Value, whole: bool) {
    let Some(kind) = T::kind() else { return };
    let read = typed::<T>(&stored).and_then(|read| serde_json::from_slice(&encode(&read.ok()?).ok()?).ok());
    mend::drop_unreadable(&kind, &mut stored);
    if let Some(read) = read {
        restore::restore(&stored, &read, new, whole);
    }
}

fn unreadable(stored: &Value, error: &Error) -> Unreadable {
    Unreadable {
        key: object_key(meta::namespace(stored), meta::name(stored)),
        resource_version: meta::resource_version(stored).to_owned(),
        error: error.to_string(),
    }
}
