//! Runs the pods of Jobs until enough of them have succeeded, or too many have failed.

mod count;
mod finish;
#[doc(hidden)]
pub mod indexes;
pub mod plan;
mod pods;
mod reconcile;

pub use reconcile::JobController;
