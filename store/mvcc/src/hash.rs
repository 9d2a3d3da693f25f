//! The hash of the history as etcd computes it, so that it can be compared with the one of a snapshot file.

use bytes::Bytes;
use keelstone_engine::Column;
use keelstone_etcd_api::ApiError;

use crate::{
    MvccError, RangeBounds, Row, export::etcd_revision, load, read, record, record::Revision, shared::Shared,
    view::View,
};

/// The name of etcd's bucket, with which its hash begins.
const BUCKET: &[u8] = b"key";

/// CRC-32C of the rows that etcd would hash at `revision` (0 = current), with the compacted revision and the revision hashed.
pub fn hash_kv(shared: &Shared, revision: i64) -> Result<(u32, i64, i64), ApiError> {
    let view = shared.view();
    read::check_revision(view.compacted, view.revision, revision)?;
    let at = if revision > 0 { revision } else { view.revision };
    let hash = walk(&view, at).map_err(|error| view.refuse(error))?;
    Ok((hash, view.compacted, at))
}

fn walk(view: &View, at: i64) -> Result<u32, MvccError> {
    let mut hash = crc32c::crc32c(BUCKET);
    let mut add = |bytes: &[u8]| hash = crc32c::crc32c_append(hash, bytes);
    // Of what a compaction has left, etcd takes what exists at `at`, or all of it if nothing does.
    let first = Bytes::from_static(&[0]);
    let exists = view.index().count(&RangeBounds::new(&first, &first), at)? > 0;
    let seen_from = if exists { at } else { view.compacted };
    let mut last = view.compacted.max(1);
    load::for_each_pair(&*view.snapshot, Column::Revisions, view.generation, |key, value| {
        let Revision { main, sub } = record::parse_revision_key(&key)?;
        if main > at {
            return Ok(());
        }
        let kv = record::decode_kv(value)?;
        let is_old = main <= view.compacted;
        if is_old && (kv.version == 0 || !view.index().survives(Revision { main, sub }, &kv, seen_from)?) {
            return Ok(());
        }
        last = last.max(main);
        let (key, value) = Row { main, sub, kv }.to_etcd();
        add(&key);
        add(&value);
        Ok(())
    })?;
    if at == view.revision && at > last {
        // A revision without a change, as after a restore: etcd's files have an empty row for it.
        add(&etcd_revision(at, 0));
    }
    Ok(hash)
}
