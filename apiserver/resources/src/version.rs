use std::sync::Arc;

use async_trait::async_trait;
use keelstone_machinery::{ResourceInfo, field::Causes, meta, status::ApiResult};
use keelstone_registry::{Column, Conversion, Resource, WriteContext};
use keelstone_storage::{Convert, StoredObject};
use serde_json::Value;

/// A second version of a kind that is stored in another one. Its objects are brought into the stored version, and what that
/// one's kind does with them counts; messages name the fields there.
pub struct Version {
    pub info: &'static ResourceInfo,
    pub stored: &'static dyn Resource,
    pub to_stored: fn(&mut Value),
    pub from_stored: fn(&mut Value),
    pub default: fn(&mut Value),
    /// The rules, for an object in the stored version.
    pub check: fn(&Value, &mut Causes),
    /// The errors of a change from the second object to the first.
    pub check_update: fn(&Value, &Value, &mut Causes),
    /// The fields by which objects can be selected, and their names in the stored version, in the same order.
    pub fields: &'static [&'static str],
    pub stored_fields: &'static [&'static str],
}

impl Version {
    fn stored_form(&self, object: &Value) -> Value {
        let mut object = object.clone();
        (self.to_stored)(&mut object);
        object
    }
}

impl Resource for Version {
    fn info(&self) -> &'static ResourceInfo {
        self.info
    }

    fn default(&self, object: &mut Value) {
        (self.default)(object);
    }

    fn conversion(&self) -> Option<Conversion> {
        let stored = self.stored.info();
        let api_version = stored.gvk().api_version();
        let convert = Both { stored: api_version.clone(), to_stored: self.to_stored, from_stored: self.from_stored };
        Some(Conversion { resource: stored.group_resource(), api_version, convert: Arc::new(convert) })
    }

    fn prepare_for_create(&self, context: &WriteContext, object: &mut Value) {
        (self.to_stored)(object);
        self.stored.prepare_for_create(context, object);
        (self.from_stored)(object);
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        (self.check)(&self.stored_form(object), causes);
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        (self.to_stored)(new);
        self.stored.prepare_for_update(context, new, &self.stored_form(old));
        (self.from_stored)(new);
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        (self.check_update)(&self.stored_form(new), &self.stored_form(old), causes);
    }

    fn ttl_s(&self, object: &Value) -> Option<i64> {
        self.stored.ttl_s(&self.stored_form(object))
    }

    fn has_generation(&self) -> bool {
        self.stored.has_generation()
    }

    fn generation_changes(&self, new: &Value, old: &Value) -> bool {
        self.stored.generation_changes(&self.stored_form(new), &self.stored_form(old))
    }

    fn allows_unconditional_update(&self) -> bool {
        self.stored.allows_unconditional_update()
    }

    fn allows_create_on_update(&self) -> bool {
        self.stored.allows_create_on_update()
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        let at = self.fields.iter().position(|field| *field == path)?;
        self.stored.field(&self.stored_form(object), self.stored_fields.get(at)?)
    }

    fn fields(&self) -> &'static [&'static str] {
        self.fields
    }

    fn columns(&self) -> &'static [Column] {
        self.stored.columns()
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        // A Table passes the original, because the conversion may lose what a cell shows.
        if meta::api_version(object) == self.stored.info().gvk().api_version() {
            return self.stored.row(object, now_unix_s);
        }
        self.stored.row(&self.stored_form(object), now_unix_s)
    }
}

/// The way between two versions.
struct Both {
    /// The apiVersion in which objects are stored.
    stored: String,
    to_stored: fn(&mut Value),
    from_stored: fn(&mut Value),
}

#[async_trait]
impl Convert for Both {
    async fn convert(&self, mut objects: Vec<Value>, api_version: &str) -> ApiResult<Vec<Value>> {
        for object in objects.iter_mut().filter(|object| meta::api_version(object) != api_version) {
            let change = if api_version == self.stored { self.to_stored } else { self.from_stored };
            change(object);
            object["apiVersion"] = api_version.into();
        }
        Ok(objects)
    }

    /// A conversion may lose parts of a spec, such as the order of an autoscaler's metrics. The same generation means
    /// that the write has not changed the spec. Nor does a deletion, although it increments the generation.
    fn restore(&self, new: &mut Value, old: &StoredObject) {
        let old = &*old.tree();
        let is_deletion = meta::deletion_timestamp(new).is_some() && meta::deletion_timestamp(old).is_none();
        let is_same = is_deletion || meta::generation(old) > 0 && meta::generation(new) == meta::generation(old);
        if let Some(spec) = old.get("spec").filter(|_| is_same) {
            new["spec"] = spec.clone();
        }
        // A status has no generation. It is unchanged if the conversions alone lead to it.
        if new["status"] != old["status"] {
            let mut converted = old.clone();
            (self.from_stored)(&mut converted);
            (self.to_stored)(&mut converted);
            if new["status"] == converted["status"] {
                new["status"] = old["status"].clone();
            }
        }
    }
}
