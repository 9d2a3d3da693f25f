//! Requests for certificates: nodes' requests are approved, the cluster's authority signs approved requests, and old
//! requests go away. The certificates of the API servers are published for the pods that mount them.

mod anchors;
pub mod plan;
mod pods;
mod reconcile;
mod rules;
mod sign;

pub use anchors::AnchorPublisher;
pub use pods::PodCertificateCleaner;
pub use reconcile::CertificateController;
