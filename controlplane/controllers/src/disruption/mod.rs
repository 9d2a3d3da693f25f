//! Says how many pods a disruption budget lets go at the moment. The API server spends it when it is asked for evictions.

pub mod plan;
mod reconcile;
mod stale;

pub use reconcile::DisruptionController;
pub(crate) use stale::StaleDisruptions;
