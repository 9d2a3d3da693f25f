//! Runs the pods of Jobs until enough of them have succeeded, or too many have failed.

mod backoff;
mod count;
mod finish;
#[doc(hidden)]
pub mod indexes;
pub mod plan;
mod pods;
mod policy;
mod reconcile;
mod work;

pub use reconcile::JobController;
