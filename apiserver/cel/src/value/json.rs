//! To and from the form in which objects are kept.

use std::sync::Arc;

use base64::Engine;
use keelstone_machinery::codec::BASE64;
use serde_json::{Map as JsonMap, Value as Json};

use super::{List, Map, Text, Value};
use crate::{
    formats::duration_ns,
    library::time::parse_time,
    schema::{Schema, Shape},
};

impl<'a> Value<'a> {
    /// A part of an object. With a schema, times, durations and bytes are what they mean; what does not fit its schema is
    /// as JSON has it.
    pub fn of(json: &'a Json, schema: Option<&'a Schema>) -> Self {
        match (json, schema.map(|schema| &schema.shape)) {
            (Json::Null, _) => Self::Null,
            (Json::Bool(value), _) => Self::Bool(*value),
            (Json::Number(number), Some(Shape::Double)) => Self::Double(number.as_f64().unwrap_or_default()),
            (Json::Number(number), _) => match number.as_i64() {
                Some(value) => Self::Int(value),
                None => Self::Double(number.as_f64().unwrap_or_default()),
            },
            (Json::String(text), shape) => Self::meant(text, shape).unwrap_or(Self::Text(Text::Part(text))),
            (Json::Array(list), _) => Self::List(List::Json(list, schema)),
            (Json::Object(map), _) => Self::Map(Map::Json(map, schema)),
        }
    }

    fn meant(text: &str, shape: Option<&Shape>) -> Option<Self> {
        match shape? {
            Shape::Duration => duration_ns(text).map(Self::Duration),
            Shape::Time => parse_time(text).map(Self::Time),
            Shape::Date => parse_time(&format!("{text}T00:00:00Z")).map(Self::Time),
            Shape::Bytes => BASE64.decode(text).ok().map(|bytes| Self::Bytes(bytes.into())),
            _ => None,
        }
    }

    /// A field by its name in JSON.
    pub(crate) fn field(&self, name: &str) -> Option<Value<'a>> {
        match self {
            Self::Map(Map::Json(map, schema)) => {
                let schema = schema.and_then(|schema| schema.field(name));
                map.get(name).map(|value| Value::of(value, schema))
            }
            Self::Map(map) => map.get(&Value::from(name)),
            _ => None,
        }
    }

    /// The value as JSON.
    ///
    /// # Errors
    /// The type that has no form in JSON.
    pub fn to_json(&self) -> Result<Json, String> {
        Ok(match self {
            Self::Null => Json::Null,
            Self::Bool(value) => Json::Bool(*value),
            Self::Int(value) => (*value).into(),
            Self::Uint(value) => (*value).into(),
            Self::Double(value) => (*value).into(),
            Self::Text(text) => (**text).into(),
            Self::Bytes(bytes) => BASE64.encode(bytes).into(),
            Self::Duration(_) | Self::Time(_) => self.to_text().unwrap_or_default().into(),
            Self::List(List::Json(list, _)) => Json::Array(list.to_vec()),
            Self::List(list) => Json::Array(list.iter().map(|item| item.to_json()).collect::<Result<_, _>>()?),
            Self::Map(Map::Json(map, _)) => Json::Object((*map).clone()),
            Self::Map(Map::Own(map)) => {
                let mut out = JsonMap::new();
                for (key, value) in map.iter() {
                    let key = key.value();
                    let name = key.as_text().ok_or_else(|| format!("map key of type {}", key.type_name()))?;
                    out.insert(name.to_owned(), value.to_json()?);
                }
                Json::Object(out)
            }
            Self::Made(made) => {
                let fields = made.fields.iter().map(|(name, value)| Ok((name.to_string(), value.to_json()?)));
                Json::Object(fields.collect::<Result<_, String>>()?)
            }
            Self::Optional(Some(value)) => value.to_json()?,
            Self::Quantity(quantity) => quantity.to_string().into(),
            other => return Err(other.type_name().to_owned()),
        })
    }

    /// True if lists and maps stand within each other on more than these levels.
    pub(crate) fn is_deeper(&self, levels: u32) -> bool {
        let inner = |value: &Value| levels == 0 || value.is_deeper(levels - 1);
        match self {
            // Objects from outside have a bound of their own.
            Self::List(List::Own(list)) => list.iter().any(inner),
            Self::Map(Map::Own(map)) => map.values().any(inner),
            Self::Made(made) => made.fields.values().any(inner),
            Self::Optional(Some(value)) => inner(value),
            _ => false,
        }
    }

    /// A copy that needs the object no more.
    pub fn owned(&self) -> Value<'static> {
        match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Int(value) => Value::Int(*value),
            Self::Uint(value) => Value::Uint(*value),
            Self::Double(value) => Value::Double(*value),
            Self::Text(text) => Value::from(text.to_string()),
            Self::Bytes(bytes) => Value::Bytes(bytes.clone()),
            Self::Duration(value) => Value::Duration(*value),
            Self::Time(value) => Value::Time(*value),
            Self::List(list) => Value::from(list.iter().map(|item| item.owned()).collect::<Vec<_>>()),
            Self::Map(map) => {
                let entry = |key: Value| Some((super::Key::of(&key.owned())?, map.get(&key)?.owned()));
                Value::Map(Map::Own(Arc::new(map.keys().into_iter().filter_map(entry).collect())))
            }
            Self::Type(name) => Value::Type(name.clone()),
            Self::Optional(value) => Value::Optional(value.as_ref().map(|value| Arc::new(value.owned()))),
            Self::Quantity(value) => Value::Quantity(*value),
            Self::Ip(value) => Value::Ip(*value),
            Self::Cidr(value) => Value::Cidr(*value),
            Self::Url(value) => Value::Url(value.clone()),
            Self::Format(value) => Value::Format(value),
            Self::Semver(value) => Value::Semver(value.clone()),
            Self::Made(made) => {
                let fields = made.fields.iter().map(|(name, value)| (name.clone(), value.owned())).collect();
                Value::Made(Arc::new(super::Made { name: made.name.clone(), fields }))
            }
            Self::Check(_) | Self::Pattern(_) => Value::Null,
        }
    }
}
