//! The group `flowcontrol.apiserver.k8s.io`, v1.

mod defaults;
pub mod flow_schema;
pub mod priority_level_configuration;
mod rules;

use keelstone_machinery::meta;
use keelstone_registry::WriteContext;
use serde_json::Value;

pub use defaults::{FlowObject, default_flow_objects};

/// A write to the status also ignores the metadata that other kinds check.
fn keep_metadata(context: &WriteContext, new: &mut Value, old: &Value) {
    for key in ["uid", "generateName", "deletionGracePeriodSeconds"].iter().filter(|_| context.subresource == "status")
    {
        meta::set(new, key, old["metadata"][key].clone());
    }
}
