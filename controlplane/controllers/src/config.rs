use std::fmt;

use crate::{
    load_balancer::LoadBalancerConfig, node_ipam::PodRange, node_lifecycle::NodeLifecycleConfig, pod_gc::PodGcConfig,
};

/// The settings of the controllers; the defaults are those of Kubernetes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ControllersConfig {
    pub node_lifecycle: NodeLifecycleConfig,
    pub pod_gc: PodGcConfig,
    /// PEM text of the certificates that verify the API server; published in each namespace unless empty.
    pub root_ca: String,
    /// The authority that signs certificates for nodes and users; without it none are signed.
    pub authority: Option<AuthorityFiles>,
    pub load_balancer: LoadBalancerConfig,
    /// Without it, Secrets that ask for a service account's token stay empty.
    pub account_key: Option<AccountKey>,
    /// Nodes that register without a range for their pods get a part of each of these.
    pub pod_ranges: Vec<PodRange>,
}

/// The key that signs tokens of service accounts, as PEM text.
#[derive(Clone, PartialEq)]
pub struct AccountKey(pub String);

impl fmt::Debug for AccountKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AccountKey")
    }
}

/// A certificate and its key, as PEM texts.
#[derive(Clone, PartialEq)]
pub struct AuthorityFiles {
    pub certificate: String,
    pub key: String,
}

impl fmt::Debug for AuthorityFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthorityFiles")
    }
}
