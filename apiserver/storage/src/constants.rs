//! Bounds of the storage layer, with their units last in the name.
use std::time::Duration;

/// The root of all keys of the API server.
pub const ROOT: &str = "/registry/";

/// How long one call may wait for the store, all its retries together. Without a quorum the first call fails, so a client
/// has its answer (503 or 504) within 10 s.
pub const OPERATION_TIMEOUT: Duration = Duration::from_secs(8);

/// How long one try of a store call may take, whatever the client of the store itself allows.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// On slow hardware the two above and [`FRESHNESS_WAIT`] are at least these multiples of the store's slack.
pub(crate) const OPERATION_SLACKS: u32 = 3;
pub(crate) const ATTEMPT_SLACKS: u32 = 2;

/// The pause before the first retry of a store call that failed because there was no leader; doubled up to [`RETRY_PAUSE`].
pub const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);

/// The longest pause between two tries of a store call.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How many earlier versions of an object are read to learn the outcome of a write whose response was lost.
/// Beyond that the outcome is reported as unknown.
pub const SETTLE_STEPS_MAX: usize = 16;

/// How long a read that names a resourceVersion may wait until the cache has reached it (kube-apiserver: 3 s).
pub const FRESHNESS_WAIT: Duration = Duration::from_secs(3);

/// How often a watch that asked for bookmarks is given one.
pub const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);

/// How long before the end of a watch its last bookmark comes.
pub const BOOKMARK_BEFORE_END: Duration = Duration::from_secs(2);

/// The time-out of a watch whose last bookmark is due at once. Clients can only ask for whole seconds.
pub const PROGRESS_WATCH_TIMEOUT: Duration = BOOKMARK_BEFORE_END.saturating_add(Duration::from_millis(1));

/// How long the watchers of a removed cache have to read its last changes. These no longer count towards
/// [`CHANGES_BYTES_MAX`], so a client that does not read must not keep them for ever.
pub const WATCH_DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// How many keys one range call to the store returns at most.
pub const RANGE_PAGE_KEYS_MAX: i64 = 2_000;
/// The same for a read of the past: a little more than kubectl's page, so that one read serves it.
pub(crate) const PAST_PAGE_KEYS_MAX: usize = 512;
/// The JSON of one list of the past, which shares nothing with the cache; a longer one is refused with 400.
pub(crate) const PAST_LIST_BYTES_MAX: usize = 128 << 20;

/// How many tries one compare-and-set loop makes at most before it answers with a conflict.
pub const UPDATE_TRIES_MAX: usize = 64;

/// The memory of the changes that the caches of all resources keep for watchers and for lists in pages, in bytes. When it
/// is spent, the resource with most of it gives up its oldest change. So each keeps at least an equal share, and a busy one
/// pushes out its own changes only. A client that needs a dropped change is served by the store, or lists again (410).
pub const CHANGES_BYTES_MAX: usize = 64 << 20;

/// The part of that memory which a trim leaves free. A trim visits the cache of every kind, too much for each write.
pub(crate) const UNTRIMMED_BYTES_MAX: usize = 256 << 10;

/// How many objects are brought to another version in one call.
pub const CONVERTED_AT_ONCE_OBJECTS_MAX: usize = 256;

/// How many changes a watcher scans before it yields to other tasks.
pub const WATCH_STEP_CHANGES_MAX: usize = 256;

/// How many changes that its selector rejects a watch may read from the store before it reaches the cache. Beyond that a
/// new list is cheaper, and the watch ends with 410; with 429 while the cache is being filled.
pub const REPLAY_SKIPPED_CHANGES_MAX: usize = 128;

/// How long the client of such a watch is asked to wait for the cache.
pub(crate) const FILL_RETRY_AFTER_S: u32 = 1;

/// How many bytes of the state that a watch begins with are taken out of the cache at once, while there is room; else
/// it is one object.
pub const WATCH_PIECE_BYTES_MAX: usize = 64 << 10;

/// The number of its objects by which the size of a list is estimated.
pub const LIST_SAMPLE_OBJECTS: usize = 8;

/// How many watchers at once may have such a piece that their clients have not read yet.
pub const WATCH_PIECES_MAX: usize = 256;

/// How many lists a cache goes on answering from memory for each resource; the store serves the next pages of older ones.
pub const PAGED_LISTS_MAX: usize = 16;

/// For how long a cache does so. A list ends with the history that the store keeps, whichever API server its client asks.
pub const PAGED_LIST_AGE_MAX: Duration = COMPACTION_INTERVAL;

/// How many keys share one lease at most.
pub const LEASE_KEYS_MAX: u64 = 1_000;

/// For how long new keys are attached to one lease, in seconds.
pub const LEASE_REUSE_S: i64 = 60;

/// How often old revisions are compacted, which is also how much history is kept.
pub const COMPACTION_INTERVAL: Duration = Duration::from_secs(300);

/// The largest object that may be stored, in bytes of its stored form (the store's limit is 1.5 MiB).
pub const OBJECT_BYTES_MAX: usize = 1_400_000;

/// The levels that the reader of stored objects takes. Only an object that is deeper than a request body already, as
/// earlier releases stored them, may be written with so many.
pub const READ_DEPTH_MAX: usize = 127;

/// The objects of one resource that may be left out because they cannot be decrypted. With more, its lists and watches
/// are a 503, and the server is not ready.
pub const UNDECRYPTABLE_OBJECTS_MAX: usize = 1;

/// Most objects are smaller than this, so that a buffer of this size need not grow while one is encoded.
pub const OBJECT_BYTES_USUAL: usize = 8 << 10;

/// Larger objects are cached uncompressed: LZ4 finds nothing that lies more than 64 KiB back.
pub(crate) const COMPRESSED_OBJECT_BYTES_MAX: usize = 60 << 10;

/// The current compression dictionaries of one resource. With one more, all are begun anew.
pub(crate) const DICTIONARIES_MAX: usize = 256;

/// The stored size of a resource's own writes that wait for their events. Beyond it the cache decodes these events.
pub const OWN_WRITES_BYTES_MAX: usize = 1 << 20;

/// The pauses before the feed of the caches is opened again; doubled up to the maximum.
pub const FEED_RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
pub const FEED_RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A feed that was silent for this long is compared with the store's revision.
pub const FEED_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a feed that is behind the store's revision may stay silent before it is opened again.
pub const FEED_CHECK_WAIT: Duration = Duration::from_secs(1);

/// The pause before a cache that could not be filled is filled again.
pub const FILL_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How often a KMS plugin is asked for its health and its key, and how soon again while it is not healthy.
pub(crate) const KMS_CHECK_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const KMS_RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The limit of a call of a KMS plugin, unless the configuration has one.
pub(crate) const KMS_CALL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(3);

/// Writes get 503 once a KMS plugin has not confirmed its key for this long, as in kube-apiserver.
pub(crate) const KMS_WRITE_TIME_MAX: Duration = Duration::from_secs(180);

/// The decrypted seeds of one KMS provider, far more than a page of the store can need. Beyond it the oldest is forgotten,
/// and decrypted again when it is needed.
pub(crate) const KMS_SEEDS_MAX: usize = 16_384;

/// The seeds that a KMS plugin has refused and is asked for at each check. Further ones are asked for when they are read.
pub(crate) const KMS_MISSING_SEEDS_MAX: usize = 16;

/// kube-apiserver's limits for a key ID or an encrypted seed, and for a plugin's annotations. A larger one is refused.
pub(crate) const KMS_FIELD_BYTES_MAX: usize = 1 << 10;
pub(crate) const KMS_ANNOTATIONS_BYTES_MAX: usize = 32 << 10;

#[deprecated(since = "0.2.0", note = "use `WATCH_STEP_CHANGES_MAX`")]
pub const WATCH_BATCH_EVENTS_MAX: usize = WATCH_STEP_CHANGES_MAX;
#[deprecated(since = "0.2.0", note = "use `PAGED_LISTS_MAX`")]
pub const LIST_SNAPSHOTS_MAX: usize = PAGED_LISTS_MAX;
#[deprecated(since = "0.2.0", note = "use `PAGED_LIST_AGE_MAX`")]
pub const LIST_SNAPSHOT_KEPT: Duration = PAGED_LIST_AGE_MAX;
#[deprecated(since = "0.2.0", note = "watch caches are bounded by `CHANGES_BYTES_MAX`")]
pub const WATCH_RING_EVENTS_MAX: usize = 8_192;
