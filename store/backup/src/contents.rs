use std::sync::Arc;

use bytes::Bytes;
use keelstone_env::Env;
use keelstone_etcd_api::{mvccpb::KeyValue, pb};
use keelstone_mvcc::Mvcc;

use crate::{BackupError, constants::PAGE_KEYS_MAX};

/// The keys and values of a restored state, for checks before the state is used.
#[derive(Clone)]
pub struct Contents {
    env: Env,
    mvcc: Arc<Mvcc>,
}

impl Contents {
    pub fn new(env: &Env, mvcc: Arc<Mvcc>) -> Self {
        Self { env: env.clone(), mvcc }
    }

    /// # Errors
    /// If the state cannot be read.
    pub async fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, BackupError> {
        Ok(self.range(pb::RangeRequest { key: Bytes::copy_from_slice(key), ..Default::default() }).await?.pop())
    }

    /// The next keys with `prefix`, in order; empty at the end. `after` is the last key of the previous page.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub async fn page(&self, prefix: &[u8], after: Option<&[u8]>) -> Result<Vec<KeyValue>, BackupError> {
        let key = match after {
            None if !prefix.is_empty() => prefix.to_vec(),
            after => [after.unwrap_or_default(), b"\0"].concat(),
        };
        let (key, range_end) = (key.into(), Bytes::from_static(b"\0"));
        let mut page =
            self.range(pb::RangeRequest { key, range_end, limit: PAGE_KEYS_MAX, ..Default::default() }).await?;
        page.retain(|kv| kv.key.starts_with(prefix));
        Ok(page)
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<Vec<KeyValue>, BackupError> {
        let mvcc = Arc::clone(&self.mvcc);
        let found = self.env.offload(move || mvcc.range(&request)).await;
        Ok(found.map_err(|error| BackupError::damaged(format!("the restored state cannot be read: {error}")))?.kvs)
    }
}
