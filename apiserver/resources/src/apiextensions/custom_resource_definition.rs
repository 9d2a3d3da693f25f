use keelstone_custom::definition;
use keelstone_machinery::{field::Causes, meta, ResourceInfo, SubresourceInfo};
use keelstone_registry::{newly_wrong, Column, Resource, WriteContext};
use serde_json::{json, Value};

use crate::columns;
use crate::json::{at, copy, is_empty, set};
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "apiextensions.k8s.io",
    kind: "CustomResourceDefinition",
    plural: "customresourcedefinitions",
    singular: "customresourcedefinition",
    short_names: &["crd", "crds"],
    categories: &["api-extensions"],
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("apiextensions.k8s.io", "v1", "CustomResourceDefinition")];

static COLUMNS: &[Column] = &[columns::NAME, columns::CREATED_AT];

/// CustomResourceDefinition, apiextensions.k8s.io/v1.
pub struct CustomResourceDefinitions;

impl Resource for CustomResourceDefinitions {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn default(&self, object: &mut Value) {
        definition::default(object);
    }

    fn prepare_for_create(&self, _: &WriteContext, object: &mut Value) {
        set(object, "status", json!({"acceptedNames": {"kind": "", "plural": ""}, "conditions": []}));
        definition::note_stored_version(object);
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        if context.subresource == "status" {
            copy(new, old, "spec");
            if is_empty(new, "status.storedVersions") {
                definition::note_stored_version(new);
            }
        } else {
            copy(new, old, "status");
            definition::note_stored_version(new);
        }
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        definition::check(object, causes);
    }

    fn validate_again(&self, context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        if context.subresource == "status" {
            return definition::check_status(new, causes);
        }
        newly_wrong(self, new, old, causes);
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        definition::warnings(new, old)
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        definition::check_update(new, old, causes);
    }

    fn has_generation(&self) -> bool {
        true
    }

    fn allows_unconditional_update(&self) -> bool {
        false
    }

    fn has_strict_finalizers(&self) -> bool {
        false
    }

    /// A definition is removed only after its custom objects.
    fn deletion_blocked(&self, object: &Value) -> bool {
        let condition = definition::condition(object, "Terminating");
        condition.is_none_or(|condition| condition["status"] != "False")
    }

    fn prepare_for_deletion(&self, object: &mut Value) {
        // It counts what is specified, and the deletion was counted already.
        meta::set_generation(object, meta::generation(object).saturating_sub(1).max(1));
        let mut finalizers = meta::finalizers(object);
        if !finalizers.contains(&definition::FINALIZER) {
            finalizers.push(definition::FINALIZER);
            let finalizers: Vec<String> = finalizers.into_iter().map(str::to_owned).collect();
            meta::set_finalizers(object, &finalizers.iter().map(String::as_str).collect::<Vec<_>>());
        }
        let now = at(object, "metadata.deletionTimestamp").as_str().unwrap_or_default().to_owned();
        let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
        definition::set_condition(object, "Terminating", "True", "InstanceDeletionPending", message, &now);
    }

    fn columns(&self) -> &'static [Column] {
        COLUMNS
    }

    fn row(&self, object: &Value, _: i64) -> Vec<Value> {
        vec![columns::name(object), columns::created_at(object)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_dialect_is_kept_and_hides_no_invalid_rule() {
        let with = |rule: &str| {
            let schema = json!({"type": "object", "$schema": "x", "x-kubernetes-validations": [{"rule": rule}]});
            json!({"spec": {"versions": [{"name": "v1", "storage": true, "schema": {"openAPIV3Schema": schema}}]}})
        };
        for (rule, is_accepted) in [("1 < 2", true), ("(", false)] {
            let mut causes = Causes::new();
            newly_wrong(&CustomResourceDefinitions, &with(rule), &with("true"), &mut causes);
            assert_eq!(causes.is_empty(), is_accepted, "{rule}: {:?}", causes.list());
        }
    }

    #[test]
    fn a_deletion_waits_for_the_objects() {
        let mut object =
            json!({"metadata": {"name": "a", "deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["mine"]}});
        assert!(CustomResourceDefinitions.deletion_blocked(&object));
        CustomResourceDefinitions.prepare_for_deletion(&mut object);
        assert_eq!(meta::finalizers(&object), ["mine", definition::FINALIZER]);
        definition::set_condition(&mut object, "Terminating", "False", "InstanceDeletionCompleted", "", "t");
        assert!(!CustomResourceDefinitions.deletion_blocked(&object));
    }
}
