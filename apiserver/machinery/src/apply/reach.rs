//! The fields that a write to a resource or subresource can change, and therefore own.

use super::fields::{Element, FieldSet};
use crate::schema::Schema;

/// The top-level fields that a write to a subresource does not reach.
fn out_of_reach(schema: &Schema, subresource: &str) -> &'static [&'static str] {
    match subresource {
        "" if schema.has_status() => &["status"],
        "status" => &["spec", "data"],
        _ => &[],
    }
}

pub fn owned_by_writes(schema: &Schema, subresource: &str, mut set: FieldSet) -> FieldSet {
    for name in out_of_reach(schema, subresource) {
        set.children.remove(&Element::Field((*name).to_owned()));
    }
    if subresource == "status" && schema.is_custom() {
        set.children.remove(&Element::Field("metadata".into()));
    } else if subresource == "status" && schema.gvk().kind == "Deployment" {
        set.field("metadata").children.remove(&Element::Field("labels".into()));
    } else if subresource == "status" && schema.gvk().kind == "Pod" {
        set.field("metadata").children.remove(&Element::Field("ownerReferences".into()));
    }
    set
}
