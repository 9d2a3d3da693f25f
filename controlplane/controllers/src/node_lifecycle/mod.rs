//! Notices nodes that no longer report, and taints nodes by their conditions.

pub mod plan;
mod reconcile;
pub mod zones;

pub(crate) use reconcile::LEASES;
pub use reconcile::{NodeLifecycle, NodeLifecycleConfig};
