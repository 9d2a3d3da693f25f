//! Measures of JSON values, for the laws of several targets.

use serde_json::Value;

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|map| map.values()))
}

/// The number of values in a document, itself included.
pub fn count(value: &Value) -> usize {
    1 + children(value).map(count).sum::<usize>()
}

/// How deep lists and maps are nested; 0 for a scalar.
pub fn depth(value: &Value) -> usize {
    usize::from(value.is_array() || value.is_object()) + children(value).map(depth).max().unwrap_or(0)
}

/// Equality, but for the last digits of numbers, which `serde_json` does not read exactly.
pub fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(a), Value::Number(b)) if a.is_f64() || b.is_f64() => {
            let (a, b) = (a.as_f64().unwrap_or_default(), b.as_f64().unwrap_or_default());
            (a - b).abs() <= (a.abs() * 1e-14).max(f64::MIN_POSITIVE)
        }
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b)),
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(key, a)| b.get(key).is_some_and(|b| is_same(a, b)))
        }
        _ => one == other,
    }
}

#[track_caller]
pub fn assert_same(one: &Value, other: &Value, law: &str) {
    assert!(is_same(one, other), "{law}:\n{one}\n{other}");
}
