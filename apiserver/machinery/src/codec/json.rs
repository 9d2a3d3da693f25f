//! JSON into values, with the paths of fields given twice.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value, map::Entry};

use crate::constants::{BODY_DEPTH_MAX, BODY_VALUES_MAX};
use crate::field::{Step, quoted};
use crate::readable::{Fault, RESERVED_KEY};
use crate::status::{ApiResult, ApiStatus};

use super::{Decoded, Duplicates, too_many_values, yaml_fraction};

/// Of a field given twice the later value wins. If the kind's types are known (`is_typed`), a later map or list is laid
/// over the earlier one, as the reference reads it.
pub(super) fn decode(body: &[u8], is_typed: bool) -> ApiResult<Decoded> {
    read(body, &mut State { is_typed, ..State::default() })
}

/// Reads JSON that is part of another body, of whose values `values_left` are left. Returns how many are left then.
pub(super) fn decode_embedded(body: &[u8], values_left: usize) -> ApiResult<(Value, usize)> {
    let mut state = State { values: BODY_VALUES_MAX - values_left, ..State::default() };
    let value = read(body, &mut state)?.object;
    Ok((value, BODY_VALUES_MAX - state.values))
}

/// Reads JSON that came as YAML, which differs in its fractions.
pub(super) fn decode_as_yaml(body: &[u8]) -> ApiResult<Decoded> {
    read(body, &mut State { yaml: true, ..State::default() })
}

fn read(body: &[u8], state: &mut State) -> ApiResult<Decoded> {
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let object = Seed { state, at: &Step::Root }
        .deserialize(&mut deserializer)
        .and_then(|object| deserializer.end().map(|()| object))
        .map_err(|error| {
            let why = if error.is_eof() { "unexpected end of JSON input".to_owned() } else { error.to_string() };
            ApiStatus::bad_request(format!("couldn't get version/kind; json parse error: {why}"))
        })?;
    Ok(Decoded { object, duplicates: std::mem::take(&mut state.duplicates.0) })
}

#[derive(Default)]
struct State {
    yaml: bool,
    is_typed: bool,
    depth: usize,
    values: usize,
    duplicates: Duplicates,
}

struct Seed<'a> {
    state: &'a mut State,
    at: &'a Step<'a>,
}

impl Seed<'_> {
    fn enter<E: de::Error>(&mut self) -> Result<(), E> {
        self.state.depth += 1;
        if self.state.depth > BODY_DEPTH_MAX {
            return Err(E::custom(Fault::TooDeep));
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Seed<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.state.values += 1;
        if self.state.values > BODY_VALUES_MAX {
            return Err(de::Error::custom(too_many_values()));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Seed<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Value, E> {
        let number = if self.state.yaml { yaml_fraction(value) } else { Number::from_f64(value).map(Value::Number) };
        number.ok_or_else(|| E::custom("number out of range"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(Value::String(value))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Value, A::Error> {
        self.enter()?;
        let mut list = Vec::new();
        loop {
            let at = Step::Index(self.at, list.len());
            match items.next_element_seed(Seed { state: self.state, at: &at })? {
                Some(item) => list.push(item),
                None => break,
            }
        }
        self.state.depth -= 1;
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Value, A::Error> {
        self.enter()?;
        let mut map = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            if key == RESERVED_KEY {
                return Err(de::Error::custom(Fault::ReservedKey));
            }
            let entry = map.entry(key);
            let at = Step::Field(self.at, entry.key());
            if matches!(entry, Entry::Occupied(_)) {
                self.state.duplicates.note(|| format!("duplicate field {}", quoted(&at.path(true))));
            }
            let value = entries.next_value_seed(Seed { state: self.state, at: &at })?;
            match entry {
                Entry::Occupied(known) if self.state.is_typed => lay_over(known.into_mut(), value),
                entry => *entry.or_insert(Value::Null) = value,
            }
        }
        self.state.depth -= 1;
        Ok(Value::Object(map))
    }
}

/// Go decodes into the value that is already there, and for a list into its items.
fn lay_over(known: &mut Value, later: Value) {
    match (known, later) {
        (Value::Object(known), Value::Object(later)) => {
            later.into_iter().for_each(|(key, value)| lay_over(known.entry(key).or_insert(Value::Null), value));
        }
        (Value::Array(known), Value::Array(later)) => {
            known.resize(later.len(), Value::Null);
            known.iter_mut().zip(later).for_each(|(known, later)| lay_over(known, later));
        }
        (known, later) => *known = later,
    }
}
