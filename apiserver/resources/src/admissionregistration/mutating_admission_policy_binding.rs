use keelstone_machinery::ResourceInfo;

use super::{GROUP, policy};
use crate::json::at;
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "MutatingAdmissionPolicyBinding",
    plural: "mutatingadmissionpolicybindings",
    singular: "mutatingadmissionpolicybinding",
    categories: &["api-extensions"],
    ..strategy::CLUSTER_WIDE
};

/// MutatingAdmissionPolicyBinding, admissionregistration.k8s.io/v1.
pub static MUTATING_ADMISSION_POLICY_BINDINGS: Kind = Kind {
    revised: Some("spec"),
    unconditional_update: false,
    default: policy::default_binding,
    check: |object, causes| {
        policy::check_binding(object, causes);
        policy::check_mutable(causes, "spec.matchResources", at(object, "spec.matchResources"));
    },
    ..Kind::new(&INFO, policy::BINDING_COLUMNS, policy::binding_row)
};
