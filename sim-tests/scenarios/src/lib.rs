//! Scenarios: the product's own code on the simulated world, under load and faults that a seed decides, and
//! the invariants that must hold whatever happened.
//!
//! A run has three parts: load under faults (safety), all faults repaired (heal), everything must come to
//! rest and agree (liveness). One seed per OS process; the same seed and binary give the same event hash.

// The operator's steps are deeply nested futures.
#![recursion_limit = "256"]

mod batch;
mod bugs;
mod clock;
pub mod constants;
mod effort;
mod faults;
mod hardware;
mod leaders;
mod lifecycle;
mod log;
mod member;
mod model;
mod node_network;
mod operator;
mod options;
mod plan;
mod points;
mod report;
mod run;
mod scratch;
mod shrink;
mod simulation;
mod stack;
mod store;
mod subject;
mod subscriber;
mod trace;

pub use batch::{Batch, Batched};
pub use bugs::{Defect, Finding, Hunt};
pub use options::{Options, Plant, Scenario};
pub use plan::Plan;
pub use report::Report;
pub use run::{Ended, run};
pub use shrink::{Shrunk, shrink, shrink_plan, write_case};
pub use subject::Subject;
