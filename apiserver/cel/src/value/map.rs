use std::{cmp::Ordering, collections::BTreeMap, sync::Arc};

use serde_json::{Map as JsonMap, Value as Json};

use super::{Text, Value};
use crate::schema::{self, Schema, Shape};

/// A map: a part of an object, perhaps with its schema, or one of its own.
#[derive(Clone, Debug)]
pub enum Map<'a> {
    Json(&'a JsonMap<String, Json>, Option<&'a Schema>),
    Own(Arc<BTreeMap<Key<'a>, Value<'a>>>),
    /// One in which every key leads to a map: to an empty one, if there is nothing else.
    Domains(Arc<BTreeMap<Key<'a>, Value<'a>>>),
}

/// An object that an expression makes: `Object.spec{replicas: 3}`.
#[derive(Clone, Debug)]
pub struct Made<'a> {
    pub name: Arc<str>,
    pub fields: BTreeMap<Arc<str>, Value<'a>>,
}

/// A key of a map. Numbers are one key if they are equal, whatever their type.
#[derive(Clone, Debug)]
pub enum Key<'a> {
    Bool(bool),
    Int(i64),
    Uint(u64),
    Text(Text<'a>),
}

impl<'a> Key<'a> {
    pub(crate) fn of(value: &Value<'a>) -> Option<Self> {
        Some(match value {
            Value::Bool(value) => Self::Bool(*value),
            Value::Int(value) => Self::Int(*value),
            Value::Uint(value) => Self::Uint(*value),
            // Exact for all whole numbers that a double can tell apart.
            Value::Double(value) if value.fract() == 0.0 && value.abs() < 9e15 => Self::Int(*value as i64),
            Value::Text(text) => Self::Text(text.clone()),
            _ => return None,
        })
    }

    pub fn value(&self) -> Value<'a> {
        match self {
            Self::Bool(value) => Value::Bool(*value),
            Self::Int(value) => Value::Int(*value),
            Self::Uint(value) => Value::Uint(*value),
            Self::Text(text) => Value::Text(text.clone()),
        }
    }

    fn number(&self) -> i128 {
        match self {
            Self::Int(value) => i128::from(*value),
            Self::Uint(value) => i128::from(*value),
            _ => 0,
        }
    }
}

impl Ord for Key<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |key: &Self| match key {
            Self::Bool(_) => 0,
            Self::Int(_) | Self::Uint(_) => 1,
            Self::Text(_) => 2,
        };
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) => a.as_bytes().cmp(b.as_bytes()),
            _ => rank(self).cmp(&rank(other)).then(self.number().cmp(&other.number())),
        }
    }
}

impl PartialOrd for Key<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Key<'_> {}

impl<'a> Map<'a> {
    pub fn len(&self) -> usize {
        match self {
            Self::Json(map, _) => map.len(),
            Self::Own(map) | Self::Domains(map) => map.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, key: &Value) -> Option<Value<'a>> {
        match (self, key) {
            (Self::Json(map, None), Value::Text(name)) => map.get(&**name).map(|value| Value::of(value, None)),
            (Self::Json(map, Some(schema)), Value::Text(name)) => typed(map, schema, name),
            (Self::Json(..), _) => None,
            (Self::Own(map), key) => map.get(&Key::of(key)?).cloned(),
            (Self::Domains(map), key) => {
                Some(map.get(&Key::of(key)?).cloned().unwrap_or_else(|| Value::Map(Map::Own(Arc::default()))))
            }
        }
    }

    /// The keys, in their order.
    pub fn keys(&self) -> Vec<Value<'a>> {
        match self {
            Self::Json(map, None) => map.keys().map(|key| Value::from(key.as_str())).collect(),
            Self::Json(map, Some(schema)) => {
                let known = map.iter().filter(|(name, _)| schema.field(name).is_some());
                let is_object = matches!(schema.shape, Shape::Object { .. });
                let name = |name: &'a String| match schema::escape(name).filter(|_| is_object) {
                    Some(escaped) if escaped != *name => Value::from(escaped),
                    _ => Value::from(name.as_str()),
                };
                known.map(|(key, _)| name(key)).collect()
            }
            Self::Own(map) | Self::Domains(map) => map.keys().map(Key::value).collect(),
        }
    }

    /// True if the key is among the keys that [`Map::keys`] gives.
    pub(crate) fn has(&self, key: &Value) -> bool {
        match self {
            Self::Domains(map) => Key::of(key).is_some_and(|key| map.contains_key(&key)),
            map => map.get(key).is_some(),
        }
    }

    pub(super) fn equals(&self, other: &Map) -> bool {
        let same = |key: Value<'a>| match (self.get(&key), other.get(&key)) {
            (Some(a), Some(b)) => a.equals(&b),
            (a, b) => a.is_none() && b.is_none(),
        };
        self.len() == other.len() && self.keys().into_iter().all(same) && self.has_same_unknown(other)
    }

    /// Expressions cannot name the unknown fields that a schema preserves. As in Kubernetes, those that both have count.
    fn has_same_unknown(&self, other: &Map) -> bool {
        let (Self::Json(own, Some(schema)), Map::Json(other, _)) = (self, other) else { return true };
        let mut unknown = own.iter().filter(|(name, _)| schema.field(name).is_none());
        unknown.all(|(name, value)| other.get(name).is_none_or(|other| other == value))
    }
}

/// A field of an object with a schema, by the name that expressions have for it; or an entry of a map.
fn typed<'a>(map: &'a JsonMap<String, Json>, schema: &'a Schema, name: &str) -> Option<Value<'a>> {
    if !matches!(schema.shape, Shape::Object { .. }) {
        return map.get(name).map(|value| Value::of(value, schema.field(name)));
    }
    let name = schema::unescape(name)?;
    let field = schema.field(&name)?;
    map.get(&*name).filter(|value| !value.is_null()).map(|value| Value::of(value, Some(field)))
}
