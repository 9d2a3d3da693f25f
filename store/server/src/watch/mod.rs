//! Watch streams: one session for each stream, one task for each watch on it.
//!
//! Every response of a stream passes one bounded queue, so that a client that does not read holds up its own
//! watches alone, and a progress response follows the events that it covers. Later events must not overtake that
//! response, because clients resume from it. The session therefore holds the stream's watches at one revision until it
//! has queued the response.

mod access;
mod fragment;
mod queue;
mod session;
mod task;
mod tasks;

pub(crate) use access::WatchAccess;
pub(crate) use session::start;
pub(crate) use tasks::Tasks;
