//! `keelstone test`: searches for the faults under which somebody's unchanged operator goes wrong.
//!
//! `spec` reads the test's file, `shipped` adapts its manifests, `image` unpacks its image, and `init` writes a first one.
//! `run` is one run, with a throwaway cluster and a proxy between it and the operator; its
//! result is a `Recording`. The rest is pure: `baseline` learns from undisturbed runs and judges others, `plans` derives
//! faults from a recording, `search` runs, confirms and shrinks plans, `report` writes JUnit XML and HTML.
//!
//! Invariant: the proxy does nothing that Kubernetes' contract forbids an API server, a network or a machine.

mod baseline;
pub mod constants;
mod fault;
mod fields;
mod image;
mod init;
mod plans;
mod recording;
pub mod report;
pub mod run;
mod search;
mod shipped;
mod spec;

pub use baseline::Baseline;
pub use fault::{Fault, Kind, Plan, Point};
pub use init::first_test;
pub use recording::{Recording, Violation};
#[allow(deprecated)]
pub use search::search;
pub use search::{Finding, Job, Outcome, Results, Runner, Search, Verdict, investigate};
pub use spec::{Spec, duration};
