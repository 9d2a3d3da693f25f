//! The controllers of the control plane, one folder each: `plan.rs` decides, purely, what is to be written;
//! `reconcile.rs` reads caches and writes.
//!
//! Invariants: they act only under leadership; replicas never exceed what is asked for plus surge; a live
//! owner's dependents are never collected; when nothing changes, nothing is written.

pub mod attach;
mod bootstrap_tokens;
mod certificates;
pub mod clusterrole_aggregation;
pub mod common;
mod config;
pub mod constants;
pub mod cronjob;
pub mod daemonset;
pub mod deployment;
pub mod device_eviction;
pub mod disruption;
pub mod endpoints;
pub mod endpointslice;
pub mod endpointslice_mirroring;
pub mod garbage_collector;
pub mod horizontal_pod_autoscaler;
pub mod job;
mod keys;
pub mod load_balancer;
pub mod manifests;
pub mod namespace;
pub mod node_ipam;
pub mod node_lifecycle;
pub mod node_reachability;
mod node_ttl;
pub mod pod_gc;
pub mod policy_status;
pub mod replicaset;
pub mod replicationcontroller;
pub mod resource_claims;
pub mod resource_quota;
pub mod root_ca;
mod run;
mod selection;
pub mod service_cidr;
pub mod serviceaccount;
pub mod statefulset;
pub mod storage_migration;
pub mod taint_eviction;
mod token_secrets;
pub mod volumes;

pub use config::{AccountKey, AuthorityFiles, ControllersConfig};
pub use keys::{KeyFiles, Keys};
pub use run::{run, run_following, run_selected, run_with};
pub use selection::{Choice, Selection};
