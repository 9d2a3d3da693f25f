use std::borrow::Cow;

use keelstone_machinery::{
    apply,
    field::{Causes, Path},
    gvk::GroupKind,
    meta,
    selector::LabelSelector,
    status::{ApiResult, ApiStatus},
};
use serde_json::{Value, json};

use crate::{PatchRequest, ResourceStore, Scale, WriteHook, WriteRequest, selector_text, update::Owners};

/// A patch sees this if a custom object has no replicas. With 0, a patch that omits them would scale to zero.
const ABSENT_REPLICAS: i32 = i32::MIN;

impl ResourceStore {
    /// The autoscaling/v1 Scale of an object with `spec.replicas`, `status.replicas` and a selector.
    pub async fn get_scale(&self, namespace: &str, name: &str) -> ApiResult<Value> {
        Ok(self.scale_of(self.get(namespace, name, "").await?.value()))
    }

    /// Changes the number of replicas by an update or patch of the Scale.
    ///
    /// # Errors
    /// As an update; 422 for a negative number.
    pub async fn update_scale(
        &self,
        request: &WriteRequest,
        namespace: &str,
        name: &str,
        change: &PatchRequest<'_>,
        hook: &dyn WriteHook,
    ) -> ApiResult<Value> {
        let missing = || ApiStatus::not_found(&self.group_resource, name);
        let make = |current: Option<&Value>| {
            let current = &*self.without_removed_versions(current.ok_or_else(missing)?);
            let mut seen = self.scale_of(current);
            let replicas = |api_version: &str| self.in_version(api_version).unwrap_or(&self.resource).replicas_path();
            meta::set(&mut seen, "managedFields", apply::scale_owners_by_version(current, &replicas));
            let path = self.resource.replicas_path();
            if path.iter().fold(current, |value, name| &value[name]).is_null() {
                seen["spec"]["replicas"] = ABSENT_REPLICAS.into();
            }
            let mut scale = (change.make)(Some(&seen))?;
            self.check_namespace(namespace, &scale)?;
            if scale["spec"]["replicas"] == ABSENT_REPLICAS {
                let path = path.join(".");
                return Err(ApiStatus::bad_request(format!("the spec replicas field \".{path}\" cannot be empty")));
            }
            if !change.apply {
                apply::track_update(
                    &meta::gvk(&seen).into(),
                    Some(&seen),
                    &mut scale,
                    &request.manager,
                    "scale",
                    &self.now(),
                );
            }
            let mut object = self.with_scale(name, current, &scale)?;
            apply::settle_scale_by_version(&mut object, &replicas, &scale);
            Ok(object)
        };
        let request = WriteRequest { subresource: "scale".into(), ..request.clone() };
        let written = self.change_by(&request, (namespace, name), &make, Owners::Settled, hook).await?;
        Ok(self.scale_of(written.object.value()))
    }

    /// Drops the managers of versions that a CRD no longer has: nobody can tell which of their fields holds the replicas.
    fn without_removed_versions<'a>(&self, object: &'a Value) -> Cow<'a, Value> {
        let is_known = |entry: &&Value| self.in_version(meta::api_version(entry)).is_some();
        let (entries, mut object) = (meta::managed_fields(object), Cow::Borrowed(object));
        if self.resource.is_custom() && !entries.iter().all(|entry| is_known(&entry)) {
            meta::set(object.to_mut(), "managedFields", entries.iter().filter(is_known).cloned().collect());
        }
        object
    }

    /// The Scale of an object.
    pub fn scale_of(&self, object: &Value) -> Value {
        show(object, &self.resource.scale(object))
    }

    /// The object with what a Scale says.
    ///
    /// # Errors
    /// 400 for a Scale with another name; 409 for one with another UID; 422 for a number that is not valid.
    pub fn with_scale(&self, name: &str, current: &Value, scale: &Value) -> ApiResult<Value> {
        let given = meta::name(scale);
        if !given.is_empty() && given != name {
            return Err(ApiStatus::bad_request(format!(
                "the name of the object ({given}) does not match the name on the URL ({name})"
            )));
        }
        if !matches!(meta::kind(scale), "" | "Scale") {
            return Err(ApiStatus::bad_request(format!("expected a Scale, got a {}", meta::kind(scale))));
        }
        self.check_uid(name, scale, Some(current))?;
        let replicas = match &scale["spec"]["replicas"] {
            Value::Null => Some(0),
            value => value.as_i64(),
        };
        let mut causes = Causes::new();
        let at = Path::from("spec.replicas");
        match replicas {
            // A custom object's own validation refuses the number, and names the object's field.
            Some(replicas) if (0..=i64::from(i32::MAX)).contains(&replicas) || self.resource.is_custom() => {
                let mut object = current.clone();
                self.resource.set_replicas(&mut object, replicas);
                if !meta::resource_version(scale).is_empty() {
                    meta::set_resource_version(&mut object, meta::resource_version(scale));
                }
                return Ok(object);
            }
            Some(replicas) => causes.invalid(&at, replicas, "must be greater than or equal to 0"),
            None => causes.type_invalid(&at, scale["spec"]["replicas"].clone(), "must be an integer"),
        }
        let kind = GroupKind { group: "autoscaling".into(), kind: "Scale".into() };
        Err(ApiStatus::invalid(&kind, name, causes))
    }
}

impl Scale {
    /// Of an object with `spec.replicas`, `status.replicas` and a selector.
    pub fn of_workload(object: &Value) -> Self {
        let selector = &object["spec"]["selector"];
        // A ReplicationController's is a plain map of labels.
        let is_map = selector.as_object().is_some_and(|map| !map.is_empty() && map.values().all(Value::is_string));
        let selector = if is_map { LabelSelector::from_map(selector).to_string() } else { selector_text(selector) };
        Self {
            replicas: object["spec"]["replicas"].as_i64().unwrap_or(0),
            current_replicas: object["status"]["replicas"].as_i64().unwrap_or(0),
            selector,
        }
    }
}

fn show(object: &Value, scale: &Scale) -> Value {
    let mut metadata = json!({
        "name": meta::name(object),
        "uid": meta::uid(object),
        "resourceVersion": meta::resource_version(object),
        "creationTimestamp": meta::creation_timestamp(object),
    });
    if !meta::namespace(object).is_empty() {
        metadata["namespace"] = meta::namespace(object).into();
    }
    let mut status = json!({"replicas": scale.current_replicas});
    if !scale.selector.is_empty() {
        status["selector"] = scale.selector.as_str().into();
    }
    json!({
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": metadata,
        "spec": {"replicas": scale.replicas},
        "status": status,
    })
}
