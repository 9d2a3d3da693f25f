//! The write path from a proposal into the Raft log, and openraft's log storage.

pub(crate) mod gate;
mod gather;
pub(crate) mod log_store;
pub(crate) mod maintenance;
pub(crate) mod outcome;
pub(crate) mod proposer;
pub(crate) mod seed;
#[cfg(test)]
pub(crate) mod suite_test;
