//! The structure of an object as expressions know it, from an OpenAPI schema.

use std::{borrow::Cow, collections::BTreeMap};

use serde_json::{Map, Value as Json};

use crate::{
    constants::REQUEST_BYTES_MAX,
    types::{Struct, Type},
};

/// A schema as expressions see it.
#[derive(Clone, Debug)]
pub struct Schema {
    pub(crate) shape: Shape,
    /// The most that there can be: items, entries, or bytes of a text.
    pub(crate) elements_max: u64,
    /// Of a map: the longest key that costs are estimated with.
    pub(crate) key_max: u64,
    /// The smallest value in JSON, in bytes.
    bytes_min: u64,
    /// Nothing can be said of it in expressions: a type that is not known.
    hidden: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Shape {
    Bool,
    Int,
    Double,
    Text,
    Bytes,
    Duration,
    Date,
    Time,
    /// `dyn`: any value, whose type is known only at evaluation.
    Any,
    Object {
        /// By their names in JSON.
        fields: BTreeMap<String, Schema>,
    },
    Map(Box<Schema>),
    List {
        items: Box<Schema>,
        style: ListStyle,
    },
}

/// `x-kubernetes-list-type`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ListStyle {
    Atomic,
    Set,
    /// With the fields that tell items apart.
    Map(Vec<String>),
}

/// The greatest nesting depth of a schema.
const DEPTH_MAX: u32 = 64;
/// Bytes of a value of each of these formats, with its quotation marks: the least and the most.
const DURATION_BYTES: (u64, u64) = (3, 32);
const DATE_BYTES: (u64, u64) = (12, 12);
const TIME_BYTES: (u64, u64) = (21, 32);

impl Schema {
    /// Reads an OpenAPI v3 schema. `root` is the root of a resource, which always has a kind and a name. `None` if nothing can
    /// be said of such values.
    pub fn read(schema: &Json, root: bool) -> Option<Self> {
        Some(Self::at(schema, root, 0)).filter(|schema| !schema.hidden)
    }

    /// Whether the value itself has this type; its parts are not checked. Null has every type.
    pub(crate) fn is_type_of(&self, value: &Json) -> bool {
        value.is_null()
            || match self.shape {
                Shape::Bool => value.is_boolean(),
                Shape::Int => value.is_i64(),
                Shape::Double => value.is_number(),
                Shape::Text | Shape::Bytes | Shape::Duration | Shape::Date | Shape::Time => value.is_string(),
                Shape::Any => true,
                Shape::Object { .. } | Shape::Map(_) => value.is_object(),
                Shape::List { .. } => value.is_array(),
            }
    }

    fn new(shape: Shape, bytes_min: u64, elements_max: u64) -> Self {
        Self { shape, elements_max, key_max: 0, bytes_min, hidden: false }
    }

    /// A part of something that no document describes.
    pub(crate) fn built_in(shape: Shape, elements_max: u64, key_max: u64) -> Self {
        Self { key_max, ..Self::new(shape, 0, elements_max) }
    }

    fn hidden() -> Self {
        Self { hidden: true, ..Self::new(Shape::Any, 0, 0) }
    }

    fn at(schema: &Json, root: bool, depth: u32) -> Self {
        let flag = |name: &str| schema[name] == true;
        let bound = |name: &str| schema[name].as_i64().map(|bound| u64::try_from(bound).unwrap_or(0));
        if depth > DEPTH_MAX {
            return Self::hidden();
        }
        if flag("x-kubernetes-int-or-string") {
            let length = bound("maxLength").map_or(REQUEST_BYTES_MAX - 2, |length| length.saturating_mul(4));
            return Self::new(Shape::Any, 1, length);
        }
        let root = root || flag("x-kubernetes-embedded-resource");
        match schema["type"].as_str() {
            Some("array") => {
                let items = Self::at(&schema["items"], false, depth + 1);
                if !schema["items"].is_object() || items.hidden {
                    return Self { hidden: true, ..Self::new(Self::list(schema, items), 2, 0) };
                }
                let most = bound("maxItems").unwrap_or((REQUEST_BYTES_MAX - 2) / (items.bytes_min + 1));
                Self::new(Self::list(schema, items), 2, most)
            }
            Some("object") if schema["additionalProperties"].is_object() && !root => {
                let values = Self::at(&schema["additionalProperties"], false, depth + 1);
                let most = bound("maxProperties").unwrap_or((REQUEST_BYTES_MAX - 2) / (values.bytes_min + 6));
                Self { hidden: values.hidden, ..Self::new(Shape::Map(Box::new(values)), 2, most) }
            }
            Some("object") => Self::object(schema, root, depth),
            Some("string") => Self::text(schema, bound("maxLength")),
            Some("boolean") => Self::new(Shape::Bool, 4, 0),
            Some("number") => Self::new(Shape::Double, 1, 0),
            Some("integer") => Self::new(Shape::Int, 1, 0),
            _ if root => Self::object(schema, root, depth),
            _ => Self::hidden(),
        }
    }

    fn list(schema: &Json, items: Schema) -> Shape {
        let keys = || schema["x-kubernetes-list-map-keys"].as_array().into_iter().flatten();
        let style = match schema["x-kubernetes-list-type"].as_str() {
            Some("set") => ListStyle::Set,
            Some("map") => ListStyle::Map(keys().filter_map(Json::as_str).map(str::to_owned).collect()),
            _ => ListStyle::Atomic,
        };
        Shape::List { items: Box::new(items), style }
    }

    fn object(schema: &Json, root: bool, depth: u32) -> Self {
        let none = Map::new();
        let properties = schema["properties"].as_object().unwrap_or(&none);
        let mut fields: BTreeMap<String, Schema> =
            properties.iter().map(|(name, schema)| (name.clone(), Self::at(schema, false, depth + 1))).collect();
        if root {
            let text = || Self::new(Shape::Text, 2, REQUEST_BYTES_MAX - 2);
            let names = ["name", "generateName"].map(|name| (name.to_owned(), text()));
            let is_object = |schema: &Schema| matches!(&schema.shape, Shape::Object { fields } if names.iter().all(|(name, _)| fields.contains_key(name)));
            if !fields.get("metadata").is_some_and(is_object) {
                fields.insert("metadata".into(), Self::new(Shape::Object { fields: names.into() }, 2, 0));
            }
            fields.insert("apiVersion".into(), text());
            fields.insert("kind".into(), text());
        }
        let required = schema["required"].as_array().into_iter().flatten().filter_map(Json::as_str);
        let size = |name: &str| {
            let field = fields.get(name).filter(|field| !field.hidden && properties[name]["default"].is_null())?;
            Some(name.len() as u64 + field.bytes_min + 4)
        };
        let bytes_min = 2 + required.filter(|name| properties.contains_key(*name)).filter_map(size).sum::<u64>();
        Self::new(Shape::Object { fields }, bytes_min, 0)
    }

    fn text(schema: &Json, length: Option<u64>) -> Self {
        let of = |shape, (least, most): (u64, u64)| Self::new(shape, least, most);
        match schema["format"].as_str() {
            Some("byte") => Self::new(Shape::Bytes, 2, length.unwrap_or(REQUEST_BYTES_MAX - 2)),
            Some("duration") => of(Shape::Duration, DURATION_BYTES),
            Some("date") => of(Shape::Date, DATE_BYTES),
            Some("date-time") => of(Shape::Time, TIME_BYTES),
            _ => {
                let values = schema["enum"].as_array().into_iter().flatten().filter_map(Json::as_str);
                let longest = values.map(|value| value.len() as u64).max();
                // Lengths are given in characters, which have up to four bytes.
                let most = length.map(|length| length.saturating_mul(4)).or(longest).unwrap_or(REQUEST_BYTES_MAX - 2);
                Self::new(Shape::Text, 2, most)
            }
        }
    }

    /// How often such a value can occur in one request.
    pub(crate) fn occurrences_max(&self) -> u64 {
        REQUEST_BYTES_MAX / (self.bytes_min + 1)
    }

    /// The schema of a field, or of a map's entries, by its name in JSON.
    pub(crate) fn field(&self, name: &str) -> Option<&Schema> {
        match &self.shape {
            Shape::Object { fields } => fields.get(name),
            Shape::Map(values) => Some(values),
            _ => None,
        }
    }

    pub(crate) fn items(&self) -> Option<&Schema> {
        match &self.shape {
            Shape::List { items, .. } => Some(items),
            _ => None,
        }
    }

    /// The fields that tell the items of a list apart, if it has any.
    pub(crate) fn keys(&self) -> &[String] {
        match &self.shape {
            Shape::List { style: ListStyle::Map(keys), .. } => keys,
            _ => &[],
        }
    }

    /// The type of such values. Types of objects are named by their path.
    pub fn ty(&self, path: &str) -> Type {
        match &self.shape {
            Shape::Bool => Type::Bool,
            Shape::Int => Type::Int,
            Shape::Double => Type::Double,
            Shape::Text => Type::Text,
            Shape::Bytes => Type::Bytes,
            Shape::Duration => Type::Duration,
            Shape::Date | Shape::Time => Type::Time,
            Shape::Any => Type::Dyn,
            Shape::Map(values) => Type::map(Type::Text, values.ty(&format!("{path}.@elem"))),
            Shape::List { items, .. } => Type::list(items.ty(&format!("{path}.@idx"))),
            Shape::Object { fields } => {
                let known = fields.iter().filter(|(_, field)| !field.hidden);
                let typed = known.filter_map(|(name, field)| {
                    let name = escape(name)?;
                    let ty = field.ty(&format!("{path}.{name}"));
                    Some((name, ty))
                });
                Type::Struct(Struct::new(path, typed.collect()))
            }
        }
    }
}

/// CEL's reserved words, which cannot be names of fields.
const RESERVED_WORDS: [&str; 21] = [
    "true",
    "false",
    "null",
    "in",
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];
const ESCAPES: [(&str, &str); 4] = [("__", "underscores"), (".", "dot"), ("-", "dash"), ("/", "slash")];

/// The name that expressions have for a field: `a-b` is `a__dash__b`. `None` if they cannot name it.
pub fn escape(name: &str) -> Option<String> {
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    if RESERVED_WORDS.contains(&name) {
        return Some(format!("__{name}__"));
    }
    let mut out = String::with_capacity(name.len());
    let mut rest = name;
    while let Some(first) = rest.chars().next() {
        if let Some((text, word)) = ESCAPES.iter().find(|(text, _)| rest.starts_with(text)) {
            out.push_str(&format!("__{word}__"));
            rest = &rest[text.len()..];
        } else if first.is_ascii_alphanumeric() || first == '_' {
            out.push(first);
            rest = &rest[1..];
        } else {
            return None;
        }
    }
    Some(out)
}

/// The field's own name, from that which expressions have for it.
pub(crate) fn unescape(name: &str) -> Option<Cow<'_, str>> {
    if !name.contains("__") {
        return Some(name.into());
    }
    let mut out = String::with_capacity(name.len());
    let mut rest = name;
    while let Some(at) = rest.find("__") {
        let inner = &rest[at + 2..];
        let Some(end) = inner.find("__").filter(|end| *end > 0 && !inner[..*end].contains('_')) else { break };
        out.push_str(&rest[..at]);
        let word = &inner[..end];
        match ESCAPES.iter().find(|(_, escaped)| *escaped == word) {
            Some((text, _)) => out.push_str(text),
            None if RESERVED_WORDS.contains(&word) && name.len() == word.len() + 4 => out.push_str(word),
            None => return None,
        }
        rest = &inner[end + 2..];
    }
    out.push_str(rest);
    Some(out.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_that_expressions_have_for_fields() {
        for (name, escaped) in [
            ("a", "a"),
            ("namespace", "__namespace__"),
            ("a-b.c/d", "a__dash__b__dot__c__slash__d"),
            ("__a", "__underscores__a"),
            ("a_b", "a_b"),
        ] {
            assert_eq!(escape(name).as_deref(), Some(escaped));
            assert_eq!(unescape(escaped).as_deref(), Some(name));
        }
        assert_eq!((escape("1a"), escape("é"), escape("")), (None, None, None));
        assert_eq!(unescape("a__what__b"), None);
    }

    #[test]
    fn types_and_sizes() {
        let schema = json!({"type": "object", "required": ["a"], "properties": {
            "a": {"type": "array", "items": {"type": "string", "maxLength": 2}}, "b": {"x-kubernetes-preserve-unknown-fields": true},
        }});
        let schema = Schema::read(&schema, false).unwrap();
        let Type::Struct(ty) = schema.ty("self") else { panic!() };
        assert_eq!((ty.field("a"), ty.field("b")), (Some(Type::list(Type::Text)), None));
        assert_eq!((schema.bytes_min, schema.field("a").unwrap().elements_max), (9, 1_048_575));
    }
}
