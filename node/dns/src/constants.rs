//! Bounds and periods of this crate.

/// The TTL of all answers about the cluster, negative ones included.
pub const TTL_S: u32 = 5;
/// The largest UDP answer to a client without EDNS0 ...
pub const UDP_BYTES_MIN: usize = 512;
/// ... and with it. Packets of this size are not fragmented on usual paths.
pub const UDP_BYTES_MAX: usize = 1232;
/// A larger packet is truncated on receipt, and then refused.
pub const QUESTION_BYTES_MAX: usize = 4096;
/// The longest chain of CNAMEs within the cluster.
pub const ALIASES_MAX: usize = 8;
/// SRV records that are gathered for one question, of all ports times all endpoints. It is more than twice what the largest
/// message holds, so such an answer is truncated anyway.
pub const SRV_RECORDS_MAX: usize = 8_192;

/// Questions read from a socket before other tasks are let in.
pub const UDP_BATCH_QUESTIONS: usize = 64;
/// The kernel's buffer of questions that wait. Its usual size holds fewer than 300, which a busy node exceeds.
pub const UDP_RECEIVE_BYTES: usize = 1 << 20;
/// Connections of one listener at a time; more wait in the kernel's queue.
pub const CONNECTIONS_MAX: usize = 256;
/// Questions of one TCP connection in progress; more wait unread.
pub const CONNECTION_QUESTIONS_MAX: usize = 16;
/// A TCP connection without a question for so long is closed.
pub const CONNECTION_IDLE_MS_MAX: u64 = 10_000;

/// Questions of one UDP socket that wait for resolvers; more are answered with SERVFAIL.
pub const WAITING_QUESTIONS_MAX: usize = 1_000;
/// The time that one resolver has to reply.
pub const RESOLVER_MS_MAX: u64 = 2_000;
/// Resolvers in use; the C library has the same limit.
pub const RESOLVERS_MAX: usize = 3;
/// The number of attempts with fewer resolvers.
pub const TRIES_MIN: usize = 2;
/// The poll interval of the resolvers' file.
pub const RESOLVERS_INTERVAL_MS: u64 = 30_000;

/// Cached replies. When one of the two generations holds half of them, the older one is dropped.
pub const CACHE_REPLIES_MAX: usize = 10_000;
/// The bytes of these replies, by the same rule.
pub const CACHE_BYTES_MAX: usize = 4 << 20;
/// The longest time that a reply is cached ...
pub const CACHE_TTL_S_MAX: u32 = 3_600;
/// ... and a negative one ...
pub const CACHE_NEGATIVE_TTL_S_MAX: u32 = 300;
/// ... and a failure of all resolvers.
pub const CACHE_FAILURE_TTL_S: u32 = 2;

/// Questions wait this long at a start for the first list. Resolvers ask again after 2.5 s (musl) or 5 s (glibc).
pub(crate) const FIRST_LIST_MS_MAX: u64 = 2_000;
/// The interval between two writes of the saved state, if there are changes.
pub const SAVE_INTERVAL_MS: u64 = 30_000;
/// Changes of one kind that are applied under one lock.
pub const CHANGES_BATCH_MAX: usize = 256;
