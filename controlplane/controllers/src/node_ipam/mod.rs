//! Gives each node that registers without one a range for its pods (`spec.podCIDRs`), which network plug-ins such as Flannel read.
//!
//! Invariant: a range that is given overlaps no range of another node, and none of Services.

mod plan;
mod reconcile;

pub use plan::PodRange;
pub use reconcile::NodeIpam;
