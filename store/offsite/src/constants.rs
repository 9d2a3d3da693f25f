//! Every bound of off-site backups, with its unit and its answer at the limit.

use std::time::Duration;

/// A piece of a file, in bytes; a longer file is cut into several. One piece at a time is in memory.
pub const PIECE_BYTES_MAX: u64 = 8 << 20;
/// A manifest that is read, in bytes; a larger one is refused. A file takes a few hundred.
pub const MANIFEST_BYTES_MAX: usize = 64 << 20;
/// A page of a listing, or the text of an error, in bytes; a larger one is refused.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;
/// Pages of one listing, of up to 1,000 objects each; a longer one is refused.
pub const LIST_PAGES_MAX: usize = 1_000;
/// Tries of one request that gets no answer or a server's error; then it fails.
pub const REQUEST_TRIES: u32 = 3;
/// Pause between the tries of a request.
pub const REQUEST_PAUSE: Duration = Duration::from_millis(500);
/// How long a try may take, beside the time for its bytes; then it is given up.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(15);
/// The slowest transfer that is waited for, in bytes a second.
pub const BYTES_PER_S_MIN: u64 = 64 << 10;
/// How long the signature of a request holds.
pub const SIGNATURE_LIFE: Duration = Duration::from_secs(900);
/// Time between uploads, by default.
pub const UPLOAD_INTERVAL: Duration = Duration::from_secs(3);
/// How long one kind of work goes on before the others get their turn, so that a full backup does not hold up the log.
pub const TURN: Duration = Duration::from_secs(1);
/// How often a copy's objects are compared with its manifest. A piece that is no longer needed stays at least as long.
pub const AUDIT_INTERVAL: Duration = Duration::from_secs(60);
/// How often a failure that lasts is logged.
pub const COMPLAINT_INTERVAL: Duration = Duration::from_secs(60);
/// How often a download begins again because its manifest was replaced; then it fails.
pub const DOWNLOAD_TRIES: usize = 3;
/// Two moments count as one if they are this close, in milliseconds: clocks differ, and so do the masters' uploads.
pub const SAME_MOMENT_MS: u64 = 60_000;
/// Time between trial restores, by default.
pub const TRIAL_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The first pause after a trial restore that failed; it doubles with each failure. Many causes pass within seconds, such as
/// an outage of the bucket.
pub(crate) const TRIAL_RETRY_PAUSE_MIN: Duration = Duration::from_secs(15);
/// The longest such pause.
pub const TRIAL_RETRY_PAUSE: Duration = Duration::from_secs(3600);
/// A trial restore begins only with this many times its download free: for that, the restored store, and the master.
pub const TRIAL_SPACE_FACTOR: u64 = 4;
/// Values that are compared at once, in bytes.
pub const DIGEST_CHUNK_BYTES: usize = 1 << 20;
/// Keys that are read from a running store in one call.
pub const DIGEST_PAGE_KEYS: i64 = 100;
/// How often the copies of departed masters are looked for.
pub const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);
/// The copy of a departed master stays at least this long, however few full backups are kept.
pub const DEPARTED_KEPT_MIN: Duration = Duration::from_secs(7 * 24 * 3600);
