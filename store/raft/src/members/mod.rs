//! The members of the cluster: changes of the membership, and how a member joins, starts and leaves.

pub(crate) mod autopilot;
pub(crate) mod catch_up;
pub(crate) mod data_dir;
pub(crate) mod describe;
pub(crate) mod discover;
pub(crate) mod features;
pub(crate) mod formation;
pub(crate) mod membership;
pub(crate) mod ownership;
pub(crate) mod presence;
pub(crate) mod recover;
pub(crate) mod reports;
pub(crate) mod rules;
pub(crate) mod start_checks;
pub(crate) mod succession;
