//! Services of type LoadBalancer get addresses of given ranges, and a node that announces them on its network.
//!
//! A node announces what names it in [`plan::ANNOUNCED_BY`] (`node/proxy/src/announce`). That is decided here alone, so no two
//! nodes claim an address, and it stays where it is until its node can no longer serve.

pub mod plan;
pub mod range;
mod reconcile;

pub use range::Range;
pub use reconcile::LoadBalancerController;

/// The Services that are served, and the ranges that their addresses come from.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadBalancerConfig {
    /// Without any range, no Service is served.
    pub ranges: Vec<Range>,
    /// The `loadBalancerClass` of the Services that are served; `None`: the Services without a class.
    pub class: Option<String>,
}
