use std::collections::BTreeMap;

use keelstone_machinery::facts::ListType;
use regex::Regex;
use serde_json::Value;

/// A schema or a part of one, read once: which fields there are, and what is asked of values.
#[derive(Debug, Default)]
pub struct Schema {
    /// `object`, `array`, `string`, `integer`, `number`, `boolean`; empty if none is named.
    pub kind: String,
    /// An integer or a string.
    pub int_or_string: bool,
    pub nullable: bool,
    /// Fields that are not declared stay.
    pub preserve: bool,
    /// The value is an object of the API with apiVersion, kind and metadata.
    pub embedded: bool,
    pub default: Option<Value>,
    pub properties: BTreeMap<String, Schema>,
    pub additional: Additional,
    pub items: Option<Box<Schema>>,
    pub list: ListType,
    /// The keys of a list of type `Map`.
    pub keys: Vec<String>,
    /// A map that is owned as one.
    pub atomic: bool,
    pub checks: Checks,
}

/// The fields that an object may have beside the declared ones.
#[derive(Debug, Default)]
pub enum Additional {
    #[default]
    None,
    Any,
    Forbidden,
    Of(Box<Schema>),
}

/// The constraints on a value beside its type.
#[derive(Debug, Default)]
pub struct Checks {
    pub format: String,
    pub enumeration: Vec<Value>,
    pub required: Vec<String>,
    pub minimum: Option<f64>,
    pub maximum: Option<f64>,
    pub exclusive_minimum: bool,
    pub exclusive_maximum: bool,
    pub multiple_of: Option<f64>,
    pub length: Bounds,
    pub items: Bounds,
    pub properties: Bounds,
    /// As it is written, and compiled unless it is wrong.
    pub pattern: Option<(String, Option<Regex>)>,
    pub all_of: Vec<Schema>,
    pub any_of: Vec<Schema>,
    pub one_of: Vec<Schema>,
    pub not: Option<Box<Schema>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Bounds {
    pub min: Option<u64>,
    pub max: Option<u64>,
}

impl Schema {
    /// Reads a schema as a definition has it (`openAPIV3Schema`).
    pub fn read(json: &Value) -> Self {
        let text = |name: &str| json[name].as_str().unwrap_or_default().to_owned();
        let is = |name: &str| json[name] == true;
        let fields = json["properties"].as_object().into_iter().flatten();
        let keys = json["x-kubernetes-list-map-keys"].as_array().into_iter().flatten();
        Self {
            kind: text("type"),
            int_or_string: is("x-kubernetes-int-or-string"),
            nullable: is("nullable"),
            preserve: is("x-kubernetes-preserve-unknown-fields"),
            embedded: is("x-kubernetes-embedded-resource"),
            default: json.get("default").filter(|default| !default.is_null()).cloned(),
            properties: fields.map(|(name, schema)| (name.clone(), Self::read(schema))).collect(),
            additional: match &json["additionalProperties"] {
                Value::Null => Additional::None,
                Value::Bool(false) => Additional::Forbidden,
                Value::Bool(true) => Additional::Any,
                schema => Additional::Of(Box::new(Self::read(schema))),
            },
            items: json["items"].is_object().then(|| Box::new(Self::read(&json["items"]))),
            list: match json["x-kubernetes-list-type"].as_str() {
                Some("set") => ListType::Set,
                Some("map") => ListType::Map,
                _ => ListType::Atomic,
            },
            keys: keys.filter_map(Value::as_str).map(str::to_owned).collect(),
            atomic: json["x-kubernetes-map-type"] == "atomic",
            checks: Checks::read(json),
        }
    }

    /// The schema of the field `name`, if its value has one.
    pub fn field(&self, name: &str) -> Option<&Schema> {
        self.properties.get(name).or(match &self.additional {
            Additional::Of(schema) => Some(schema),
            _ => None,
        })
    }

    /// True for this schema or a part of it.
    pub fn any(&self, test: &dyn Fn(&Schema) -> bool) -> bool {
        let additional = match &self.additional {
            Additional::Of(schema) => Some(schema),
            _ => None,
        };
        let parts = self.properties.values().chain(self.items.as_deref()).chain(additional.map(|schema| &**schema));
        test(self) || parts.into_iter().any(|part| part.any(test))
    }
}

impl Checks {
    fn read(json: &Value) -> Self {
        let bounds =
            |what: &str| Bounds { min: json[format!("min{what}")].as_u64(), max: json[format!("max{what}")].as_u64() };
        let schemas = |name: &str| json[name].as_array().into_iter().flatten().map(Schema::read).collect();
        let required = json["required"].as_array().into_iter().flatten();
        Self {
            format: json["format"].as_str().unwrap_or_default().to_owned(),
            enumeration: json["enum"].as_array().cloned().unwrap_or_default(),
            required: required.filter_map(Value::as_str).map(str::to_owned).collect(),
            minimum: json["minimum"].as_f64(),
            maximum: json["maximum"].as_f64(),
            exclusive_minimum: json["exclusiveMinimum"] == true,
            exclusive_maximum: json["exclusiveMaximum"] == true,
            multiple_of: json["multipleOf"].as_f64(),
            length: bounds("Length"),
            items: bounds("Items"),
            properties: bounds("Properties"),
            pattern: json["pattern"]
                .as_str()
                .filter(|pattern| !pattern.is_empty())
                .map(|pattern| (pattern.to_owned(), keelstone_cel::pattern(pattern).ok())),
            all_of: schemas("allOf"),
            any_of: schemas("anyOf"),
            one_of: schemas("oneOf"),
            not: json["not"].is_object().then(|| Box::new(Schema::read(&json["not"]))),
        }
    }
}
