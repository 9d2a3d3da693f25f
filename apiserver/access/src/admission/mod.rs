//! The built-in admission plugins, and admission policies: they mutate and validate objects beyond their
//! kind's own rules.

mod account;
mod always_pull;
mod chain;
mod claim_resize;
mod config;
mod default_class;
mod devices;
mod event_rate;
mod external_ips;
mod in_use;
mod ingress_proxy;
mod limit_range;
pub mod matching;
mod namespace;
mod node;
mod notes;
mod pod_defaults;
mod pod_resize;
mod pod_security;
pub mod policy;
mod rbac;
mod review;
mod rounds;
mod runtime_class;
mod signers;
mod topology;
pub mod versions;

pub use chain::{Admission, Operation, Request};
pub use config::{AdmissionConfig, OptionalPlugins};
pub use event_rate::EventLimits;
pub use notes::Notes;
pub use pod_security::{AUDIT_VIOLATIONS, Exemptions, Level, PodSecurityConfig, Policy, Standard, Version};
pub use rounds::Rounds;

#[cfg(test)]
mod testing {
    use super::Request;

    /// Somebody creates an object of the core group in the namespace `n`.
    pub fn request(resource: &str, name: &str) -> Request {
        Request { resource: resource.into(), namespace: "n".into(), name: name.into(), ..Request::default() }
    }
}
