//! Tells each node for how long it may keep Secrets and ConfigMaps that it has read: the larger the cluster, the longer.
//! Kubelets that cache these objects instead of watching them read it; without it they would keep them for a minute.

mod plan;
mod reconcile;

pub use reconcile::NodeTtl;
