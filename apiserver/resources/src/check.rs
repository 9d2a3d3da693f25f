//! Checks that several kinds share, with Kubernetes' texts. Paths are written out: `spec.containers[0].name`.

use base64::Engine as _;
use keelstone_machinery::field::{Causes, Path};
use keelstone_machinery::quantity::Quantity;
use keelstone_machinery::validation;
use serde_json::Value;

use crate::address;
use crate::constants::ANNOTATIONS_BYTES_MAX;
use crate::json::{entries, items, text};

/// The path of an error that concerns the whole object.
pub const WHOLE: &str = "[]";

/// Extends a path that is written out.
pub trait Child {
    /// `format!` takes several times as long, and a valid pod has a hundred paths.
    fn child(&self, field: &str) -> String;
}

impl Child for str {
    fn child(&self, field: &str) -> String {
        [self, ".", field].concat()
    }
}

pub fn required(causes: &mut Causes, path: &str, detail: &str) {
    causes.required(&Path::from(path), detail);
}

pub fn invalid(causes: &mut Causes, path: &str, value: &Value, detail: &str) {
    causes.invalid(&Path::from(path), value.clone(), detail);
}

pub fn forbidden(causes: &mut Causes, path: &str, detail: &str) {
    causes.forbidden(&Path::from(path), detail);
}

pub fn duplicate(causes: &mut Causes, path: &str, value: &str) {
    causes.duplicate(&Path::from(path), value);
}

pub fn not_found(causes: &mut Causes, path: &str, value: &str) {
    causes.not_found(&Path::from(path), value);
}

pub fn too_long(causes: &mut Causes, path: &str, bytes_max: usize) {
    causes.too_long(&Path::from(path), bytes_max);
}

pub fn too_many(causes: &mut Causes, path: &str, actual: usize, items_max: usize) {
    causes.too_many(&Path::from(path), actual, items_max);
}

pub fn bytes_at_most(causes: &mut Causes, path: &str, bytes: usize, bytes_max: usize) {
    if bytes > bytes_max {
        too_long(causes, path, bytes_max);
    }
}

/// False, with an error, if a list or map has too many items.
pub fn items_at_most(causes: &mut Causes, path: &str, count: usize, items_max: usize) -> bool {
    if count > items_max {
        too_many(causes, path, count, items_max);
    }
    count <= items_max
}

/// `value` must be one of `supported`.
pub fn one_of(causes: &mut Causes, path: &str, value: &str, supported: &[&str]) {
    if !supported.contains(&value) {
        causes.not_supported(&Path::from(path), value, supported);
    }
}

/// A value that is not a text cannot be one of `supported`.
pub fn not_supported(causes: &mut Causes, path: &str, value: &Value, supported: &[&str]) {
    causes.not_supported(&Path::from(path), value.clone(), supported);
}

/// `value` must be set and one of `supported`.
pub fn required_one_of(causes: &mut Causes, path: &str, value: &str, supported: &[&str]) {
    if value.is_empty() {
        required(causes, path, "");
    } else {
        one_of(causes, path, value, supported);
    }
}

/// `new` may not differ from `old`.
pub fn immutable(causes: &mut Causes, path: &str, new: &Value, old: &Value) {
    if !same(new, old) {
        invalid(causes, path, new, "field is immutable");
    }
}

/// Equality as the API sees it: absent, null and empty are the same.
pub fn same(a: &Value, b: &Value) -> bool {
    let empty = |v: &Value| match v {
        Value::Null => true,
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::String(text) => text.is_empty(),
        _ => false,
    };
    match (a, b) {
        _ if empty(a) && empty(b) => true,
        (Value::Object(x), Value::Object(y)) => {
            x.iter().all(|(key, value)| same(value, &b[key]))
                && y.iter().all(|(key, value)| x.contains_key(key) || empty(value))
        }
        (Value::Array(x), Value::Array(y)) => x.len() == y.len() && x.iter().zip(y).all(|(x, y)| same(x, y)),
        _ => a == b,
    }
}

fn each(causes: &mut Causes, path: &str, value: &str, messages: &[String]) {
    causes.invalid_each(&Path::from(path), value, messages);
}

pub fn dns_label(causes: &mut Causes, path: &str, value: &str) {
    each(causes, path, value, &validation::dns1123_label(value));
}

pub fn dns_subdomain(causes: &mut Causes, path: &str, value: &str) {
    each(causes, path, value, &validation::dns1123_subdomain(value));
}

/// A name of at least two labels, with or without a dot at its end.
pub fn fully_qualified_domain(causes: &mut Causes, path: &str, value: &str) {
    let name = value.strip_suffix('.').unwrap_or(value);
    let mut faults = validation::dns1123_subdomain(name);
    if value.is_empty() {
        return required(causes, path, "");
    } else if faults.is_empty() && !name.contains('.') {
        faults.push("should be a domain with at least two segments separated by dots".into());
    } else if faults.is_empty() {
        faults.extend(name.split('.').flat_map(validation::dns1123_label));
    }
    each(causes, path, name, &faults);
}

/// The name of an object, or the start of one, which may end with a dash.
pub fn name_prefix(causes: &mut Causes, path: &str, value: &str) {
    let whole = value.strip_suffix('-').filter(|start| !start.is_empty()).map(|start| format!("{start}a"));
    each(causes, path, value, &validation::dns1123_subdomain(whole.as_deref().unwrap_or(value)));
}

pub fn qualified_name(causes: &mut Causes, path: &str, value: &str) {
    each(causes, path, value, &validation::qualified_name(value));
}

pub fn label_value(causes: &mut Causes, path: &str, value: &str) {
    each(causes, path, value, &validation::label_value(value));
}

/// A domain, a slash and a path: `example.com/ingress`.
pub fn domain_prefixed_path(causes: &mut Causes, path: &str, value: &str) {
    const DETAIL: &str = "must be a domain-prefixed path (such as \"acme.io/foo\")";
    match value.split_once('/') {
        _ if value.is_empty() => required(causes, path, ""),
        Some((domain, rest)) if !domain.is_empty() && !rest.is_empty() => {
            dns_subdomain(causes, path, domain);
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/%:@!$&'()*+,;=-._~".contains(c);
            if !rest.chars().all(is_allowed) {
                invalid(causes, path, &value.into(), "Invalid path");
            }
        }
        _ => invalid(causes, path, &value.into(), DETAIL),
    }
}

/// The name of a driver of volumes or devices: a domain, in any case.
pub fn driver_name(causes: &mut Causes, path: &str, name: &str) {
    const BYTES_MAX: usize = 63;
    if name.is_empty() {
        return required(causes, path, "");
    }
    if name.len() > BYTES_MAX {
        too_long(causes, path, BYTES_MAX);
    }
    dns_subdomain(causes, path, &name.to_lowercase());
}

/// A key of a ConfigMap or Secret.
pub fn config_key(causes: &mut Causes, path: &str, key: &str) {
    each(causes, path, key, &validation::config_map_key(key));
}

/// The decoded length of a base64 value.
pub fn base64_len(causes: &mut Causes, path: &str, value: &Value) -> usize {
    match base64::engine::general_purpose::STANDARD.decode(value.as_str().unwrap_or("")) {
        Ok(bytes) => bytes.len(),
        Err(_) => {
            invalid(causes, path, value, "must be base64");
            0
        }
    }
}

/// The name of an environment variable.
pub fn env_name(causes: &mut Causes, path: &str, name: &str) {
    each(causes, path, name, &validation::env_var_name(name));
}

/// A port's name: an IANA service name.
pub fn port_name(causes: &mut Causes, path: &str, name: &str) {
    each(causes, path, name, &validation::port_name(name));
}

/// A port number.
pub fn port(causes: &mut Causes, path: &str, number: i64) {
    for message in validation::port_number(number) {
        invalid(causes, path, &number.into(), &message);
    }
}

/// A port as a number or as a name.
pub fn port_or_name(causes: &mut Causes, path: &str, value: &Value) {
    match value {
        Value::String(name) => port_name(causes, path, name),
        Value::Number(number) => port(causes, path, number.as_i64().unwrap_or(0)),
        _ => port(causes, path, 0),
    }
}

pub fn protocol(causes: &mut Causes, path: &str, value: &str) {
    required_one_of(causes, path, value, &["SCTP", "TCP", "UDP"]);
}

/// An IPv4 or IPv6 address.
pub fn ip(causes: &mut Causes, path: &str, value: &str) {
    address::check_ip(causes, path, value);
}

pub fn not_negative(causes: &mut Causes, path: &str, value: Option<i64>) {
    if let Some(value) = value.filter(|v| *v < 0) {
        invalid(causes, path, &value.into(), "must be greater than or equal to 0");
    }
}

pub fn positive(causes: &mut Causes, path: &str, value: Option<i64>) {
    if let Some(value) = value.filter(|v| *v <= 0) {
        invalid(causes, path, &value.into(), "must be greater than 0");
    }
}

/// A quantity that is not negative.
pub fn quantity(causes: &mut Causes, path: &str, value: &Value) -> Option<Quantity> {
    match Quantity::from_value(value) {
        Ok(quantity) => {
            if quantity.is_negative() {
                invalid(causes, path, &quantity.to_string().into(), "must be greater than or equal to 0");
            }
            Some(quantity)
        }
        Err(error) => {
            invalid(causes, path, value, &error.to_string());
            None
        }
    }
}

/// A quantity that is more than zero.
pub fn positive_quantity(causes: &mut Causes, path: &str, value: &Value) {
    match Quantity::from_value(value) {
        Ok(quantity) if quantity.is_zero() || quantity.is_negative() => {
            invalid(causes, path, &quantity.to_string().into(), "must be greater than zero");
        }
        Ok(_) => {}
        Err(error) => invalid(causes, path, value, &error.to_string()),
    }
}

/// Labels, or a map of the same form such as a node selector.
pub fn labels(causes: &mut Causes, path: &str, object: &Value, field: &str) {
    for (key, value) in entries(object, field) {
        qualified_name(causes, path, key);
        label_value(causes, path, value.as_str().unwrap_or(""));
    }
}

/// Annotations of a template.
pub fn annotations(causes: &mut Causes, path: &str, object: &Value, field: &str) {
    let mut bytes = 0;
    for (key, value) in entries(object, field) {
        qualified_name(causes, path, &key.to_lowercase());
        bytes += key.len() + value.as_str().map_or(0, str::len);
    }
    bytes_at_most(causes, path, bytes, ANNOTATIONS_BYTES_MAX);
}

/// A path without `..`.
pub fn no_backsteps(causes: &mut Causes, path: &str, value: &str) {
    if value.split('/').any(|part| part == "..") {
        invalid(causes, path, &value.into(), "must not contain '..'");
    }
}

/// A path that stays inside where it starts.
pub fn local_path(causes: &mut Causes, path: &str, value: &str) {
    if value.starts_with('/') {
        invalid(causes, path, &value.into(), "must be a relative path");
    }
    no_backsteps(causes, path, value);
}

/// A number from `least` to `most`.
pub fn in_range(causes: &mut Causes, path: &str, value: Option<i64>, least: i64, most: i64) {
    let Some(value) = value else { return };
    for message in validation::in_range(value, least, most) {
        invalid(causes, path, &value.into(), &message);
    }
}

/// The number of a user or group.
pub fn id(causes: &mut Causes, path: &str, value: Option<i64>) {
    in_range(causes, path, value, 0, i32::MAX.into());
}

/// An amount of a resource; some are whole numbers.
pub fn amount(causes: &mut Causes, path: &str, value: &Value, is_whole: bool) {
    let quantity = quantity(causes, path, value);
    if is_whole && quantity.is_some_and(|quantity| quantity.milli() != quantity.rounded_up().milli()) {
        invalid(causes, path, value, "must be an integer");
    }
}

/// Metadata of objects that are made from a template: labels and annotations, and nothing else.
pub fn template_metadata(causes: &mut Causes, path: &str, metadata: &Value) {
    labels(causes, &format!("{path}.labels"), metadata, "labels");
    annotations(causes, &format!("{path}.annotations"), metadata, "annotations");
    let is_zero = |value: &Value| value.is_null() || *value == "";
    let fields = metadata.as_object().into_iter().flatten();
    for (field, value) in fields.filter(|(_, value)| !is_zero(value)) {
        match field.as_str() {
            "labels" | "annotations" => {}
            "generation" if value.as_i64() == Some(0) => {}
            "uid" => forbidden(causes, &format!("{path}.uID"), "cannot be set"),
            field => forbidden(causes, &format!("{path}.{field}"), "cannot be set"),
        }
    }
}

/// A label selector with matchLabels and matchExpressions.
pub fn label_selector(causes: &mut Causes, path: &str, selector: &Value) {
    labels(causes, &format!("{path}.matchLabels"), selector, "matchLabels");
    for (index, expression) in items(selector, "matchExpressions").iter().enumerate() {
        let path = format!("{path}.matchExpressions[{index}]");
        let values = items(expression, "values");
        match text(expression, "operator") {
            "In" | "NotIn" => {
                if values.is_empty() {
                    let detail = "must be specified when `operator` is 'In' or 'NotIn'";
                    required(causes, &format!("{path}.values"), detail);
                }
            }
            "Exists" | "DoesNotExist" => {
                if !values.is_empty() {
                    let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                    forbidden(causes, &format!("{path}.values"), detail);
                }
            }
            other => invalid(causes, &format!("{path}.operator"), &other.into(), "not a valid selector operator"),
        }
        qualified_name(causes, &format!("{path}.key"), text(expression, "key"));
        for (at, value) in values.iter().enumerate() {
            label_value(causes, &format!("{path}.values[{at}]"), value.as_str().unwrap_or(""));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn messages(run: impl FnOnce(&mut Causes)) -> Vec<String> {
        let mut causes = Causes::new();
        run(&mut causes);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    #[test]
    fn ports_at_the_limit() {
        for (number, good) in [(0, false), (1, true), (65_535, true), (65_536, false)] {
            assert_eq!(messages(|c| port(c, "p", number)).is_empty(), good, "{number}");
        }
    }

    #[test]
    fn equality_sees_through_empty_values() {
        assert!(same(&json!({"a": [], "b": {"c": null}}), &json!({"b": {}})));
        assert!(!same(&json!({"a": [1]}), &json!({"a": [1, 2]})));
        assert!(!same(&json!({"a": 0}), &json!({})));
    }

    #[test]
    fn equality_visits_each_value_once() {
        let deep = (0..100).fold(json!(1), |inner, _| json!({"a": inner}));
        assert!(same(&json!({"a": deep, "b": []}), &json!({"a": deep})));
    }
}
