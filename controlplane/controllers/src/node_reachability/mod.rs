//! Finds dead workers within seconds, so that Services stop sending traffic to them long before they are NotReady.
//!
//! The leader dials the port of each agent. A machine that lives answers, if only by refusing; one that answered before
//! and is now silent, while the others answer, gets the condition [`plan::UNREACHABLE`]. The controllers of endpoints and
//! of load balancers act on that condition. Readiness, taints and evictions do not.

mod dial;
pub mod plan;
mod probes;
mod reconcile;

pub(crate) use reconcile::NodeReachability;
