//! The core group, v1.

pub mod component_status;
pub mod config_map;
mod container_status;
pub mod endpoints;
pub mod event;
pub mod limit_range;
pub mod namespace;
pub mod node;
pub mod persistent_volume;
pub mod persistent_volume_claim;
pub mod pod;
mod pod_debug;
mod pod_resize;
mod pod_row;
mod pod_status;
pub mod pod_template;
mod pod_update;
pub mod replication_controller;
pub mod resource_quota;
pub mod secret;
pub mod service;
pub mod service_account;
pub mod service_families;
mod service_validation;
