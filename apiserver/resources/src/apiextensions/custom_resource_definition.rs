use base64::prelude::{BASE64_STANDARD, Engine};
use keelstone_custom::definition::{self, is_established};
use keelstone_machinery::{
    ResourceInfo, SubresourceInfo,
    field::{Causes, Path},
    meta,
};
use keelstone_registry::{Column, Resource, WriteContext, newly_found};
use serde_json::{Value, json};

use crate::columns::{self, cell, column, wide};
use crate::json::{at, copy, flag, is_empty, items, set, text};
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

const CA_BUNDLE: &str = "spec.conversion.webhook.clientConfig.caBundle";

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Scope", "string", "Whether the objects belong to a namespace or to the cluster."),
    column("Versions", "string", "The versions that clients can use."),
    columns::CREATED_AT,
    wide("Group", "string", "The API group of the objects."),
    wide("Kind", "string", "The kind of the objects."),
    wide("ShortNames", "string", "Other names of the resource."),
    wide("Established", "boolean", "Whether the objects are served."),
];

/// CustomResourceDefinition, apiextensions.k8s.io/v1.
pub struct CustomResourceDefinitions;

impl Resource for CustomResourceDefinitions {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn default(&self, object: &mut Value) {
        definition::default(object);
        if is_empty(object, "status.storedVersions") {
            definition::note_stored_version(object);
        }
    }

    fn prepare_for_create(&self, _: &WriteContext, object: &mut Value) {
        set(object, "status", json!({"acceptedNames": {"kind": "", "plural": ""}, "conditions": []}));
        definition::note_stored_version(object);
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        if context.subresource == "status" {
            copy(new, old, "spec");
            self.default(new);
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
        newly_found(definition::check_all, new, old, causes);
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        definition::warnings(new, old)
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        definition::check_update(new, old, causes);
        // Without its CA, the webhook cannot be called, and the existing objects cannot be read.
        if is_established(old) && has_invalid_ca(new) && !has_invalid_ca(old) {
            let at = Path::from("spec.conversion.webhookClientConfig.caBundle");
            causes.invalid(&at, text(new, CA_BUNDLE), "must contain a certificate in PEM format");
        }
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
        let label =
            |one: &Value| format!("{}{}", text(one, "name"), if flag(one, "storage") { "(storage)" } else { "" });
        let mut versions: Vec<_> =
            items(object, "spec.versions").iter().filter(|one| flag(one, "served")).map(label).collect();
        versions.sort();
        let short_names: Vec<_> = items(object, "spec.names.shortNames").iter().filter_map(Value::as_str).collect();
        vec![
            columns::name(object),
            cell(object, "spec.scope"),
            versions.join(",").into(),
            columns::created_at(object),
            cell(object, "spec.group"),
            cell(object, "spec.names.kind"),
            short_names.join(",").into(),
            is_established(object).into(),
        ]
    }
}

fn has_invalid_ca(definition: &Value) -> bool {
    let bundle = BASE64_STANDARD.decode(text(definition, CA_BUNDLE)).unwrap_or_default();
    !bundle.is_empty() && !keelstone_pki::certificates_lossy(&bundle).iter().any(Result::is_ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_error_is_kept_and_hides_no_new_one() {
        let stored = [json!({"$schema": "x"}), json!({"additionalItems": {}}), json!({"not": {"default": false}})];
        let changes = [
            (json!({"type": "string", "x-kubernetes-validations": [{"rule": "1 < 2"}]}), true),
            (json!({"type": "string", "x-kubernetes-validations": [{"rule": "("}]}), false),
            (json!({"type": "string", "default": 1}), false),
        ];
        for mut schema in stored {
            schema["type"] = "object".into();
            let mut with = |field: &Value| {
                schema["properties"] = json!({"a": field});
                json!({"spec": {"versions": [{"name": "v1", "storage": true, "schema": {"openAPIV3Schema": schema}}]}})
            };
            for (field, is_accepted) in &changes {
                let (new, old, mut causes) = (with(field), with(&json!({"type": "string"})), Causes::new());
                CustomResourceDefinitions.validate_again(&WriteContext::default(), &new, &old, &mut causes);
                assert_eq!(causes.is_empty(), *is_accepted, "{new}: {:?}", causes.list());
            }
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
