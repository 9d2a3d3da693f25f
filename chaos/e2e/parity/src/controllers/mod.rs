//! Compares Keelstone's controllers with kube-controller-manager.
//!
//! A [`Program`] creates one workload, and then plays its user, the scheduler and the kubelet. After each step, both
//! clusters must come to rest in the same state.

mod churn;
mod cluster;
mod compare;
mod endpoints;
mod generate;
mod intended;
mod kubelet;
mod program;
mod recorded;
mod rest;
mod run;
mod state;

pub use churn::Churn;
pub use cluster::Cluster;
pub use compare::Clusters;
pub use generate::kind_of;
pub use intended::INTENDED;
pub use program::Program;
pub use recorded::Recorded;
