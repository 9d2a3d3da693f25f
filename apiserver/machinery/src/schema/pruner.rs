//! Walks a built-in object: removes unknown fields, checks types and makes values canonical.

use base64::Engine;
use serde_json::{Map, Value};

use crate::codec::protobuf::zero;
use crate::codec::{BASE64, duration, json_type, time, whole_floats_to_integers};
use crate::constants::STRICT_ERRORS_MAX;
use crate::facts::{Facts, Shape, TypeFacts, TypeId, disabled_fields};
use crate::field::{Step, quoted};
use crate::gvk::GroupVersionKind;
use crate::quantity::Quantity;

/// The purpose of a walk over an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// A whole object, in which times that are not set are shown as null where the reference shows them so.
    Object,
    Part,
    /// A part that keeps its nulls.
    Configuration,
    Mend,
}

/// Gives the paths of the unknown fields.
pub(super) fn walk(gvk: &GroupVersionKind, object: &mut Value, mode: Mode) -> Result<Vec<String>, String> {
    let facts = Facts::global();
    let Some(id) = facts.by_gvk(gvk) else { return Ok(Vec::new()) };
    let mut pruner = Pruner { facts, mode, unknown: Vec::new(), error: None };
    if let Some(map) = object.as_object_mut() {
        pruner.fields(id, map, &Step::Root, true);
    }
    match pruner.error {
        Some(error) => Err(error),
        None => Ok(pruner.unknown),
    }
}

struct Pruner {
    facts: &'static Facts,
    mode: Mode,
    unknown: Vec<String>,
    error: Option<String>,
}

impl Pruner {
    fn fields(&mut self, id: TypeId, map: &mut Map<String, Value>, at: &Step, root: bool) {
        let ty = self.facts.get(id);
        let mut drop: Vec<String> = Vec::new();
        // Disabled fields that an older version stored stay as they are.
        let disabled = if self.mode == Mode::Mend { &[] } else { disabled_fields(&ty.name) };
        for (name, value) in map.iter_mut() {
            if root && (name == "apiVersion" || name == "kind") {
                continue;
            }
            let step = Step::Field(at, name);
            let Some(field) = ty.fields.get(name) else {
                // apiVersion and kind of nested objects (a list's items) belong to their kind.
                if !(ty.gvk.is_some() && (name == "apiVersion" || name == "kind")) {
                    self.note_unknown(&step);
                    drop.push(name.clone());
                }
                continue;
            };
            if disabled.contains(&name.as_str()) {
                drop.push(name.clone());
                continue;
            }
            if !value.is_null() {
                self.value(ty, &field.shape, value, &step);
            }
            if value.is_null() && self.mode != Mode::Configuration {
                drop.push(name.clone());
            }
        }
        for name in drop {
            map.remove(&name);
        }
        if self.mode == Mode::Object {
            for name in &ty.times_shown {
                if !map.contains_key(name) {
                    map.insert(name.clone(), Value::Null);
                }
            }
        }
    }

    fn note_unknown(&mut self, step: &Step) {
        if self.unknown.len() < STRICT_ERRORS_MAX {
            self.unknown.push(step.path(true));
        }
    }

    fn value(&mut self, owner: &TypeFacts, shape: &Shape, value: &mut Value, at: &Step) {
        match shape {
            _ if value.is_null() && self.mode == Mode::Configuration => {}
            Shape::Struct(_) | Shape::List(_) | Shape::NamedList(_) | Shape::Map(_) if value.is_null() => {
                *value = zero(shape)
            }
            Shape::Struct(id) => match value {
                // For an apply, a struct without fields has no schema, such as a CRD's `subresources.status`.
                Value::Object(_) if self.mode == Mode::Configuration && self.facts.get(*id).fields.is_empty() => {}
                Value::Object(map) => self.fields(*id, map, at, false),
                _ => self.mistyped(owner, shape, value, at),
            },
            Shape::List(inner) | Shape::NamedList(inner) => match value {
                Value::Array(list) => {
                    for (index, item) in list.iter_mut().enumerate() {
                        self.value(owner, inner, item, &Step::Index(at, index));
                    }
                }
                _ => self.mistyped(owner, shape, value, at),
            },
            Shape::Map(inner) => match value {
                Value::Object(map) => {
                    for (key, item) in map.iter_mut() {
                        self.value(owner, inner, item, &Step::Field(at, key));
                    }
                }
                _ => self.mistyped(owner, shape, value, at),
            },
            Shape::OrBool(inner) if !value.is_boolean() => self.nested_schema(owner, inner, value, at),
            Shape::OrList(inner) => match value {
                Value::Array(list) => {
                    for (index, item) in list.iter_mut().enumerate() {
                        self.nested_schema(owner, inner, item, &Step::Index(at, index));
                    }
                }
                Value::Object(_) => self.nested_schema(owner, inner, value, at),
                _ => *value = Value::Null,
            },
            Shape::Raw | Shape::Fields | Shape::Any | Shape::OrBool(_) => {}
            _ if value.is_null() => *value = zero(shape),
            _ => self.scalar(owner, shape, value, at),
        }
    }

    /// The `items` or `additionalProperties` of a CRD's schema. Kubernetes silently drops unknown keywords there, also in
    /// a strict request, so a CRD that has some must install here too.
    fn nested_schema(&mut self, owner: &TypeFacts, shape: &Shape, value: &mut Value, at: &Step) {
        let reported = self.unknown.len();
        self.value(owner, shape, value, at);
        self.unknown.truncate(reported);
    }

    fn scalar(&mut self, owner: &TypeFacts, shape: &Shape, value: &mut Value, at: &Step) {
        let fits = match shape {
            Shape::String => value.is_string(),
            Shape::Bool => value.is_boolean(),
            Shape::Int32 => value.as_i64().is_some_and(|v| i32::try_from(v).is_ok()),
            Shape::Int64 => value.is_i64(),
            Shape::Float64 => {
                whole_floats_to_integers(value);
                value.is_number()
            }
            Shape::IntOrString => value.is_string() || value.as_i64().is_some_and(|v| i32::try_from(v).is_ok()),
            _ => return self.text_form(owner, shape, value, at),
        };
        if !fits {
            self.mistyped(owner, shape, value, at);
        }
    }

    /// Values whose text has a canonical form.
    fn text_form(&mut self, owner: &TypeFacts, shape: &Shape, value: &mut Value, at: &Step) {
        if *shape == Shape::Bytes && self.mode != Mode::Configuration {
            bytes_of_list(value).into_iter().for_each(|bytes| *value = BASE64.encode(bytes).into());
        }
        if !value.is_string() && *shape != Shape::Quantity && self.mode != Mode::Mend {
            return self.mistyped(owner, shape, value, at);
        }
        let text = value.as_str().unwrap_or_default();
        let canonical = match shape {
            Shape::Quantity => Quantity::from_value(value).map(|q| q.to_string()).map_err(|error| error.to_string()),
            Shape::Time | Shape::MicroTime => match time::canonical(text, *shape == Shape::MicroTime) {
                Ok(unset) if unset.is_empty() => return *value = Value::Null,
                Err(_) if self.mode == Mode::Mend => return *value = Value::Null,
                read => read,
            },
            Shape::Bytes => canonical_base64(text),
            Shape::Duration => duration::parse(text)
                .map(duration::text)
                .ok_or_else(|| format!("time: invalid duration {}", quoted(text))),
            _ => return,
        };
        match canonical {
            Ok(canonical) if *value != canonical => *value = Value::from(canonical),
            Ok(_) => {}
            Err(error) => {
                self.error.get_or_insert(error);
            }
        }
    }

    fn mistyped(&mut self, owner: &TypeFacts, shape: &Shape, value: &Value, at: &Step) {
        if self.error.is_some() {
            return;
        }
        let given = match value {
            Value::Number(number) if matches!(shape, Shape::Int32 | Shape::Int64) => format!("number {number}"),
            other => json_type(other).to_owned(),
        };
        let (path, wanted) = (at.path(false), self.go_type(shape));
        let owner = owner.short_name();
        self.error =
            Some(format!("json: cannot unmarshal {given} into Go struct field {owner}.{path} of type {wanted}"));
    }

    /// The type as the reference's messages name it.
    fn go_type(&self, shape: &Shape) -> String {
        match shape {
            Shape::String => "string".into(),
            Shape::Bool => "bool".into(),
            Shape::Int32 => "int32".into(),
            Shape::Int64 => "int64".into(),
            Shape::Float64 => "float64".into(),
            Shape::Bytes => "[]uint8".into(),
            Shape::Time => "v1.Time".into(),
            Shape::MicroTime => "v1.MicroTime".into(),
            Shape::Duration => "v1.Duration".into(),
            Shape::Quantity => "resource.Quantity".into(),
            Shape::IntOrString => "intstr.IntOrString".into(),
            Shape::Raw | Shape::Any => "runtime.RawExtension".into(),
            Shape::Fields => "v1.FieldsV1".into(),
            Shape::Struct(id) => {
                let name = &self.facts.get(*id).name;
                name.split_once('.').map_or(name.clone(), |(_, rest)| rest.to_owned())
            }
            Shape::List(inner) | Shape::NamedList(inner) => format!("[]{}", self.go_type(inner)),
            Shape::Map(inner) => format!("map[string]{}", self.go_type(inner)),
            Shape::OrBool(inner) | Shape::OrList(inner) => self.go_type(inner),
        }
    }
}

/// Go also reads bytes from a list of numbers.
fn bytes_of_list(value: &Value) -> Option<Vec<u8>> {
    let byte = |item: &Value| if item.is_null() { Some(0) } else { u8::try_from(item.as_u64()?).ok() };
    value.as_array()?.iter().map(byte).collect()
}

fn canonical_base64(text: &str) -> Result<String, String> {
    let mut clean = text;
    let joined: String;
    if text.contains(['\n', '\r']) {
        joined = text.chars().filter(|c| !matches!(c, '\n' | '\r')).collect();
        clean = &joined;
    }
    match BASE64.decode(clean) {
        Ok(bytes) => Ok(BASE64.encode(bytes)),
        Err(error) => Err(format!("illegal base64 data at input byte {}", base64_error_at(&error, clean))),
    }
}

fn base64_error_at(error: &base64::DecodeError, text: &str) -> usize {
    match error {
        base64::DecodeError::InvalidByte(at, _) | base64::DecodeError::InvalidLastSymbol { offset: at, .. } => *at,
        base64::DecodeError::InvalidLength(_) | base64::DecodeError::InvalidPadding => text.len() / 4 * 4,
    }
}
