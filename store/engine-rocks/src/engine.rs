use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::{Bytes, BytesMut};
use keelstone_engine::{
    Batch, Column, Direction, Engine, EngineError, PAGE_BYTES_MAX, Page, RangeRequest, Snapshot, Write,
};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, DBRawIteratorWithThreadMode,
    DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, FlushOptions, ReadOptions, WriteBatch, WriteOptions,
};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::block_in_place,
};

use crate::{
    RocksOptions,
    constants::{PAGE_CHUNK_BYTES, SPACE_POLL_INTERVAL},
    snapshot::RocksSnapshot,
};

/// An [`Engine`] on RocksDB.
pub struct RocksEngine {
    db: Arc<DB>,
    write_options: WriteOptions,
    waits_for_space: AtomicBool,
    /// The Meta column as it was when the last finished flush began. RocksDB may have flushed more by itself;
    /// this is what is certain.
    durable_meta: Mutex<BTreeMap<Bytes, Bytes>>,
    flushing: Mutex<()>,
}

impl RocksEngine {
    /// Opens or creates the database in `dir`, whose parent exists. Blocks.
    ///
    /// # Errors
    /// Another process has it open, it is damaged, or the disk fails.
    pub fn open(dir: impl AsRef<Path>, options: RocksOptions) -> Result<Self, EngineError> {
        let cache = Cache::new_lru_cache(options.cache_bytes);
        let column = |c: Column| Ok(ColumnFamilyDescriptor::new(c.name(), options.column(&cache)?));
        let mut columns = Column::ALL.into_iter().map(column).collect::<Result<Vec<_>, EngineError>>()?;
        // RocksDB always has this one; it stays empty.
        columns.push(ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, options.unused_column()));
        let db = DB::open_cf_descriptors(&options.database()?, dir, columns).map_err(error)?;
        let mut write_options = WriteOptions::default();
        write_options.disable_wal(true);
        write_options.set_no_slowdown(true);
        let this = Self {
            db: Arc::new(db),
            write_options,
            waits_for_space: AtomicBool::new(false),
            durable_meta: Mutex::new(BTreeMap::new()),
            flushing: Mutex::new(()),
        };
        *lock(&this.durable_meta) = this.meta()?;
        Ok(this)
    }

    /// The whole Meta column: a handful of small records.
    fn meta(&self) -> Result<BTreeMap<Bytes, Bytes>, EngineError> {
        let mut iterator = self.db.raw_iterator_cf(column_handle(&self.db, Column::Meta)?);
        iterator.seek_to_first();
        let mut meta = BTreeMap::new();
        while let Some((key, value)) = iterator.item() {
            meta.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            iterator.next();
        }
        iterator.status().map_err(error)?;
        Ok(meta)
    }

    fn writes(&self, batch: &Batch) -> Result<WriteBatch, EngineError> {
        let mut writes = WriteBatch::default();
        for write in &batch.writes {
            match write {
                Write::Put { column, key, value } => writes.put_cf(column_handle(&self.db, *column)?, key, value),
                Write::Delete { column, key } => writes.delete_cf(column_handle(&self.db, *column)?, key),
                // RocksDB refuses a range that ends before it starts.
                Write::DeleteRange { start, end, .. } if start >= end => {}
                Write::DeleteRange { column, start, end } => {
                    writes.delete_range_cf(column_handle(&self.db, *column)?, start, end);
                }
            }
        }
        Ok(writes)
    }

    /// Sum of a property over all columns.
    fn property(&self, name: &str) -> Result<u64, EngineError> {
        Column::ALL.into_iter().try_fold(0, |sum, column| {
            let handle = column_handle(&self.db, column)?;
            Ok(sum + self.db.property_int_value_cf(handle, name).map_err(error)?.unwrap_or(0))
        })
    }
}

/// Waits on a thread that may be one of a runtime, whose other tasks go on meanwhile.
#[allow(clippy::disallowed_methods, reason = "an engine has no world to offload to, and hardly ever waits")]
fn block<T>(wait: impl FnOnce() -> T) -> T {
    let is_shared = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    match Handle::try_current().is_ok_and(is_shared) {
        true => block_in_place(wait),
        false => wait(),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning is harmless: the guarded value changes by one assignment.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn column_handle(db: &DB, column: Column) -> Result<&ColumnFamily, EngineError> {
    db.cf_handle(column.name())
        .ok_or_else(|| EngineError::Corrupt(format!("column family {} is missing", column.name())))
}

pub fn error(error: rocksdb::Error) -> EngineError {
    match error.kind() {
        ErrorKind::Corruption => EngineError::Corrupt(error.to_string()),
        // RocksDB tells these two by their texts alone.
        ErrorKind::IOError if error.as_ref().contains("No space left on device") => {
            EngineError::Io(io::Error::new(io::ErrorKind::StorageFull, error))
        }
        // One of its files names another that is gone, as a manifest does whose end was lost. Any read may find that out.
        ErrorKind::IOError if error.as_ref().contains("No such file or directory") => {
            EngineError::Corrupt(error.to_string())
        }
        ErrorKind::IOError => EngineError::Io(io::Error::other(error)),
        _ => EngineError::Other(error.to_string()),
    }
}

/// Reads one page with the iterator that `open` makes.
pub fn read_page<'a>(
    request: &RangeRequest,
    open: impl FnOnce(ReadOptions) -> DBRawIteratorWithThreadMode<'a, DB>,
) -> Result<Page, EngineError> {
    let mut page = Page::default();
    if request.end.as_ref().is_some_and(|end| *end <= request.start) {
        return Ok(page);
    }
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(&request.start[..]);
    if let Some(end) = &request.end {
        options.set_iterate_upper_bound(&end[..]);
    }
    let ascending = request.direction == Direction::Ascending;
    let mut iterator = open(options);
    if ascending {
        iterator.seek_to_first();
    } else {
        iterator.seek_to_last();
    }
    let (mut bytes, mut chunk) = (0, BytesMut::new());
    while let Some((key, value)) = iterator.item() {
        if page.pairs.len() >= request.limit || bytes >= PAGE_BYTES_MAX {
            page.more = true;
            return Ok(page);
        }
        bytes += key.len() + value.len();
        page.pairs.push((copy_into(&mut chunk, key), Bytes::copy_from_slice(value)));
        if ascending {
            iterator.next();
        } else {
            iterator.prev();
        }
    }
    iterator.status().map_err(error)?;
    Ok(page)
}

/// Copies `bytes` into the rest of `chunk`, or into a new chunk.
fn copy_into(chunk: &mut BytesMut, bytes: &[u8]) -> Bytes {
    if chunk.capacity() < bytes.len() {
        *chunk = BytesMut::with_capacity(bytes.len().max(PAGE_CHUNK_BYTES));
    }
    chunk.extend_from_slice(bytes);
    chunk.split().freeze()
}

impl Engine for RocksEngine {
    /// RocksDB takes writes again once a flush has succeeded.
    #[allow(clippy::disallowed_methods, reason = "nothing but time tells whether there is space again")]
    fn write(&self, batch: Batch) -> Result<(), EngineError> {
        match self.db.write_opt(self.writes(&batch)?, &self.write_options) {
            // It is behind with flushes or compactions.
            Err(error) if error.kind() == ErrorKind::Incomplete => {}
            result => match result.map_err(error) {
                Err(EngineError::Io(error)) if error.kind() == io::ErrorKind::StorageFull => {}
                result => return result,
            },
        }
        let mut blocking = WriteOptions::default();
        blocking.disable_wal(true);
        loop {
            let writes = self.writes(&batch)?;
            match block(|| self.db.write_opt(writes, &blocking)).map_err(error) {
                Err(EngineError::Io(error)) if error.kind() == io::ErrorKind::StorageFull => {
                    if !self.waits_for_space.swap(true, Ordering::Relaxed) {
                        tracing::warn!(%error, "the state's disk is full: writes wait for space");
                    }
                    block(|| std::thread::sleep(SPACE_POLL_INTERVAL));
                }
                result => {
                    if self.waits_for_space.swap(false, Ordering::Relaxed) {
                        tracing::info!("the state's disk has space again");
                    }
                    return result;
                }
            }
        }
    }

    fn waits_for_space(&self) -> bool {
        self.waits_for_space.load(Ordering::Relaxed)
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let value = self.db.get_pinned_cf(column_handle(&self.db, column)?, key).map_err(error)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn range(&self, request: &RangeRequest) -> Result<Page, EngineError> {
        let handle = column_handle(&self.db, request.column)?;
        read_page(request, |options| self.db.raw_iterator_cf_opt(handle, options))
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, EngineError> {
        Ok(Arc::new(RocksSnapshot::new(Arc::clone(&self.db))))
    }

    fn flush(&self) -> Result<(), EngineError> {
        let _flushing = lock(&self.flushing);
        let meta = self.meta()?;
        let columns = Column::ALL.into_iter().map(|c| column_handle(&self.db, c)).collect::<Result<Vec<_>, _>>()?;
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.db.flush_cfs_opt(&columns, &options).map_err(error)?;
        *lock(&self.durable_meta) = meta;
        Ok(())
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(lock(&self.durable_meta).get(key).cloned())
    }

    fn reclaim(&self) -> Result<(), EngineError> {
        let mut options = CompactOptions::default();
        // Automatic compactions go on: without them writes would wait.
        options.set_exclusive_manual_compaction(false);
        // RocksDB's C interface drops a compaction's result.
        let failures = || self.db.property_int_value("rocksdb.background-errors").map_err(error);
        let earlier_failures = failures()?;
        for column in Column::ALL {
            let whole = (None::<&[u8]>, None::<&[u8]>);
            self.db.compact_range_cf_opt(column_handle(&self.db, column)?, whole.0, whole.1, &options);
        }
        if failures()? != earlier_failures {
            return Err(EngineError::Other(format!("a compaction has failed: see {}/LOG", self.db.path().display())));
        }
        Ok(())
    }

    fn size_bytes(&self) -> Result<(u64, u64), EngineError> {
        let memory = self.property("rocksdb.cur-size-all-mem-tables")?;
        let on_disk = self.property("rocksdb.total-sst-files-size")?;
        let live = self.property("rocksdb.estimate-live-data-size")?;
        Ok((on_disk + memory, live + memory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_of_a_small_store_stays_small() {
        const ROWS: u32 = 200;
        const ROW_BYTES: u32 = 1_000;
        let root = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
        for round in 0..10 {
            let mut batch = Batch::default();
            for row in 0..ROWS {
                batch.put(Column::Revisions, row.to_be_bytes().to_vec(), vec![round; ROW_BYTES as usize]);
            }
            engine.write(batch).unwrap();
            engine.flush().unwrap();
            engine.reclaim().unwrap();
            for row in 0..ROWS {
                assert!(engine.get(Column::Revisions, &row.to_be_bytes()).unwrap().is_some());
            }
        }
        // All columns share the cache, and each reports all of it.
        let cached = engine.property("rocksdb.block-cache-usage").unwrap() / Column::ALL.len() as u64;
        let live = u64::from(ROWS * ROW_BYTES);
        assert!((live..3 * live).contains(&cached), "{cached} bytes are cached");
    }
}
