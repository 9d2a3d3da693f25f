//! Bounds and periods of this crate.

/// A response body that is not a watch or a log may be this large.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// One watch event (one line) may be this large: the API server's largest object, encoded in JSON, with room.
pub const WATCH_LINE_BYTES_MAX: usize = 16 << 20;
/// Objects asked for in one page of a list.
pub const LIST_PAGE_ITEMS: u32 = 500;
/// If a page is too large, the next try asks for this many times fewer objects.
pub const LIST_PAGE_SHRINK: u32 = 8;
/// A request that is not a watch ends after this long, whatever happens.
pub const REQUEST_MS_MAX: u64 = 30_000;
/// A watch without any event or bookmark for this long is taken for dead. The API server sends a bookmark
/// each minute.
pub const WATCH_IDLE_MS_MAX: u64 = 95_000;
/// Dialling and the TLS handshake together.
pub const CONNECT_MS_MAX: u64 = 1_500;
/// Once a distant master has accepted the TCP connection, the handshake and a probe have at least this multiple of that time.
pub(crate) const CONNECT_ROUND_TRIPS: u32 = 8;
/// Without HTTP/2 pings a read that is unanswered for this long is tried on the next master.
pub const READ_ATTEMPT_MS_MAX: u64 = 12_000;
/// The interval between HTTP/2 pings ...
pub const PING_INTERVAL_MS: u64 = 1_000;
/// ... and a peer that does not answer it in this time is taken for frozen.
pub const PING_TIMEOUT_MS: u64 = 1_500;
/// Idle HTTP/1.1 connections kept to one master.
pub const IDLE_CONNECTIONS_MAX: usize = 16;
/// Open requests on one HTTP/2 connection; a further one gets another connection. kube-apiserver allows this number, and RFC 9113 asks
/// every server to allow no fewer.
pub const STREAMS_PER_CONNECTION_MAX: usize = 100;
/// HTTP/2 connections to one master. When all their streams are taken, a request goes to the next master, or fails.
pub const HTTP2_CONNECTIONS_MAX: usize = 32;
/// Rounds over all masters before a request that reached none of them fails.
pub const ROUNDS_MAX: usize = 2;
/// The pause between two rounds.
pub const ROUND_PAUSE_MS: u64 = 200;
/// The most repetitions of a request that is answered with 429.
pub const THROTTLE_RETRIES_MAX: u32 = 5;
/// The most repetitions of a write that a barrier of its own term has stopped.
pub const FENCED_RETRIES_MAX: u32 = 5;
/// The least time between two writes of a lease that do not wait for the retry period: barriers, and early take-overs.
pub const LEASE_WRITE_PAUSE_MS: u64 = 50;
/// The longest pause that a 429's Retry-After is honoured for, and the most that backoff adds to it.
pub const RETRY_AFTER_S_MAX: u64 = 10;
/// Objects remembered for having been mended, or for being unreadable. Beyond it every update reads its object first.
pub const ODD_OBJECTS_MAX: usize = 10_000;
/// Events that one subscriber of a store may be behind before it is told to resync.
pub const SUBSCRIPTION_EVENTS_MAX: usize = 4_096;
/// The time that a store has to show what a read past it has shown.
pub const CONFIRM_MS_MAX: u64 = 1_000;
/// Informer back-off after a failed list or watch.
pub const RELIST_BACKOFF_MS_MIN: u64 = 200;
pub const RELIST_BACKOFF_MS_MAX: u64 = 5_000;
/// A watch asks the server to end it after this many seconds, plus up to as many again at random.
pub const WATCH_TIMEOUT_S_MIN: u64 = 300;
/// A watch is replaced by a short one when a reader waits for a newer version and no event has come for this long.
pub const WATCH_QUIET_MS: u64 = 50;
/// The time-out of that watch. Ours send a bookmark at once, other API servers two seconds before the watch ends.
pub const SHORT_WATCH_TIMEOUT_S: u64 = 3;
/// Events waiting to be written to the API; more are dropped (and counted).
pub const EVENT_QUEUE_MAX: usize = 1_000;
/// Different events remembered for aggregation.
pub const EVENT_SERIES_MAX: usize = 4_096;
/// An event repeated within this time raises the count of the first instead of making another.
pub const EVENT_SERIES_S_MAX: u64 = 600;
/// Different messages of one object and reason that get Events of their own; further ones share one.
pub const EVENT_MESSAGES_MAX: usize = 9;
/// Further writes for one object and reason: this number at once, and then one in this time.
pub const EVENT_BURST_MAX: u32 = 25;
pub const EVENT_REFILL_S: u64 = 300;
/// A caller that gave up after this long without an answer makes the transport leave that master.
pub const FROZEN_SUSPECT_MS: u64 = 5_000;
/// HTTP/2 flow control: what one response, and all of a connection, may have under way.
pub const STREAM_WINDOW_BYTES: u32 = 4 << 20;
pub const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// The interval between probes of the current master's /readyz, if there is a choice of masters.
pub const PROBE_INTERVAL_MS: u64 = 2_000;
pub const PROBE_TIMEOUT_MS: u64 = 2_000;
/// The interval between probes of a preferred master while requests go to another, and the time that requests at that
/// other have to end after the return.
pub(crate) const RETURN_INTERVAL_MS: u64 = 250;
/// The number of failed probes in a row after which the transport fails over to another master.
pub const PROBE_FAILURES_MIN: u32 = 2;
/// The time that open requests have after the list of masters has changed. Then their connections are closed, so that
/// watches begin anew at a master that is probed.
pub(crate) const FORMER_MASTERS_GRACE_MS: u64 = 5_000;
