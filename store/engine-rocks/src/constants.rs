use std::time::Duration;

/// Blocks of data and indexes kept in memory, by default.
pub const CACHE_BYTES_DEFAULT: usize = 64 << 20;
/// Unflushed data of all columns; RocksDB flushes by itself beyond it, by default.
pub const WRITE_BUFFER_BYTES_DEFAULT: usize = 16 << 20;
/// The same for the column that RocksDB always has and nobody uses.
pub const UNUSED_BUFFER_BYTES: usize = 64 << 10;
/// Files that RocksDB holds open.
pub const OPEN_FILES_MAX: i32 = 512;
/// Background flushes and compactions at a time.
pub const BACKGROUND_JOBS_MAX: i32 = 2;
/// The most bytes that flushes and compactions together write in a second. They take turns with the log on the same
/// disk, and with all other threads on the processors. They keep up with 39,000 puts of 256 B a second at two thirds of
/// this rate; when they do not, RocksDB makes writers wait.
pub const BACKGROUND_BYTES_PER_S_MAX: i64 = 48 << 20;
/// The interval at which they get their share of it, so that they write in small pieces.
pub const BACKGROUND_REFILL_US: i64 = 20_000;
/// Flushes are served before compactions; one request in this number is served out of turn, so that compactions are
/// not starved.
pub const BACKGROUND_FAIRNESS: i32 = 10;
/// Files go to the disk in pieces of this size while they are written, not at once when they are whole: the log's syncs
/// wait behind what the disk has been given.
pub const BYTES_PER_SYNC: u64 = 1 << 20;
/// RocksDB's information logs kept, and the size of each.
pub const LOG_FILES_MAX: usize = 2;
pub const LOG_FILE_BYTES_MAX: usize = 4 << 20;
/// Bits per key of the filters.
pub const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// A file is merged soon if, among this number of neighbouring entries, this number are deletions, or if this share
/// of all its entries are.
pub const DELETIONS_WINDOW: usize = 4_096;
pub const DELETIONS_TRIGGER: usize = 2_048;
pub const DELETIONS_RATIO: f64 = 0.3;
/// How often a write that found no space is tried again.
pub const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A write is looked for from where the last one with the same two bytes in front was put: rows of one kind are written in
/// order, and some kinds only ever grow at their end. (An option that has no function of its own.)
pub const INSERT_HINTS: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.2";
/// The blocks of a deleted file leave the cache with it. Otherwise they fill all of it in time, however small the store is.
pub(crate) const UNCACHE_DELETED_FILES: &str = "uncache_aggressiveness=300";
/// The keys of a page share buffers of this size. Values do not: a watcher keeps few of a page, and each would hold a buffer.
pub const PAGE_CHUNK_BYTES: usize = 4 << 10;
