use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use keelstone_client::Client;
use keelstone_env::Env;
use tokio::time::Instant;

use crate::constants::OTHERS_WRITE_SLACKS;

/// The wall clock in whole seconds, as the API keeps times.
pub fn now(env: &Env) -> Timestamp {
    let since = env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_second(i64::try_from(since.as_secs()).unwrap_or(i64::MAX)).unwrap_or_default()
}

/// The moment from which a wait that began at `since` counts. A fenced leader outlasts an outage of the API, in which
/// nobody could report, so the wait begins again at the end of the outage, as it would under a new leader.
pub(crate) fn counted_from(client: &Client, since: Instant) -> Instant {
    client.guard().and_then(|guard| guard.stable_since()).map_or(since, |stable| stable.max(since))
}

/// The time to wait for a write of somebody else: `usual`, or longer while the store's hardware is slow.
pub(crate) fn wait_for_others(client: &Client, usual: Duration) -> Duration {
    client.guard().map_or(usual, |guard| usual.max(OTHERS_WRITE_SLACKS * guard.slack()))
}

/// The time from `earlier` to `later`; zero if it is not later.
pub fn between(earlier: Timestamp, later: Timestamp) -> Duration {
    let nanos = later.as_nanosecond().saturating_sub(earlier.as_nanosecond());
    Duration::from_nanos(u64::try_from(nanos.max(0)).unwrap_or(u64::MAX))
}

/// The time from an object's field until now; zero if the field is absent.
pub fn age(time: Option<&Time>, now: Timestamp) -> Duration {
    time.map_or(Duration::ZERO, |time| between(time.0, now))
}

/// A whole number of seconds; negative ones count as zero.
pub fn seconds(seconds: impl Into<i64>) -> Duration {
    Duration::from_secs(u64::try_from(seconds.into()).unwrap_or(0))
}
