//! The leader's work: heartbeats, ReadIndex for linearizable reads, and lease expiry.

pub(crate) mod follow;
pub(crate) mod heartbeat;
pub(crate) mod leadership;
pub(crate) mod lease_clocks;
pub(crate) mod lease_expiry;
pub(crate) mod reads;
pub(crate) mod request_time;
pub(crate) mod silence;
pub(crate) mod status;
