//! Time-outs, intervals and bounds.

use std::time::Duration;

/// A master that takes longer to answer counts as down.
pub const ANSWER_TIME_MAX: Duration = Duration::from_millis(800);
/// A status is given to all who ask within this time, so that clients cannot multiply the calls between masters.
pub const STATUS_REUSE_TIME: Duration = Duration::from_millis(100);
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);
pub const FILES_INTERVAL: Duration = Duration::from_secs(15);
/// How often a master repeats a check that has passed, if nobody asks. A test write costs each master a sync.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How soon it repeats a check that has failed.
pub const CHECK_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A check that takes longer has failed.
pub const CHECK_TIME_MAX: Duration = Duration::from_secs(6);

/// `keelstone status` must answer within two seconds; the nodes are left out if they take longer.
pub const ASK_TIME_MAX: Duration = Duration::from_millis(1_800);
/// The time for a server's view; longer than [`ANSWER_TIME_MAX`].
pub const VIEW_TIME_MAX: Duration = Duration::from_millis(1_400);
/// After the first view, the time that other servers have for a better one.
pub const BETTER_VIEW_TIME: Duration = Duration::from_millis(200);
/// A longer answer is an error.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;
