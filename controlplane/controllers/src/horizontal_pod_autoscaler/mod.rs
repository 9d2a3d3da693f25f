//! Keeps the number of a workload's pods in proportion to what they use, or to any other number that is measured.
//!
//! `ask.rs` fetches measurements; `demand.rs` says how many pods they call for, metric by metric; `pace.rs` how fast the
//! number may change; `plan.rs` puts these together and words the status.

mod ask;
pub mod demand;
pub mod pace;
pub mod plan;
mod reconcile;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod upstream;

pub use reconcile::HorizontalPodAutoscalers;
