//! Limits and periods.

use std::time::Duration;

/// More clients are a usage error. The checker's search is exponential in the concurrent calls on one key.
pub const CLIENTS_MAX: i64 = 16;
/// A longer experiment or fault is a usage error.
pub const DURATION_MAX: Duration = Duration::from_secs(600);
/// The experiment ends early with this many operations. Calls that are under way are still recorded.
pub const OPERATIONS_MAX: usize = 100_000;
/// A longer response counts as no response.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The report lists this many stale reads, and counts the others.
pub const STALE_READS_SHOWN_MAX: usize = 10;

/// The clients share this many registers at a time.
pub const KEYS: u64 = 3;
/// They move to new registers after this many operations, or this many of unknown outcome. Each of those stays
/// concurrent with all later calls on its key.
pub const OPERATIONS_PER_KEYS_MAX: usize = 300;
pub const UNKNOWN_PER_KEYS_MAX: usize = 8;

/// A write without a response in this time has an unknown outcome.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(5);
/// A client's pause after each call.
pub const CALL_INTERVAL: Duration = Duration::from_millis(20);
/// If a master does not serve again in this time after a fault, the experiment ends.
pub const RECOVERY_TIME_MAX: Duration = Duration::from_secs(120);
/// The time without faults before each fault and after the last, once all masters serve.
pub const QUIET_TIME: Duration = Duration::from_secs(2);
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
