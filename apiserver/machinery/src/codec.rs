//! Request and response bodies: JSON, YAML, Kubernetes protobuf.

pub(crate) mod duration;
mod json;
mod manifests;
pub mod parts;
pub(crate) mod protobuf;
pub(crate) mod time;
mod wire;
mod yaml;

#[cfg(test)]
mod tests;

use base64::engine::{GeneralPurpose, general_purpose::PAD};
use serde_json::{Map, Number, Value};

pub use duration::parse as parse_duration;
pub use manifests::decode_manifests;

use crate::constants::{BODY_BYTES_MAX, BODY_VALUES_MAX, STRICT_ERRORS_MAX};
use crate::facts::Facts;
use crate::gvk::{GroupVersionKind, parse_api_version};
use crate::meta;
use crate::status::{ApiResult, ApiStatus};

pub const JSON: &str = "application/json";
pub const YAML: &str = "application/yaml";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// Base64 as Go reads it: the unused bits of the last letter may be anything.
pub const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// A decoded body, not yet checked against its kind's schema (`schema::check_fields`).
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    pub object: Value,
    /// A strict reader's message for each field that the body gave more than once; the last value won.
    pub duplicates: Vec<String>,
}

fn too_many_values() -> String {
    format!("the body has more than {BODY_VALUES_MAX} values")
}

/// The messages for fields given twice, up to `STRICT_ERRORS_MAX` of them.
#[derive(Default)]
struct Duplicates(Vec<String>);

impl Duplicates {
    fn note(&mut self, text: impl FnOnce() -> String) {
        if self.0.len() < STRICT_ERRORS_MAX {
            self.0.push(text());
        }
    }
}

/// The media type of a header's value, without its parameters. The three types of objects come in lower case.
pub fn media_type(content_type: &str) -> &str {
    let given = content_type.split(';').next().unwrap_or_default().trim();
    [JSON, YAML, PROTOBUF].into_iter().find(|known| known.eq_ignore_ascii_case(given)).unwrap_or(given)
}

/// Decodes a body. `content_type` is the header's value (parameters allowed, empty means JSON); apiVersion
/// and kind are taken from `default` where the body leaves them out.
///
/// # Errors
/// 400 for a body that is not of that form or no object, 413 over the bound, 415 for another content type.
pub fn decode(content_type: &str, body: &[u8], default: Option<&GroupVersionKind>) -> ApiResult<Decoded> {
    let body = bounded(body)?;
    let mut decoded = match media_type(content_type) {
        "" | JSON => json::decode(body, default.is_some_and(|gvk| Facts::global().by_gvk(gvk).is_some()))?,
        YAML => decode_yaml(body)?,
        PROTOBUF => Decoded { object: protobuf::decode(body, default)?, duplicates: Vec::new() },
        _ => return Err(ApiStatus::unsupported_media_type(&[JSON, YAML, PROTOBUF])),
    };
    if decoded.object.is_null() {
        // Null, which is also the value of an empty YAML document, counts as an empty object.
        decoded.object = Value::Object(Map::new());
    }
    match default {
        Some(default) => default_gvk(&mut decoded.object, default)?,
        None => check_type_texts(&decoded.object)?,
    }
    Ok(decoded)
}

/// Gives an object the apiVersion and kind that it leaves out.
///
/// # Errors
/// 400 if it is no map, or has one of the two and it is no text.
pub fn default_gvk(object: &mut Value, default: &GroupVersionKind) -> ApiResult<()> {
    check_type_texts(object)?;
    if meta::api_version(object).is_empty() {
        object["apiVersion"] = default.api_version().into();
    } else if meta::api_version(object) == "/v1" {
        object["apiVersion"] = "v1".into();
    }
    if meta::kind(object).is_empty() {
        object["kind"] = default.kind.as_str().into();
    }
    Ok(())
}

/// Decodes JSON that is no API object, such as a patch.
///
/// # Errors
/// 400 for malformed input, 413 over the bound.
pub fn decode_json(body: &[u8]) -> ApiResult<Decoded> {
    json::decode(bounded(body)?, false)
}

/// Decodes a JSON patch for a kind. The duplicate fields in its values are read like those in an object of that kind.
///
/// # Errors
/// As [`decode_json`].
pub fn decode_json_patch(body: &[u8], gvk: &GroupVersionKind) -> ApiResult<Decoded> {
    json::decode(bounded(body)?, Facts::global().by_gvk(gvk).is_some())
}

fn bounded(body: &[u8]) -> ApiResult<&[u8]> {
    if body.len() > BODY_BYTES_MAX {
        return Err(ApiStatus::too_large(&format!("limit is {BODY_BYTES_MAX}")));
    }
    Ok(body)
}

/// Decodes YAML (or JSON), the body of an apply patch.
///
/// # Errors
/// 400 for malformed input, 413 over the bound.
pub fn decode_yaml(body: &[u8]) -> ApiResult<Decoded> {
    let body = bounded(body)?;
    // JSON is the common case, and faster to read as such. Only the YAML reader knows the lines of duplicates.
    if body.trim_ascii_start().starts_with(b"{")
        && let Some(decoded) = json::decode_as_yaml(body).ok().filter(|decoded| decoded.duplicates.is_empty())
    {
        return Ok(decoded);
    }
    yaml::decode(body)
}

/// A fraction of a YAML body. The reference writes it as JSON first, a whole one without a point, which makes an
/// integer of it. `None` if JSON cannot say it.
fn yaml_fraction(value: f64) -> Option<Value> {
    if value.fract() == 0.0 && value.abs() < 2_f64.powi(63) {
        return Some(Value::from(value as i64));
    }
    Number::from_f64(value).map(Value::Number)
}

/// Turns `2.0` into `2`, as Go writes it. Go clients cannot read the former into an integer.
pub fn whole_floats_to_integers(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            number.as_f64().and_then(yaml_fraction).into_iter().for_each(|written| *value = written);
        }
        Value::Array(list) => list.iter_mut().for_each(whole_floats_to_integers),
        Value::Object(map) => map.values_mut().for_each(whole_floats_to_integers),
        _ => {}
    }
}

/// Refuses what is no object, and an apiVersion or kind that is no text: read as absent, it would let the object
/// pass for any kind.
fn check_type_texts(object: &Value) -> ApiResult<()> {
    let wrong = |value: &Value, what: &str| {
        let given = json_type(value);
        Err(ApiStatus::bad_request(format!(
            "couldn't get version/kind; json parse error: json: cannot unmarshal {given} into Go {what}"
        )))
    };
    let Some(map) = object.as_object() else { return wrong(object, "value of type struct") };
    for name in ["apiVersion", "kind"] {
        match map.get(name) {
            None | Some(Value::Null | Value::String(_)) => {}
            Some(value) => return wrong(value, &format!("struct field .{name} of type string")),
        }
    }
    Ok(())
}

/// A value's type, as the reference's messages name it.
pub(crate) fn json_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Checks that a body is of the kind that its path serves.
///
/// # Errors
/// 400 with the texts of the reference.
pub fn check_gvk(object: &Value, expected: &GroupVersionKind) -> ApiResult<()> {
    check_type_texts(object)?;
    let (group, version) = parse_api_version(meta::api_version(object));
    if (group, version, meta::kind(object)) == (&expected.group, &expected.version, &expected.kind) {
        return Ok(());
    }
    let given = meta::gvk(object);
    if given.kind.is_empty() || given.version.is_empty() {
        let what = if given.kind.is_empty() { "Kind" } else { "apiVersion" };
        return Err(ApiStatus::bad_request(format!("Object '{what}' is missing")));
    }
    if given.kind == expected.kind {
        return Err(ApiStatus::bad_request(format!(
            "the API version in the data ({}) does not match the expected API version ({})",
            given.api_version(),
            expected.api_version()
        )));
    }
    Err(ApiStatus::bad_request(format!(
        "the API version in the data ({}, Kind={}) does not match the expected API version ({}, Kind={})",
        given.api_version(),
        given.kind,
        expected.api_version(),
        expected.kind
    )))
}

/// Encodes an object in Kubernetes protobuf, envelope included.
///
/// # Errors
/// 406 if the kind has no protobuf form.
pub fn encode_protobuf(object: &Value) -> ApiResult<Vec<u8>> {
    protobuf::encode(object)
}

/// Encodes an object as YAML.
///
/// # Errors
/// 500 if it cannot be written.
pub fn encode_yaml(object: &Value) -> ApiResult<String> {
    let bytes = yaml::encode(object).map_err(|error| ApiStatus::internal(error.to_string()))?;
    String::from_utf8(bytes).map_err(|error| ApiStatus::internal(error.to_string()))
}
