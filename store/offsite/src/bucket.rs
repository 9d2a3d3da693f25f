use async_trait::async_trait;
use bytes::Bytes;

use crate::OffsiteError;

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub key: String,
    pub bytes: u64,
    /// When it was written, by the server's clock, in milliseconds since 1970.
    pub modified_unix_ms: u64,
}

/// A store of objects. An object is written whole or not at all.
#[async_trait]
pub trait Bucket: Send + Sync + 'static {
    fn name(&self) -> &str;
    async fn put(&self, key: &str, content: Bytes) -> Result<(), OffsiteError>;
    /// Returns the object's content. Stops reading once `bytes_max` is exceeded, so a longer result may be truncated.
    async fn get(&self, key: &str, bytes_max: usize) -> Result<Bytes, OffsiteError>;
    /// All objects whose keys begin with `prefix`.
    async fn list(&self, prefix: &str) -> Result<Vec<Object>, OffsiteError>;
    /// Succeeds also if there is no such object.
    async fn delete(&self, key: &str) -> Result<(), OffsiteError>;
}

/// Whether a character stands for itself in a key, in its URL and in its signature.
pub(crate) fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_.".contains(character)
}
