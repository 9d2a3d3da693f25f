//! NetworkPolicies: which traffic the pods of this node take and send.
//!
//! They have a table of their own, so that neither they nor Services can hinder the other. [`rules`] reads a policy,
//! [`plan`] says what policies and pods need in the table, [`run`](run()) follows the API.
//!
//! Invariants: what no policy selects is not touched, but no pod sends from an address that is not its own; answers to what
//! was allowed always pass; a pod is reached by its own node, whatever policies say; the [`Gate`] knows whenever policies are
//! not enforced, and lets no pod start without the rules of a policy that is known to select it.

pub mod frame;
mod gate;
mod kernel;
pub mod plan;
pub mod pod;
mod ports;
mod problem;
mod report;
pub mod rules;
mod run;

pub use gate::{Gate, StartingPod};
pub(crate) use ports::Ports;
pub use problem::{Cause, Problem};
pub use report::report;
pub use run::{run, run_on};

/// The source of events about policies.
const COMPONENT: &str = "keelstone-network-policy";
