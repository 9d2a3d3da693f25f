//! Whether values are what their schema asks for, in Kubernetes' words.

use std::cmp::Reverse;

use keelstone_cel::formats;
use keelstone_machinery::{
    facts::ListType,
    field::{Causes, Path, Step},
    keyed_items::KeyedItems,
};
use serde_json::Value;

use crate::schema::{Additional, Bounds, Schema};

/// Above this, a float cannot hold every integer.
const EXACT_FLOAT_MAX: f64 = ((1_u64 << 53) - 1) as f64;
/// The relative error that `multipleOf` allows, because 0.3 is no exact multiple of 0.1 in binary.
const MULTIPLE_ERROR_MAX: f64 = 1e-9;

/// Errors of a value. What an update leaves as it is in `old` may be wrong: the rule may be newer than the object.
pub fn check(schema: &Schema, value: &Value, old: Option<&Value>, at: &Step, causes: &mut Causes) {
    let mut found = Causes::new();
    check_node(schema, value, old, at, &mut found);
    if !found.is_empty() && !is_unchanged(schema, value, old) {
        causes.extend(found);
    }
}

/// The order of a list with keys does not count. As in Kubernetes, a field without a schema always counts as changed.
fn is_unchanged(schema: &Schema, value: &Value, old: Option<&Value>) -> bool {
    match (value, old, &schema.items) {
        (Value::Object(new), Some(Value::Object(old)), _) => {
            let is_kept =
                |(name, value)| schema.field(name).is_some_and(|inner| is_unchanged(inner, value, old.get(name)));
            new.len() == old.len() && new.iter().map(|(name, value)| (name.as_str(), value)).all(is_kept)
        }
        (Value::Array(new), Some(Value::Array(before)), Some(inner)) if schema.list == ListType::Map => {
            let old = KeyedItems::new(&schema.keys, old);
            new.len() == before.len() && new.iter().all(|item| is_unchanged(inner, item, old.find(item)))
        }
        _ => old == Some(value),
    }
}

fn check_node(schema: &Schema, value: &Value, old: Option<&Value>, at: &Step, causes: &mut Causes) {
    check_type(schema, value, at, causes);
    if !value.is_null() {
        check_alternatives(schema, value, at, causes);
        match value {
            Value::String(text) => check_text(schema, text, at, causes),
            Value::Number(_) => check_number(schema, value, at, causes),
            Value::Array(list) => {
                let old = KeyedItems::new(&schema.keys, old);
                for (index, item) in list.iter().enumerate() {
                    if let Some(inner) = &schema.items {
                        check(inner, item, old.find(item), &Step::Index(at, index), causes);
                    }
                }
                let (count, bounds) = (list.len(), schema.checks.items);
                check_count(bounds, count, "items", at, causes);
            }
            _ => {}
        }
    }
    check_enumeration(schema, value, at, causes);
    if let Value::Object(_) = value {
        check_fields(schema, value, old, at, causes);
    }
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if !number.is_i64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn check_type(schema: &Schema, value: &Value, at: &Step, causes: &mut Causes) {
    let wanted = if schema.int_or_string { "integer,string" } else { schema.kind.as_str() };
    let given = type_of(value);
    let is_whole = || value.as_f64().is_some_and(|number| number.fract() == 0.0 && number.abs() <= EXACT_FLOAT_MAX);
    let fits = match (wanted, given) {
        ("", _) => true,
        (_, "null") => schema.nullable,
        ("number", "integer") | ("integer,string", "integer" | "string") => true,
        ("integer" | "integer,string", "number") => is_whole(),
        _ => wanted == given,
    };
    if !fits {
        let path = at.path(true);
        let detail = format!("{path} in body must be of type {wanted}: {given:?}");
        causes.type_invalid(&Path::from(path.as_str()), given, &detail);
    }
}

fn invalid(at: &Step, value: impl Into<Value>, detail: &str, causes: &mut Causes) {
    let path = at.path(true);
    causes.invalid(&Path::from(path.as_str()), value, &format!("{path} in body {detail}"));
}

fn check_text(schema: &Schema, text: &str, at: &Step, causes: &mut Causes) {
    let checks = &schema.checks;
    let path = || Path::from(at.path(true).as_str());
    let chars = || text.chars().count() as u64;
    if let Some(max) = checks.length.max.filter(|max| chars() > *max) {
        causes.too_long(&path(), usize::try_from(max).unwrap_or(usize::MAX));
    } else if let Some(min) = checks.length.min.filter(|min| chars() < *min) {
        invalid(at, text, &format!("should be at least {min} chars long"), causes);
    } else if let Some((pattern, compiled)) = &checks.pattern
        && !compiled.as_ref().is_some_and(|compiled| compiled.is_match(text))
    {
        invalid(at, text, &format!("should match '{pattern}'"), causes);
    }
    if formats::is_known(&schema.kind, &checks.format) && !formats::has(&checks.format, text) {
        let detail = format!("{} in body must be of type {}: {text:?}", path(), checks.format);
        causes.type_invalid(&path(), text, &detail);
    }
}

fn check_number(schema: &Schema, value: &Value, at: &Step, causes: &mut Causes) {
    let (checks, number) = (&schema.checks, value.as_f64().unwrap_or_default());
    let within = match (schema.kind.as_str(), checks.format.as_str()) {
        ("integer", "int32") => (f64::from(i32::MIN)..=f64::from(i32::MAX)).contains(&number),
        ("number", "float") => number.abs() <= f64::from(f32::MAX),
        _ => true,
    };
    if !within {
        let (kind, format) = (&schema.kind, &checks.format);
        let detail = format!("Checked value must be of type {kind} with format {format} in {}", at.path(true));
        causes.invalid(&Path::root(), "", &detail);
    }
    if let Some(factor) = checks.multiple_of.filter(|factor| !is_multiple(value, *factor)) {
        invalid(at, value.clone(), &format!("should be a multiple of {factor}"), causes);
    }
    let than = |exclusive| if exclusive { "than" } else { "than or equal to" };
    let is_below = |min: &f64| number < *min || (checks.exclusive_minimum && number == *min);
    if let Some(min) = checks.minimum.filter(is_below) {
        invalid(at, value.clone(), &format!("should be greater {} {min}", than(checks.exclusive_minimum)), causes);
    }
    let is_above = |max: &f64| number > *max || (checks.exclusive_maximum && number == *max);
    if let Some(max) = checks.maximum.filter(is_above) {
        invalid(at, value.clone(), &format!("should be less {} {max}", than(checks.exclusive_maximum)), causes);
    }
}

fn is_multiple(value: &Value, factor: f64) -> bool {
    if let Some(integer) = value.as_i64().filter(|_| factor.fract() == 0.0) {
        return integer.checked_rem(factor as i64) == Some(0);
    }
    let times = value.as_f64().unwrap_or_default() / factor;
    (times - times.round()).abs() <= MULTIPLE_ERROR_MAX * times.round().abs()
}

fn check_count(bounds: Bounds, count: usize, what: &str, at: &Step, causes: &mut Causes) {
    if let Some(min) = bounds.min.filter(|min| (count as u64) < *min) {
        invalid(at, count, &format!("should have at least {min} {what}"), causes);
    }
    if let Some(max) = bounds.max.filter(|max| count as u64 > *max) {
        causes.too_many(&Path::from(at.path(true).as_str()), count, usize::try_from(max).unwrap_or(usize::MAX));
    }
}

fn check_enumeration(schema: &Schema, value: &Value, at: &Step, causes: &mut Causes) {
    let allowed = &schema.checks.enumeration;
    let same = |one: &Value| one == value || (one.is_number() && one.as_f64() == value.as_f64());
    if allowed.is_empty() || allowed.iter().any(same) {
        return;
    }
    let shown = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let allowed: Vec<String> = allowed.iter().map(shown).collect();
    let allowed: Vec<&str> = allowed.iter().map(String::as_str).collect();
    causes.not_supported(&Path::from(at.path(true).as_str()), value.clone(), &allowed);
}

fn check_fields(schema: &Schema, value: &Value, old: Option<&Value>, at: &Step, causes: &mut Causes) {
    let Some(map) = value.as_object() else { return };
    check_count(schema.checks.properties, map.len(), "properties", at, causes);
    for (name, below) in map {
        let old = old.and_then(|old| old.get(name));
        match schema.field(name) {
            Some(inner) => check(inner, below, old, &Step::Field(at, name), causes),
            None if matches!(schema.additional, Additional::Forbidden) => {
                let path = at.path(true);
                let detail = format!("{path}.{name} in body is a forbidden property");
                causes.invalid(&Path::from(path.as_str()), name.as_str(), &detail);
            }
            None => {}
        }
    }
    for name in schema.checks.required.iter().filter(|name| !map.contains_key(*name)) {
        causes.required(&Path::from(Step::Field(at, name).path(true).as_str()), "");
    }
}

/// `allOf`, `anyOf`, `oneOf` and `not`.
fn check_alternatives(schema: &Schema, value: &Value, at: &Step, causes: &mut Causes) {
    let checks = &schema.checks;
    let errors = |alternative: &Schema| {
        let mut found = Causes::new();
        check_node(alternative, value, None, at, &mut found);
        found
    };
    let mut refuse = |detail: &str| {
        causes.invalid(&Path::root(), "", &format!("{:?} must {detail}", at.path(true)));
    };
    let mut more = Causes::new();
    if !checks.any_of.is_empty() {
        let found: Vec<Causes> = checks.any_of.iter().map(errors).collect();
        if found.iter().all(|found| !found.is_empty()) {
            refuse("validate at least one schema (anyOf)");
            more.extend(nearest(&checks.any_of, found, value));
        }
    }
    if !checks.one_of.is_empty() {
        let found: Vec<Causes> = checks.one_of.iter().map(errors).collect();
        match found.iter().filter(|found| found.is_empty()).count() {
            0 => {
                refuse("validate one and only one schema (oneOf). Found none valid");
                more.extend(nearest(&checks.one_of, found, value));
            }
            1 => {}
            count => {
                refuse(&format!("validate one and only one schema (oneOf). Found {count} valid alternatives"));
            }
        }
    }
    let found: Vec<Causes> = checks.all_of.iter().map(errors).collect();
    let failed = found.iter().filter(|found| !found.is_empty()).count();
    if failed > 0 {
        let none = if failed == found.len() { ". None validated" } else { "" };
        refuse(&format!("validate all the schemas (allOf){none}"));
        found.into_iter().for_each(|found| more.extend(found));
    }
    if checks.not.as_deref().is_some_and(|not| errors(not).is_empty()) {
        refuse("not validate the schema (not)");
    }
    causes.extend(more);
}

/// The errors of the first alternative that describes the most parts of the value.
fn nearest(alternatives: &[Schema], found: Vec<Causes>, value: &Value) -> Causes {
    let best = alternatives.iter().zip(found).min_by_key(|(schema, _)| Reverse(described(schema, value)));
    best.map(|(_, causes)| causes).unwrap_or_default()
}

/// The depth is that of the schema.
fn described(schema: &Schema, value: &Value) -> usize {
    1 + match (value, &schema.items) {
        (Value::Object(map), _) => {
            map.iter().filter_map(|(name, field)| Some(described(schema.field(name)?, field))).sum()
        }
        (Value::Array(list), Some(inner)) => list.iter().map(|item| described(inner, item)).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn errors(schema: &Value, value: Value, old: Option<Value>) -> Vec<String> {
        let mut causes = Causes::new();
        check(&Schema::read(schema), &value, old.as_ref(), &Step::Root, &mut causes);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    #[test]
    fn errors_have_the_known_texts() {
        let schema = json!({"type": "object", "required": ["spec"], "properties": {"spec": {"type": "object",
        "required": ["name"], "properties": {
            "name": {"type": "string", "maxLength": 5, "minLength": 2, "pattern": "^a"},
            "size": {"type": "integer", "minimum": 1, "maximum": 10},
            "half": {"type": "number", "exclusiveMinimum": true, "minimum": 0},
            "mode": {"type": "string", "enum": ["A", "B"]},
            "port": {"x-kubernetes-int-or-string": true},
            "when": {"type": "string", "format": "date-time"},
            "list": {"type": "array", "minItems": 1, "maxItems": 2, "items": {"type": "string"}},
            "one": {"type": "object", "oneOf": [{"required": ["a"]}, {"required": ["b"]}]},
        }}}});
        let spec = |spec: Value| errors(&schema, json!({ "spec": spec }), None);
        assert_eq!(errors(&schema, json!({}), None), ["spec: Required value"]);
        assert_eq!(spec(json!({"name": "ab", "size": 1.0, "port": "http", "half": 1})), [""; 0]);
        assert_eq!(spec(json!({})), ["spec.name: Required value"]);
        for (field, value, error) in [
            (
                "size",
                json!("x"),
                "spec.size: Invalid value: \"string\": spec.size in body must be of type integer: \"string\"",
            ),
            ("size", json!(0), "spec.size: Invalid value: 0: spec.size in body should be greater than or equal to 1"),
            ("size", json!(11), "spec.size: Invalid value: 11: spec.size in body should be less than or equal to 10"),
            (
                "size",
                json!(null),
                "spec.size: Invalid value: \"null\": spec.size in body must be of type integer: \"null\"",
            ),
            ("half", json!(0), "spec.half: Invalid value: 0: spec.half in body should be greater than 0"),
            ("mode", json!("C"), "spec.mode: Unsupported value: \"C\": supported values: \"A\", \"B\""),
            (
                "port",
                json!(1.5),
                "spec.port: Invalid value: \"number\": spec.port in body must be of type integer,string: \"number\"",
            ),
            ("when", json!("x"), "spec.when: Invalid value: \"x\": spec.when in body must be of type date-time: \"x\""),
            ("list", json!([]), "spec.list: Invalid value: 0: spec.list in body should have at least 1 items"),
            ("list", json!(["a", "b", "c"]), "spec.list: Too many: 3: must have at most 2 items"),
            (
                "list",
                json!([1]),
                "spec.list[0]: Invalid value: \"integer\": spec.list[0] in body must be of type string: \"integer\"",
            ),
            (
                "one",
                json!({"a": 1, "b": 1}),
                "<nil>: Invalid value: \"\": \"spec.one\" must validate one and only one schema (oneOf). Found 2 valid alternatives",
            ),
        ] {
            let mut object = json!({"name": "ab"});
            object[field] = value;
            assert_eq!(spec(object), [error]);
        }
        assert_eq!(spec(json!({"name": "abcdef"})), ["spec.name: Too long: may not be more than 5 bytes"]);
        assert_eq!(
            spec(json!({"name": "b1"})),
            ["spec.name: Invalid value: \"b1\": spec.name in body should match '^a'"]
        );
    }

    #[test]
    fn what_an_update_leaves_may_be_wrong() {
        let schema = json!({"properties": {
            "a": {"type": "integer"}, "b": {"type": "integer"},
            "map": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"],
                "items": {"properties": {"k": {}, "v": {"maximum": 1}, "w": {}}}},
            "atomic": {"type": "array", "items": {"maximum": 1}},
        }});
        let old = json!({"a": "x", "map": [{"k": 1, "v": 5}], "atomic": [5, 1]});
        assert_eq!(errors(&schema, json!({"a": "x", "b": 1}), Some(old.clone())), [""; 0]);
        assert_eq!(errors(&schema, json!({"a": "y"}), Some(old.clone())).len(), 1);
        let moved = json!({"map": [{"k": 0}, {"k": 1, "v": 5, "w": 1}], "atomic": [5, 1]});
        assert_eq!(errors(&schema, moved, Some(old.clone())), [""; 0]);
        assert_eq!(errors(&schema, json!({"atomic": [5]}), Some(old)).len(), 1);
    }
}
