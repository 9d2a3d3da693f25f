//! Definitions of types.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::facts::{Facts, FieldFacts, ListType, Shape, TypeFacts, TypeId};
use crate::gvk::GroupVersionKind;
use crate::resource_info::ResourceInfo;

use super::SELECTABLE_FIELDS;
use super::docs::{self, TypeDocs};

/// The version of the document that a definition is for; the two refer to types and describe references differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V2,
    V3,
}

pub(super) const PATCH: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Patch";
const TIME: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Time";
const MICRO_TIME: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime";
const DURATION: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Duration";
const FIELDS: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.FieldsV1";
const QUANTITY: &str = "io.k8s.apimachinery.pkg.api.resource.Quantity";
const INT_OR_STRING: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";
const RAW: &str = "io.k8s.apimachinery.pkg.runtime.RawExtension";

/// The fields that each kind has, and their descriptions for the case that nothing else describes them.
const TYPE_META: [(&str, &str); 2] = [
    ("apiVersion", "Group and version of the schema that this object follows, as group/version."),
    ("kind", "The kind of this object, in CamelCase. It cannot be changed."),
];

impl Version {
    pub fn reference(self, name: &str) -> Value {
        let prefix = match self {
            Version::V2 => "#/definitions/",
            Version::V3 => "#/components/schemas/",
        };
        json!({ "$ref": format!("{prefix}{name}") })
    }

    /// Version 3 ignores all other keywords of a reference, so a field's reference is wrapped.
    fn describable(self, schema: Value) -> Value {
        if self == Version::V3 && schema.get("$ref").is_some() {
            return json!({ "allOf": [schema] });
        }
        schema
    }
}

/// Collects types and what they refer to.
pub(super) struct Schemas {
    version: Version,
    facts: &'static Facts,
    out: BTreeMap<String, Value>,
    seen: BTreeSet<TypeId>,
    /// The definitions of kinds that the table does not have.
    custom: BTreeMap<GroupVersionKind, String>,
}

impl Schemas {
    pub fn new(version: Version) -> Self {
        Self { version, facts: Facts::global(), out: BTreeMap::new(), seen: BTreeSet::new(), custom: BTreeMap::new() }
    }

    pub fn into_value(self) -> Value {
        Value::Object(self.out.into_iter().collect())
    }

    /// Adds a kind; gives its definition's name, `None` if it has no schema.
    pub fn add_kind(&mut self, gvk: &GroupVersionKind) -> Option<String> {
        if let Some(name) = self.custom.get(gvk) {
            return Some(name.clone());
        }
        let id = self.facts.by_gvk(gvk)?;
        self.add(id);
        Some(self.facts.get(id).openapi_name())
    }

    /// Adds a kind that the table does not have, and its list.
    pub fn add_custom(&mut self, info: &ResourceInfo, schema: &Value) {
        let mut meta = |name: &str| {
            let id = self.facts.by_name(name)?;
            self.add(id);
            Some(self.version.describable(self.version.reference(&self.facts.get(id).openapi_name())))
        };
        let (_, list_metadata) = (meta("meta.v1.ObjectMeta"), meta("meta.v1.ListMeta"));
        let group: Vec<&str> = info.group.rsplit('.').collect();
        let name = |kind: &str| format!("{}.{}.{kind}", group.join("."), info.version);
        let (kind, list_kind) = (info.kind.to_owned(), info.list_kind());
        let text = |description: &str| json!({"description": description, "type": "string"});
        let list = json!({
            "description": format!("{list_kind} is a list of {kind}."), "type": "object", "required": ["items"],
            "properties": {
                "apiVersion": text(TYPE_META[0].1), "kind": text(TYPE_META[1].1), "metadata": list_metadata,
                "items": {"type": "array", "items": self.version.reference(&name(&kind))},
            },
        });
        for (kind, mut definition) in [(kind, schema.clone()), (list_kind, list)] {
            let gvk = GroupVersionKind::new(info.group, info.version, &kind);
            definition["x-kubernetes-group-version-kind"] =
                json!([{"group": gvk.group, "version": gvk.version, "kind": gvk.kind}]);
            if let Some(fields) = schema.get(SELECTABLE_FIELDS) {
                definition[SELECTABLE_FIELDS] = fields.clone();
            }
            self.custom.insert(gvk, name(&kind));
            self.out.insert(name(&kind), definition);
        }
    }

    pub fn add_patch(&mut self) {
        let schema =
            json!({"description": "A patch of an object, in one of the forms that PATCH takes.", "type": "object"});
        self.out.insert(PATCH.to_owned(), schema);
    }

    fn add(&mut self, id: TypeId) {
        if !self.seen.insert(id) {
            return;
        }
        let facts = self.facts;
        let ty = facts.get(id);
        let name = ty.openapi_name();
        let docs = docs::of(&name);
        let mut properties = Map::new();
        if ty.gvk.is_some() {
            for (name, text) in TYPE_META {
                let text = docs.and_then(|d| d.fields.get(name)).map_or(text, String::as_str);
                properties.insert(name.into(), json!({"description": text, "type": "string"}));
            }
        }
        let mut required = Vec::new();
        for (name, field) in &ty.fields {
            properties.insert(name.clone(), self.property(ty, name, field, docs));
            if field.required {
                required.push(Value::from(name.as_str()));
            }
        }
        let description = match (docs, ty.short_name().strip_suffix("List")) {
            (Some(docs), _) => docs.description.clone(),
            (None, Some(item)) => format!("A list of objects of kind {item}."),
            (None, None) => String::new(),
        };
        let mut schema = json!({ "description": description, "type": "object" });
        if !properties.is_empty() {
            schema["properties"] = Value::Object(properties);
        }
        if !required.is_empty() {
            schema["required"] = Value::Array(required);
        }
        if ty.atomic {
            schema["x-kubernetes-map-type"] = Value::from("atomic");
        }
        if let Some(kinds) = group_version_kinds(ty) {
            schema["x-kubernetes-group-version-kind"] = kinds;
        }
        self.out.insert(name, schema);
    }

    fn property(&mut self, ty: &TypeFacts, name: &str, field: &FieldFacts, docs: Option<&TypeDocs>) -> Value {
        let mut schema = self.version.describable(self.shape(&field.shape));
        let of_list = match name {
            "items" => Some("The objects of the list."),
            "metadata" => Some("Metadata of the list: its resourceVersion, and how to go on."),
            _ => None,
        };
        let text = match docs {
            Some(docs) => docs.fields.get(name).map(String::as_str),
            None => of_list,
        };
        if let Some(text) = text {
            schema["description"] = Value::from(text);
        }
        if let Some(default) = field.default.as_ref().filter(|_| self.version == Version::V3) {
            schema["default"] = default.clone();
        }
        if !field.enumeration.is_empty() {
            let value = match field.shape {
                Shape::List(_) => &mut schema["items"],
                Shape::Map(_) => &mut schema["additionalProperties"],
                _ => &mut schema,
            };
            value["enum"] = field.enumeration.iter().map(String::as_str).collect();
        }
        if matches!(field.shape, Shape::List(_)) {
            let list = match field.list {
                ListType::Atomic => "atomic",
                ListType::Set => "set",
                ListType::Map => "map",
            };
            schema["x-kubernetes-list-type"] = Value::from(list);
        }
        if !field.keys.is_empty() {
            schema["x-kubernetes-list-map-keys"] = field.keys.iter().map(String::as_str).collect();
        }
        if let Some(atomic) = field.atomic {
            schema["x-kubernetes-map-type"] = Value::from(if atomic { "atomic" } else { "granular" });
        }
        let strategy = match (field.patch_merge, field.retain_keys) {
            (true, true) => "merge,retainKeys",
            (true, false) => "merge",
            (false, true) => "retainKeys",
            // Without it, kubectl would send only the changed part of a value that the patch replaces.
            (false, false) if ty.is_replaced_by_patch(name) => "replace",
            (false, false) => "",
        };
        if !strategy.is_empty() {
            schema["x-kubernetes-patch-strategy"] = Value::from(strategy);
        }
        if let Some(key) = &field.merge_key {
            schema["x-kubernetes-patch-merge-key"] = Value::from(key.as_str());
        }
        schema
    }

    fn shape(&mut self, shape: &Shape) -> Value {
        match shape {
            Shape::String => json!({"type": "string"}),
            Shape::Bool => json!({"type": "boolean"}),
            Shape::Int32 => json!({"type": "integer", "format": "int32"}),
            Shape::Int64 => json!({"type": "integer", "format": "int64"}),
            Shape::Float64 => json!({"type": "number", "format": "double"}),
            Shape::Bytes => json!({"type": "string", "format": "byte"}),
            Shape::Time => self.named(TIME, "A point in time (RFC 3339), in whole seconds.", "string", "date-time"),
            Shape::MicroTime => {
                self.named(MICRO_TIME, "A point in time (RFC 3339), in microseconds.", "string", "date-time")
            }
            Shape::Duration => self.named(DURATION, "A span of time such as 1h30m.", "string", ""),
            Shape::Fields => self.named(FIELDS, "A set of fields.", "object", ""),
            Shape::Quantity => {
                self.named(QUANTITY, "An amount, with an optional suffix: 100m, 1.5Gi, 2e3.", "string", "")
            }
            Shape::IntOrString => {
                self.named(INT_OR_STRING, "A number or a string, such as a percentage.", "string", "int-or-string")
            }
            Shape::Raw => self.named(RAW, "An object of any kind.", "object", ""),
            Shape::Any => json!({}),
            Shape::Struct(id) => {
                self.add(*id);
                self.version.reference(&self.facts.get(*id).openapi_name())
            }
            Shape::List(inner) | Shape::NamedList(inner) => json!({"type": "array", "items": self.shape(inner)}),
            Shape::OrBool(inner) | Shape::OrList(inner) => {
                // Neither version can say it briefly; what is inside is described all the same.
                let _ = self.shape(inner);
                json!({})
            }
            Shape::Map(inner) => json!({"type": "object", "additionalProperties": self.shape(inner)}),
        }
    }

    /// A scalar that has a definition of its own.
    fn named(&mut self, name: &str, fallback: &str, kind: &str, format: &str) -> Value {
        if !self.out.contains_key(name) {
            let text = docs::of(name).map(|d| d.description.as_str()).filter(|d| !d.is_empty()).unwrap_or(fallback);
            let mut schema = json!({ "description": text, "type": kind });
            if !format.is_empty() {
                schema["format"] = Value::from(format);
            }
            if self.version == Version::V3 && matches!(name, QUANTITY | INT_OR_STRING) {
                let kind = if name == QUANTITY { "number" } else { "integer" };
                schema["oneOf"] = json!([{"type": "string"}, {"type": kind}]);
                schema.as_object_mut().map(|map| map.remove("type"));
            }
            self.out.insert(name.to_owned(), schema);
        }
        self.version.reference(name)
    }
}

fn group_version_kinds(ty: &TypeFacts) -> Option<Value> {
    let gvk = ty.gvk.as_ref()?;
    let group = if gvk.group == "meta.k8s.io" { "" } else { &gvk.group };
    Some(json!([{"group": group, "version": gvk.version, "kind": gvk.kind}]))
}
