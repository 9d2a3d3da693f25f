//! The node agent (kubelet): runs the pods that are bound to its node, reports their status, and renews the
//! node's lease.
//!
//! `pod::plan` and `pod::status` are pure: they turn a pod, what the runtime shows, and what is remembered
//! into actions and a status. The worker carries the actions out. The container [`Runtime`] is `cri`
//! (containerd), `process` (host processes in namespaces of their own) or `hollow` (pretends; scale tests).

mod act;
mod admit;
mod agent;
mod budget;
pub mod cgroups;
mod checkpoint;
mod claims;
mod config;
pub mod constants;
pub mod containerd;
mod csi;
mod devices;
mod disk;
mod eviction;
mod expand;
mod fields;
pub mod images;
mod lifecycle;
pub mod logs;
mod materials;
mod metrics;
mod mounts;
mod node_events;
mod node_lease;
mod node_status;
mod objects;
mod offer;
mod oom;
mod options;
pub mod overlay;
mod plugins;
pub mod pod;
mod pod_resources;
mod probes;
mod resize;
mod retry;
pub mod runtime;
mod server;
mod shutdown;
mod socket;
mod start;
mod statics;
mod status_manager;
pub mod streams;
mod termination_message;
mod tree;
mod unlisted;
mod volumes;
mod worker;

pub use agent::Agent;
pub use config::{AgentClock, AgentConfig, Capacity, NetworkGate, PolicyCondition, Settings};
pub use eviction::signals::{DEFAULT as EVICTION_DEFAULT, Threshold};
pub use node_status::architecture;
pub use offer::Reserved;
pub use options::{NodeOptions, parse_taint};
#[doc(hidden)]
pub use pod_resources::pb as pod_resources_api;
pub use runtime::{Runtime, RuntimeError};
pub use shutdown::{Logind, Power, ShutdownSettings};

/// Parsers that `sim-tests/fuzz` calls. They are no part of the crate's interface.
#[doc(hidden)]
pub mod parsers {
    pub use crate::{expand::expand, images::credentials::Credentials, materials::env_file, streams::channels};
}
