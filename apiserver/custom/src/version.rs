use keelstone_cel::Rules;
use keelstone_machinery::{
    ApiResult, ApiStatus, ResourceInfo, SubresourceInfo,
    facts::Facts,
    field::{Causes, Path, Step},
    gvk::version_preference,
    kept, meta,
    openapi::SELECTABLE_FIELDS,
    schema::{CustomFields, unknown_fields},
};
use serde_json::{Value, json};

use crate::{
    columns::Columns, configuration, constants::FILLED_VALUES_MAX, defaults, definition::is_established, embedded,
    json_path::JsonPath, lists, openapi, ownership, prune, scale::Scale, schema::Schema, values,
};

const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];
const READ_WRITE: &[&str] = &["get", "patch", "update"];
/// Causes after which rules might be asked about what is not there.
const BLOCKING: [&str; 5] =
    ["FieldValueNotSupported", "FieldValueRequired", "FieldValueTooLong", "FieldValueTooMany", "FieldValueTypeInvalid"];

/// One version of a custom kind, with all that requests for it need.
pub struct Version {
    pub info: &'static ResourceInfo,
    pub is_served: bool,
    pub columns: Columns,
    pub scale: Option<Scale>,
    /// The fields that selectors may ask for beside name and namespace.
    pub fields: &'static [&'static str],
    /// The warning for clients of a deprecated version.
    pub deprecation: Option<String>,
    paths: Vec<Option<JsonPath>>,
    schema: Schema,
    has_defaults: bool,
    facts: Facts,
    rules: Rules,
    /// The schema as it is written, for the OpenAPI documents.
    text: Box<str>,
}

impl Version {
    /// Reads a version of a definition whose names are accepted.
    pub fn read(definition: &Value, version: &Value) -> Self {
        let info = info(definition, version);
        let json = &version["schema"]["openAPIV3Schema"];
        let schema = Schema::read(json);
        let selectable = version["selectableFields"].as_array().into_iter().flatten();
        let selectable: Vec<&str> = selectable.filter_map(|field| field["jsonPath"].as_str()).collect();
        Self {
            is_served: version["served"] == true,
            columns: Columns::read(version),
            scale: Scale::read(&version["subresources"]),
            fields: kept::texts(selectable.iter().map(|path| path.trim_start_matches('.'))),
            deprecation: deprecation(info, definition, version),
            paths: selectable.iter().map(|path| JsonPath::read(path)).collect(),
            facts: ownership::facts(&schema, &info.gvk()),
            rules: Rules::compile(json),
            text: json.to_string().into(),
            has_defaults: defaults::exist(&schema),
            schema,
            info,
        }
    }

    pub fn has_status(&self) -> bool {
        self.info.subresource("status").is_some()
    }

    /// # Errors
    /// 413 if the defaults would make `object` too large to store.
    pub fn check_defaults(&self, object: &Value) -> ApiResult<()> {
        if !self.has_defaults || defaults::fit(&self.schema, object) {
            return Ok(());
        }
        Err(ApiStatus::too_large(&format!("with its defaults the object has more than {FILLED_VALUES_MAX} values")))
    }

    /// Fills in what the schema says of missing values.
    pub fn default(&self, object: &mut Value) {
        defaults::fill(&self.schema, object);
    }

    /// Adds the errors of a new object to those of its metadata, which can keep its rules from being checked.
    pub fn check_new(&self, object: &Value, causes: &mut Causes) {
        values::check(&self.schema, object, None, &Step::Root, causes);
        self.scale.iter().for_each(|scale| scale.check(object, false, causes));
        embedded::check(&self.schema, object, &Path::root(), causes);
        lists::check(&self.schema, object, &Path::root(), causes);
        self.check_rules(object, None, causes);
    }

    /// Errors of an update: of the status alone, if it is one of the subresource `status`.
    pub fn check_update(&self, new: &Value, old: &Value, only_status: bool, causes: &mut Causes) {
        if !only_status {
            values::check(&self.schema, new, Some(old), &Step::Root, causes);
            embedded::check(&self.schema, new, &Path::root(), causes);
        } else if let (Some(status), Some(schema)) = (new.get("status"), self.schema.field("status")) {
            let mut of_status = Causes::new();
            values::check(schema, status, old.get("status"), &Step::Field(&Step::Root, "status"), &mut of_status);
            for mut cause in of_status.into_vec() {
                if !cause.field.starts_with("status") {
                    cause.field = "status".into();
                }
                causes.push(cause);
            }
        }
        self.scale.iter().for_each(|scale| scale.check(new, only_status, causes));
        let mut before = Causes::new();
        lists::check(&self.schema, old, &Path::root(), &mut before);
        if before.is_empty() {
            lists::check(&self.schema, new, &Path::root(), causes);
        }
        self.check_rules(new, Some(old), causes);
    }

    fn check_rules(&self, new: &Value, old: Option<&Value>, causes: &mut Causes) {
        if self.rules.is_empty() {
            return;
        }
        if causes.list().iter().any(|cause| BLOCKING.contains(&cause.reason.as_str())) {
            let detail = "some validation rules were not checked because the object was invalid; correct the existing \
                          errors to complete validation";
            return causes.invalid(&Path::root(), Value::Null, detail);
        }
        let found = self.rules.check(new, old);
        causes.extend(found.causes);
        causes.warn(found.warnings);
    }

    /// The value of a field that selectors may ask for.
    pub fn field(&self, object: &Value, name: &str) -> Option<String> {
        let at = self.fields.iter().position(|field| *field == name)?;
        let found = self.paths[at].as_ref().and_then(|path| path.find(object).first().copied());
        Some(match found {
            None | Some(Value::Null) => String::new(),
            Some(Value::String(text)) => text.clone(),
            Some(other) => other.to_string(),
        })
    }

    /// The schema as the OpenAPI documents show it.
    pub fn openapi(&self, is_v2: bool) -> Value {
        let mut schema = openapi::published(&serde_json::from_str(&self.text).unwrap_or_default(), is_v2);
        if !self.fields.is_empty() {
            let fields: Vec<Value> = self.fields.iter().map(|field| json!({"fieldPath": field})).collect();
            schema[SELECTABLE_FIELDS] = fields.into();
        }
        schema
    }
}

impl CustomFields for Version {
    fn facts(&self) -> &Facts {
        &self.facts
    }

    fn has_status(&self) -> bool {
        Version::has_status(self)
    }

    fn prune(&self, object: &mut Value) -> Result<Vec<String>, String> {
        let (unknown, mut error) = (self.prune_applied(object)?, None);
        embedded::drop_mistyped(&self.schema, object, &Step::Root, &mut error);
        defaults::drop_nulls(&self.schema, object);
        error.map_or(Ok(unknown), Err)
    }

    fn check_configuration(&self, config: &Value) -> Result<(), String> {
        configuration::check(&self.schema, config)
    }

    fn prune_applied(&self, object: &mut Value) -> Result<Vec<String>, String> {
        prune::object(&self.schema, object).map(|paths| unknown_fields(&paths))
    }
}

fn info(definition: &Value, version: &Value) -> &'static ResourceInfo {
    let (spec, names) = (&definition["spec"], &definition["status"]["acceptedNames"]);
    let text = |value: &Value| kept::text(value.as_str().unwrap_or_default());
    let texts = |value: &Value| kept::texts(value.as_array().into_iter().flatten().filter_map(Value::as_str));
    let (group, name, kind) = (text(&spec["group"]), text(&version["name"]), text(&names["kind"]));
    let mut subresources = Vec::new();
    if version["subresources"]["status"].is_object() {
        subresources.push(("status", group, name, kind));
    }
    if version["subresources"]["scale"].is_object() {
        subresources.push(("scale", "autoscaling", "v1", "Scale"));
    }
    let subresources = subresources.into_iter().map(|(name, group, version, kind)| SubresourceInfo {
        name,
        group,
        version,
        kind,
        verbs: READ_WRITE,
    });
    kept::resource(ResourceInfo {
        group,
        version: name,
        kind,
        list_kind: text(&names["listKind"]),
        plural: text(&names["plural"]),
        singular: text(&names["singular"]),
        short_names: texts(&names["shortNames"]),
        categories: texts(&names["categories"]),
        namespaced: spec["scope"] == "Namespaced",
        verbs: VERBS,
        subresources: kept::subresources(subresources.collect()),
    })
}

fn deprecation(info: &ResourceInfo, definition: &Value, version: &Value) -> Option<String> {
    let given = version["deprecationWarning"].as_str().map(str::to_owned);
    let made = || {
        let current = served(definition).into_iter().filter(|other| other["deprecated"] != true);
        let newest = current.filter_map(|other| other["name"].as_str()).max_by_key(|name| version_preference(name));
        let newer = newest.filter(|name| version_preference(name) > version_preference(info.version));
        let advice = newer.map(|name| format!("; use {}/{name} {}", info.group, info.kind)).unwrap_or_default();
        format!("{} {} is deprecated{advice}", info.gvk().api_version(), info.kind)
    };
    (version["deprecated"] == true).then(|| given.unwrap_or_else(made))
}

/// The versions that a definition serves, if its names were accepted once.
pub fn served(definition: &Value) -> Vec<&Value> {
    if !is_established(definition) {
        return Vec::new();
    }
    let versions = definition["spec"]["versions"].as_array().into_iter().flatten();
    versions.filter(|version| version["served"] == true).collect()
}

/// The apiVersion in which a definition has its objects stored.
pub fn stored(definition: &Value) -> String {
    let mut versions = definition["spec"]["versions"].as_array().into_iter().flatten();
    let storage = versions.find(|version| version["storage"] == true).and_then(|version| version["name"].as_str());
    format!("{}/{}", definition["spec"]["group"].as_str().unwrap_or_default(), storage.unwrap_or_default())
}

/// True if a definition is being deleted, and takes no new objects.
pub fn is_terminating(definition: &Value) -> bool {
    meta::deletion_timestamp(definition).is_some()
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::{apply, schema::Schema as Fields};
    use std::sync::Arc;

    use super::*;

    fn version() -> Version {
        let names = json!({"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"});
        let definition =
            json!({"spec": {"group": "example.com", "scope": "Namespaced"}, "status": {"acceptedNames": names}});
        let version = json!({"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
            "selectableFields": [{"jsonPath": ".spec.size"}],
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {
                "spec": {"type": "object", "properties": {
                    "size": {"type": "integer", "default": 1},
                    "max": {"type": "integer"},
                    "ports": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["port"],
                        "items": {"type": "object", "required": ["port"], "properties": {
                            "port": {"type": "integer"}, "name": {"type": "string"}}}}},
                    "x-kubernetes-validations": [{"rule": "!has(self.max) || self.size <= self.max", "message": "too large"}]},
                "status": {"type": "object", "properties": {"ready": {"type": "boolean"}}}}}}});
        Version::read(&definition, &version)
    }

    #[test]
    fn a_new_object_is_checked_by_schema_and_rules() {
        let errors = |spec: Value| {
            let (version, mut object) = (version(), json!({"metadata": {"name": "a"}, "spec": spec}));
            version.default(&mut object);
            let mut causes = Causes::new();
            version.check_new(&object, &mut causes);
            causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect::<Vec<_>>()
        };
        assert_eq!(errors(json!({"max": 2})), [""; 0]);
        assert_eq!(errors(json!({"max": 0})).len(), 1);
        assert!(errors(json!({"max": 0}))[0].contains("too large"));
        let wrong = errors(json!({"size": "x"}));
        assert!(wrong.len() == 2 && wrong[1].contains("some validation rules were not checked"), "{wrong:?}");
        assert_eq!(errors(json!({"ports": [{"port": 1}, {"port": 1}]})).len(), 1);
    }

    #[test]
    fn fields_are_owned_as_the_schema_says() {
        let version = Arc::new(version());
        let schema = Fields::custom(version.info.gvk(), version.clone());
        let config = |name: &str, port: i64| {
            json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"},
                "spec": {"ports": [{"port": port, "name": name}]}})
        };
        let now = "2026-01-01T00:00:00Z";
        let one = apply::apply(&schema, None, &config("x", 1), "one", false, "", now).unwrap();
        let both = apply::apply(&schema, Some(&one), &config("y", 2), "two", false, "", now).unwrap();
        assert_eq!(both["spec"]["ports"], json!([{"port": 1, "name": "x"}, {"port": 2, "name": "y"}]));
        let conflict = apply::apply(&schema, Some(&both), &config("z", 1), "two", false, "", now).unwrap_err();
        assert!(conflict.message.contains(".spec.ports[port=1].name"), "{}", conflict.message);
        assert_eq!(version.field(&json!({"spec": {"size": 3}}), "spec.size").as_deref(), Some("3"));
        assert_eq!(version.field(&json!({}), "spec.other"), None);
        assert_eq!(version.openapi(false)[SELECTABLE_FIELDS], json!([{"fieldPath": "spec.size"}]));
    }
}
