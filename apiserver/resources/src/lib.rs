//! The kinds that are served, one file each: defaults, strategy, validation, selectable fields, columns. Most are data
//! (`kind`).
//! All is pure: objects in, objects or errors out. `all` is the one list of them.

mod address;
mod admissionregistration;
mod all;
mod apiextensions;
mod apiregistration;
mod apps;
mod autoscaling;
mod batch;
pub mod binding;
pub mod budget;
mod certificates;
mod check;
mod client_config;
mod columns;
mod conditions;
pub mod constants;
mod coordination;
mod core;
mod discovery;
mod equal;
mod events;
pub mod eviction;
mod flowcontrol;
mod json;
mod kind;
mod load_balancer;
mod networking;
mod node;
mod pod_spec;
mod policy;
mod rbac;
mod resource;
mod scheduling;
mod storage;
mod storagemigration;
mod strategy;
#[cfg(test)]
mod testing;
mod version;
mod warnings;

pub use all::all;
pub use apiextensions::custom_resource::CustomResource;
pub use apps::{deployment::Deployments, replica_set::ReplicaSets};
pub use autoscaling::scale::SCALE;
pub use coordination::lease::Leases;
pub use core::component_status::{COMPONENT_STATUSES, INFO as COMPONENT_STATUS};
pub use core::config_map::ConfigMaps;
pub use core::endpoints::EndpointsKind;
pub use core::event::Events;
pub use core::namespace::{FINALIZER as NAMESPACE_FINALIZER, Namespaces};
pub use core::node::Nodes;
pub use core::pod::{Pods, is_finished as pod_is_finished};
pub use core::secret::Secrets;
pub use core::service::{Services, gets_node_ports, has_health_port, keep_node_ports};
pub use core::service_account::ServiceAccounts;
pub use core::service_families::settle_families;
pub use discovery::endpoint_slice::EndpointSlices;
pub use flowcontrol::{FlowObject, default_flow_objects};
pub use pod_spec::qos::class as qos_class;
pub use rbac::cluster_role::ClusterRoles;
pub use rbac::cluster_role_binding::ClusterRoleBindings;
pub use rbac::role::Roles;
pub use rbac::role_binding::RoleBindings;
pub use scheduling::priority_class::{PriorityClasses, SYSTEM_CLASSES as SYSTEM_PRIORITY_CLASSES};
