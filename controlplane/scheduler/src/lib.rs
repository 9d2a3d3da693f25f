//! The scheduler (kube-scheduler): decides which node each pod runs on.
//!
//! [`schedule`] is pure: from a [`Snapshot`] of the cluster and a pod to a node, by the plugins' filters and
//! scores. [`Rankings`] cache the results for earlier pods, so that the next one costs little, however many
//! nodes there are. Around it are the scheduling queue, a cache that assumes pods on their nodes before the
//! API shows them there, binding, and preemption.
//!
//! Invariant: the requests of the pods on a node never add up to more than it has, also across a change of
//! leader: a leader begins with lists that a quorum confirms, and a pod whose binding has an unknown outcome
//! stays assumed until the outcome is known.

mod affinity;
mod bind;
mod cache;
mod claim;
pub mod constants;
mod devices;
mod drivers;
mod evict;
mod examine;
mod extended;
mod framework;
mod images;
mod journal;
mod judges;
mod meter;
mod node_info;
mod nominations;
mod owners;
mod plugins;
mod pod_info;
mod preemption;
mod profile;
mod queue;
mod ranking;
mod reserve;
mod resources;
mod schedule;
mod scheduler;
mod selectors;
mod shape;
mod snapshot;
mod storage;

pub use devices::{Inventory, Selectors, Taken};
pub use examine::{Examination, examine};
pub use framework::{Group, Judge, Plugin, Refusal};
pub use node_info::NodeInfo;
pub use plugins::all as default_plugins;
pub use pod_info::{HostPort, PodInfo};
pub use preemption::Preemption;
pub use profile::Profile;
pub use resources::{Defaults, Resources, pod_requests};
pub use schedule::{Decision, Rankings, schedule};
pub use scheduler::{SchedulerConfig, run, run_with};
pub use snapshot::Snapshot;
pub use storage::{Objects, Storage};
