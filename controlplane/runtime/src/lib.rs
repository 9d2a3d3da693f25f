//! The building blocks of every controller: a work queue, a runner, shared informers, expectations, and work that
//! runs only while this process leads.
//!
//! Invariants: a key is never reconciled twice at a time; no write goes out once leadership is lost; a
//! controller does not act on a cache that is behind its own writes; a panic costs one key, or one leadership, never
//! the part for good.

pub mod claims;
pub mod constants;
mod controller;
mod defect;
pub mod devices;
mod expectations;
mod informers;
mod leading;
mod metrics;
mod outlived;
mod parts;
pub mod placement;
mod queue;
mod repeats;
mod standby;
mod tasks;
mod trim;
mod yielder;

pub use controller::{Action, Controller, ReconcileError, Reconciler};
#[allow(deprecated, reason = "released")]
pub use defect::{Defect, PutIn};
pub use expectations::Expectations;
pub use informers::SharedInformers;
pub use leading::{LeaderContext, run_elected, run_part, run_when_leader};
pub use metrics::{Level, Metrics};
pub use parts::Parts;
pub use queue::WorkQueue;
pub use standby::Standby;
pub use tasks::Tasks;
pub use yielder::Yielder;
