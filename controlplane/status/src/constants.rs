//! The thresholds of problems. docs/guides/monitoring.md lists them.

/// A master that has applied so many entries fewer than another is behind.
pub const LAG_ENTRIES_MAX: u64 = 5_000;
/// The share of its quota from which a store is nearly full.
pub const QUOTA_PERCENT_MAX: u64 = 80;
/// A disk needs this much free space, and room for a second copy of the store, as when a snapshot is received.
pub const DISK_FREE_BYTES_MIN: u64 = 1 << 30;
pub const BACKUP_AGE_S_MAX: u64 = 600;
pub const UPLOAD_AGE_S_MAX: u64 = 3_600;
/// A certificate ends soon if less than this is left, and also less than the share below of its lifetime: a short-lived
/// one is renewed when a third is left.
pub const CERTIFICATE_LEFT_S_MIN: i64 = 30 * 86_400;
pub const CERTIFICATE_LEFT_PERCENT_MIN: i64 = 20;
/// Two masters' clocks may differ by this much.
pub const CLOCK_OFFSET_MS_MAX: u64 = 5_000;
/// A master does not count as able to write while its test write has waited longer. It is less than the time that a master
/// takes for a status, so that a write which hangs shows in the first one.
pub const WRITE_WAIT_MS_MAX: u64 = 700;
/// While a slow disk or link is named, a test write may also wait for this multiple of its master's slack.
pub(crate) const WRITE_WAIT_SLACKS: u64 = 3;
/// A single sync of this length is mentioned with a problem that it may have caused.
pub(crate) const SYNC_MS_NOTABLE: u64 = 200;
/// Of more nodes with one problem, the rest are only counted.
pub const NODES_NAMED_MAX: usize = 10;
