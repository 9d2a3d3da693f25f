//! The leader, and the work that only a leader may do: confirm reads and end leases.

pub(crate) mod asked;
pub(crate) mod follow;
pub(crate) mod leadership;
pub(crate) mod lease_clocks;
pub(crate) mod lease_expiry;
pub(crate) mod reads;
pub(crate) mod silence;
pub(crate) mod status;
