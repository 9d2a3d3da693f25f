//! The create and update strategies: how a kind prepares and validates a new or changed object. Pure: no
//! store, no clock.

use keelstone_machinery::{
    apply,
    field::{Causes, Path},
    meta, validation, zeros,
};
use serde_json::Value;

use crate::{Resource, WriteContext};

/// PrepareForCreate: sets the server's fields on a new object, which has its name, uid and time.
pub fn prepare_new(resource: &dyn Resource, context: &WriteContext, object: &mut Value) {
    for field in ["deletionTimestamp", "deletionGracePeriodSeconds", "selfLink", "resourceVersion"] {
        meta::set(object, field, Value::Null);
    }
    if !resource.info().namespaced {
        meta::set(object, "namespace", Value::Null);
    }
    resource.prepare_for_create(context, object);
    if resource.has_generation() {
        meta::set_generation(object, 1);
    }
}

/// The validation errors of a new object.
pub fn check_new(resource: &dyn Resource, object: &Value) -> Causes {
    let mut causes = Causes::new();
    let rule = |name: &str| resource.validate_name(name);
    validation::object_meta(object, resource.info().namespaced, &rule, &mut causes);
    if resource.has_strict_finalizers() {
        validation::standard_finalizers(object, &mut causes);
    }
    resource.validate(object, &mut causes);
    causes
}

/// PrepareForUpdate: resets on `new` what this request may not change, and increments the generation.
pub fn prepare_change(resource: &dyn Resource, context: &WriteContext, new: &mut Value, old: &Value) {
    keep_system_fields(new, old);
    if apply::keeps_metadata(&resource.schema(), &context.subresource) {
        // Validation refuses it for an APIService.
        let deletion = (resource.info().group != "apiregistration.k8s.io").then_some("deletionTimestamp");
        for key in ["labels", "annotations", "finalizers", "ownerReferences"].into_iter().chain(deletion) {
            meta::set(new, key, old["metadata"][key].clone());
        }
    }
    zeros::spell_like(&resource.schema(), new, old);
    if context.subresource == "status" {
        zeros::omit_in_status(&resource.schema(), new);
    }
    resource.prepare_for_update(context, new, old);
    // A status update does not change the desired state.
    let counts = resource.has_generation() && context.subresource != "status";
    if counts && resource.generation_changes(new, old) {
        meta::set_generation(new, meta::generation(old).saturating_add(1));
    }
}

/// The validation errors of a changed object.
pub fn check_change(resource: &dyn Resource, context: &WriteContext, new: &Value, old: &Value) -> Causes {
    let mut causes = Causes::new();
    validation::object_meta_update(new, old, &mut causes);
    let prefix = meta::generate_name(new);
    if prefix != meta::generate_name(old) {
        let faults = validation::path_segment_name(&format!("{prefix}a"));
        causes.invalid_each(&Path::from("metadata.generateName"), prefix, &faults);
    }
    if resource.has_strict_finalizers() {
        validation::standard_finalizers(new, &mut causes);
    }
    resource.validate_again(context, new, old, &mut causes);
    resource.validate_update_of(context, new, old, &mut causes);
    resource.validate_writer(context, new, Some(old), &mut causes);
    causes
}

/// Keeps the fields that no client may change, and that a client may leave out. A timestamp other than the stored one
/// is ignored: it comes from a copy of the object that was deleted since.
fn keep_system_fields(new: &mut Value, old: &Value) {
    let of = |key: &str| old["metadata"].get(key).cloned().unwrap_or(Value::Null);
    for key in ["uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"] {
        let stored = of(key);
        let wins = key.ends_with("Timestamp") && !stored.is_null();
        if wins || new["metadata"].get(key).is_none_or(|given| given.is_null() || given == "") {
            meta::set(new, key, stored);
        }
    }
    meta::set(new, "generation", of("generation"));
    meta::set(new, "selfLink", Value::Null);
}
