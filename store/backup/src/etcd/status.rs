use std::collections::BTreeSet;

use bytes::Bytes;

use super::{EtcdFile, schema};
use crate::{
    BackupError,
    bbolt::{Value, check},
};

/// The figures that `snapshot status` prints for a file; the same numbers as etcd's own tool.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStatus {
    /// CRC-32C of all buckets' names, keys and values.
    pub hash: u32,
    /// Main revision of the last row.
    pub revision: i64,
    /// Keys that exist.
    pub total_key: u64,
    /// Of the database, in bytes.
    pub total_size: u64,
    /// Of the storage's schema; empty in files of etcd before 3.6, and of this store.
    pub version: String,
    /// Pairs in all buckets.
    #[serde(skip)]
    pub rows: u64,
}

/// Reads and checks all of a file. Blocks.
pub fn status(file: &EtcdFile) -> Result<SnapshotStatus, BackupError> {
    let checked = check(&file.bolt)?;
    let mut status = SnapshotStatus { total_size: checked.pages * file.bolt.page_bytes(), ..SnapshotStatus::default() };
    let mut keys = BTreeSet::new();
    let mut buckets = file.bolt.root().cursor();
    while let Some(bucket) = buckets.next()? {
        status.hash = crc32c::crc32c_append(status.hash, &bucket.key);
        let Value::Bucket(inner) = bucket.value else {
            return Err(BackupError::damaged("a key-value pair outside any bucket"));
        };
        let mut pairs = inner.cursor();
        while let Some(pair) = pairs.next()? {
            let Value::Bytes(value) = pair.value else { continue };
            status.hash = crc32c::crc32c_append(status.hash, &pair.key);
            status.hash = crc32c::crc32c_append(status.hash, &value);
            status.rows += 1;
            if bucket.key == schema::KEY {
                status.revision = schema::parse_revision(&pair.key)?.0;
                let Some(row) = schema::row_in(&pair.key, value)? else { continue };
                if row.is_deletion() {
                    keys.remove(&row.kv.key);
                } else if !keys.contains(&row.kv.key) {
                    // A copy: a slice would keep its whole page.
                    keys.insert(Bytes::copy_from_slice(&row.kv.key));
                }
            } else if bucket.key == schema::META && pair.key == schema::STORAGE_VERSION {
                status.version = String::from_utf8_lossy(&value).into_owned();
            }
        }
    }
    status.total_key = keys.len() as u64;
    Ok(status)
}
