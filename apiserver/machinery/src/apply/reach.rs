//! The fields that a write to a resource or subresource can change, and therefore own.

use super::fields::{Element, FieldSet};
use crate::schema::Schema;

/// A write to the status of these built-in kinds leaves their metadata unchanged.
const FIXED_METADATA: [&str; 11] = [
    "APIService",
    "CSINode",
    "DeviceTaintRule",
    "FlowSchema",
    "PodCertificateRequest",
    "PriorityLevelConfiguration",
    "ResourceClaim",
    "ServiceCIDR",
    "StorageVersionMigration",
    "ValidatingAdmissionPolicy",
    "VolumeAttachment",
];

/// Whether a write to this subresource cannot change labels, annotations, finalizers and owners.
pub fn keeps_metadata(schema: &Schema, subresource: &str) -> bool {
    match subresource {
        "status" => schema.is_custom() || FIXED_METADATA.contains(&schema.gvk().kind.as_str()),
        other => other == "resize" || other == "ephemeralcontainers",
    }
}

/// The paths that a write does not reach, apart from [`keeps_metadata`].
fn out_of_reach(schema: &Schema, subresource: &str) -> &'static [&'static [&'static str]] {
    match (if schema.is_custom() { "" } else { schema.gvk().kind.as_str() }, subresource) {
        ("CertificateSigningRequest", "") => &[&["spec"], &["status"]],
        ("CertificateSigningRequest", "status") => &[&["spec"], &["status", "conditions"]],
        ("CertificateSigningRequest", "approval") => &[&["spec"], &["status", "certificate"]],
        ("Deployment", "status") => &[&["spec"], &["metadata", "labels"]],
        ("Pod", "status") => &[&["spec"], &["metadata", "ownerReferences"], &["metadata", "deletionTimestamp"]],
        (_, "status") => &[&["spec"], &["data"]],
        (_, "" | "finalize") if schema.has_status() => &[&["status"]],
        _ => &[],
    }
}

pub fn owned_by_writes(schema: &Schema, subresource: &str, mut set: FieldSet) -> FieldSet {
    out_of_reach(schema, subresource).iter().for_each(|path| remove(&mut set, path));
    // In Kubernetes, a write to a pod's other subresources owns all that it sends.
    if subresource == "status" && keeps_metadata(schema, subresource) {
        remove(&mut set, &["metadata"]);
    }
    set
}

fn remove(set: &mut FieldSet, path: &[&str]) {
    let Some((name, rest)) = path.split_first() else { return };
    let field = Element::Field((*name).to_owned());
    if let Some(below) = set.children.get_mut(&field).filter(|_| !rest.is_empty()) {
        remove(below, rest);
        if !below.is_empty() {
            return;
        }
    }
    set.children.remove(&field);
}
