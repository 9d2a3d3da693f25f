//! Time-outs, intervals and bounds.

use std::time::Duration;

/// A master that takes longer to answer counts as down.
pub const ANSWER_TIME_MAX: Duration = Duration::from_millis(800);
/// Over slow links it has this multiple of their round trip, up to the second value.
pub const ANSWER_ROUND_TRIPS: u32 = 3;
pub const SLOW_ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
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
/// On slow hardware it has this multiple of the store's slack, as a request to the API has.
pub const CHECK_SLACKS: u32 = 3;

/// `keelstone status` answers within two seconds on a fast network; the nodes are left out if they take longer.
pub const ASK_TIME_MAX: Duration = Duration::from_millis(1_800);
/// The time for a server's view once another has given one; longer than [`ANSWER_TIME_MAX`].
pub const VIEW_TIME_MAX: Duration = Duration::from_millis(1_400);
/// The time for the first view, which a slow network delays.
pub const FIRST_VIEW_TIME_MAX: Duration = Duration::from_secs(8);
/// After the first view, the time that other servers have for a better one.
pub const BETTER_VIEW_TIME: Duration = Duration::from_millis(200);
/// A longer answer is an error.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;
