//! Deletes bootstrap tokens that have expired, and signs the ConfigMap `kube-public/cluster-info` with the others: by this
//! signature a joining node recognises the cluster.

mod plan;
mod reconcile;

pub use reconcile::BootstrapTokens;
