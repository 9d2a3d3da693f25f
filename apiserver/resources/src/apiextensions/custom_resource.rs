use std::sync::Arc;

use keelstone_custom::Version;
use keelstone_machinery::{ApiResult, ResourceInfo, field::Causes, meta, schema::Schema, validation};
use keelstone_registry::{Column, Resource, Scale, WriteContext};
use serde_json::Value;

use crate::columns;
use crate::json::copy;

/// One version of a kind that clients defined.
pub struct CustomResource {
    version: Arc<Version>,
    /// The resource's definition is being deleted.
    is_terminating: bool,
}

impl CustomResource {
    pub fn new(version: Version, is_terminating: bool) -> Self {
        Self { version: Arc::new(version), is_terminating }
    }
}

impl Resource for CustomResource {
    fn info(&self) -> &'static ResourceInfo {
        self.version.info
    }

    fn schema(&self) -> Schema {
        Schema::custom(self.version.info.gvk(), self.version.clone())
    }

    fn openapi(&self, is_v2: bool) -> Option<Value> {
        Some(self.version.openapi(is_v2))
    }

    fn check_defaults(&self, object: &Value) -> ApiResult<()> {
        self.version.check_defaults(object)
    }

    fn default(&self, object: &mut Value) {
        self.version.default(object);
    }

    /// The schema may be newer than the object. One of another version is left for its conversion.
    fn restore(&self, object: &mut Value) {
        if meta::gvk(object) == self.version.info.gvk() {
            // What would be refused in a request must not fail a read.
            let _ = self.schema().prune(object);
            self.version.default(object);
        }
    }

    fn is_served(&self) -> bool {
        self.version.is_served
    }

    fn refuses_new(&self) -> Option<&str> {
        self.is_terminating.then_some("create not allowed while custom resource definition is terminating")
    }

    fn deprecation(&self) -> Option<&str> {
        self.version.deprecation.as_deref()
    }

    fn prepare_for_create(&self, _: &WriteContext, object: &mut Value) {
        if let Some(object) = object.as_object_mut().filter(|_| self.version.has_status()) {
            object.remove("status");
        }
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        if context.subresource == "status" {
            // A null in place of no status changes nothing. In place of a status, it is left to validation.
            let status = new.get("status").filter(|status| !(status.is_null() && old["status"].is_null())).cloned();
            // Nothing else changes, not even a label.
            let (owners, version) = (new["metadata"]["managedFields"].take(), meta::resource_version(new).to_owned());
            new.clone_from(old);
            meta::set(new, "managedFields", owners);
            meta::set_resource_version(new, &version);
            match (status, new.as_object_mut()) {
                (Some(status), Some(new)) => drop(new.insert("status".into(), status)),
                (None, Some(new)) => drop(new.remove("status")),
                _ => {}
            }
        } else if self.version.has_status() {
            copy(new, old, "status");
        }
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        self.version.check_new(object, causes);
    }

    fn validate_again(&self, context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        self.version.check_update(new, old, context.subresource == "status", causes);
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        validation::finalizer_warnings(new, old)
    }

    fn has_generation(&self) -> bool {
        true
    }

    fn generation_changes(&self, new: &Value, old: &Value) -> bool {
        let passed_over = |name: &str| name == "metadata" || (name == "status" && self.version.has_status());
        let (Some(new), Some(old)) = (new.as_object(), old.as_object()) else { return true };
        let differs = |name: &String| !passed_over(name) && new.get(name) != old.get(name);
        new.keys().chain(old.keys()).any(differs)
    }

    fn allows_unconditional_update(&self) -> bool {
        false
    }

    fn has_strict_finalizers(&self) -> bool {
        false
    }

    fn scale(&self, object: &Value) -> Scale {
        let Some(scale) = &self.version.scale else { return Scale::default() };
        let number = |pointer: &str| object.pointer(pointer).and_then(Value::as_i64).unwrap_or(0);
        let selector = scale.selector.as_ref().and_then(|pointer| object.pointer(pointer)?.as_str());
        Scale {
            replicas: number(&scale.replicas),
            current_replicas: number(&scale.current_replicas),
            selector: selector.unwrap_or_default().to_owned(),
        }
    }

    fn replicas_path(&self) -> Vec<&str> {
        self.version.scale.iter().flat_map(|scale| scale.replicas.split('/').skip(1)).collect()
    }

    fn set_replicas(&self, object: &mut Value, replicas: i64) {
        if let Some(scale) = &self.version.scale {
            scale.set_replicas(object, replicas);
        }
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        self.version.field(object, path)
    }

    fn fields(&self) -> &'static [&'static str] {
        self.version.fields
    }

    fn columns(&self) -> &'static [Column] {
        &[]
    }

    fn column_definitions(&self) -> Vec<Value> {
        self.version.columns.definitions().to_vec()
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        self.version.columns.row(object, &|time| columns::since(time, now_unix_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn widgets(subresources: Value) -> CustomResource {
        let names = json!({"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"});
        let definition = json!({"spec": {"group": "a.b"}, "status": {"acceptedNames": names}});
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let version = json!({"name": "v1", "subresources": subresources, "schema": {"openAPIV3Schema": schema}});
        CustomResource::new(Version::read(&definition, &version), false)
    }

    #[test]
    fn the_status_is_apart_if_it_has_a_subresource() {
        let old = json!({"metadata": {"name": "a"}, "spec": {"a": 1}, "status": {"b": 1}});
        let given = json!({"metadata": {"name": "a", "labels": {"c": "d"}}, "spec": {"a": 2}, "status": {"b": 2}});
        let updated = |kind: &CustomResource, subresource: &str| {
            let (context, mut new) =
                (WriteContext { subresource: subresource.into(), ..Default::default() }, given.clone());
            kind.prepare_for_update(&context, &mut new, &old);
            new
        };
        let (with, without) = (widgets(json!({"status": {}})), widgets(json!({})));
        assert_eq!(updated(&with, "")["status"]["b"], 1);
        assert_eq!(updated(&without, ""), given);
        let status = updated(&with, "status");
        assert_eq!((&status["spec"]["a"], &status["status"]["b"]), (&json!(1), &json!(2)));
        assert!(status["metadata"]["labels"].is_null());
        assert!(without.generation_changes(&status, &old) && !with.generation_changes(&status, &old));
    }

    #[test]
    fn replicas_are_where_the_definition_says() {
        let scale = json!({"specReplicasPath": ".spec.a.count", "statusReplicasPath": ".status.count", "labelSelectorPath": ".status.s"});
        let kind = widgets(json!({"scale": scale}));
        let mut object = json!({"status": {"count": 2, "s": "a=b"}});
        kind.set_replicas(&mut object, 3);
        assert_eq!(kind.scale(&object), Scale { replicas: 3, current_replicas: 2, selector: "a=b".into() });
    }
}
