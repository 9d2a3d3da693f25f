//! The two ways in which lists and watches hand out objects.

use std::sync::Arc;

use super::Unreadable;
use crate::{Client, Object};

/// An object of type `T` as its reader holds it: whole as `T`, or as `Arc<T>` for a store.
pub(crate) trait Holder<T>: Sized + Send + 'static {
    /// `is_gone`: this is the object's last state, shown under the version of its deletion.
    fn decode(client: &Client, json: &str, is_gone: bool) -> Result<Self, Unreadable>;

    /// The object, unless other readers hold it too.
    fn own(&mut self) -> Option<&mut T>;
}

impl<T: Object> Holder<T> for T {
    fn decode(client: &Client, json: &str, _: bool) -> Result<Self, Unreadable> {
        client.decoder().object(json.as_bytes())
    }

    fn own(&mut self) -> Option<&mut T> {
        Some(self)
    }
}

impl<T: Object> Holder<T> for Arc<T> {
    fn decode(client: &Client, json: &str, is_gone: bool) -> Result<Self, Unreadable> {
        let shared = client.shared.as_ref().filter(|_| !is_gone && client.transform.is_none());
        client.decoder().kept(json, shared, client.transform.as_ref())
    }

    fn own(&mut self) -> Option<&mut T> {
        Arc::get_mut(self)
    }
}
