//! The scheduling plugins, one to a file, in the order in which they run.

mod balanced_allocation;
mod declared_features;
mod dynamic_resources;
mod image_locality;
mod inter_pod_affinity;
mod node_affinity;
mod node_name;
mod node_ports;
mod node_unschedulable;
mod node_volume_limits;
mod pod_topology_spread;
mod resources_fit;
mod scoring_strategy;
mod spread_constraint;
mod taint_toleration;
mod unsupported;
mod volume_binding;
mod volume_restrictions;
mod volume_zone;

use crate::framework::Plugin;

pub(crate) use declared_features::needed_feature;
pub use dynamic_resources::{left_over, shares, useless};
pub use unsupported::UNSUPPORTED;
pub use volume_binding::choices;

/// The plugins that take arguments.
#[derive(Clone, Debug, Default)]
pub struct Arguments {
    pub node_affinity: node_affinity::NodeAffinity,
    pub resources_fit: resources_fit::NodeResourcesFit,
    pub topology_spread: pod_topology_spread::PodTopologySpread,
    pub inter_pod_affinity: inter_pod_affinity::InterPodAffinity,
}

/// The default profile.
pub fn all() -> Vec<Box<dyn Plugin>> {
    with(Arguments::default())
}

pub fn with(arguments: Arguments) -> Vec<Box<dyn Plugin>> {
    vec![
        Box::new(unsupported::Unsupported),
        Box::new(node_name::NodeName),
        Box::new(node_unschedulable::NodeUnschedulable),
        Box::new(taint_toleration::TaintToleration),
        Box::new(arguments.node_affinity),
        Box::new(node_ports::NodePorts),
        Box::new(arguments.resources_fit),
        Box::new(volume_restrictions::VolumeRestrictions),
        Box::new(node_volume_limits::NodeVolumeLimits),
        Box::new(volume_binding::VolumeBinding),
        Box::new(volume_zone::VolumeZone),
        Box::new(arguments.topology_spread),
        Box::new(arguments.inter_pod_affinity),
        Box::new(dynamic_resources::DynamicResources),
        Box::new(declared_features::NodeDeclaredFeatures),
        Box::new(balanced_allocation::BalancedAllocation),
        Box::new(image_locality::ImageLocality),
    ]
}
