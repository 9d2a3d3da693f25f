//! Finds fields in JSON trees. Defaults, validation and admission ask a pod for many that are absent.

use serde_json::Value;

/// Maps up to this size are scanned: a scan passes over keys by their length, where the map's search reads them.
const SCANNED_ENTRIES_MAX: usize = 16;

/// `value.get(key)`.
pub fn field<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    match value.as_object()? {
        map if map.len() > SCANNED_ENTRIES_MAX => map.get(key),
        map => map.iter().find(|(name, _)| *name == key).map(|(_, value)| value),
    }
}

/// The value at a path whose keys are joined by the ASCII character `separator`.
pub fn at<'a>(mut value: &'a Value, mut path: &str, separator: u8) -> Option<&'a Value> {
    while let Some(end) = path.bytes().position(|byte| byte == separator) {
        (value, path) = (field(value, &path[..end])?, &path[end + 1..]);
    }
    field(value, path)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn small_and_large_maps_answer_alike() {
        for entries in [SCANNED_ENTRIES_MAX, SCANNED_ENTRIES_MAX + 1] {
            let object = json!({"é": Value::from_iter((0..entries).map(|n| (n.to_string(), n)))});
            let found = ["é.15", "é.99", "é.1.x", "é.", "x.1"].map(|path| at(&object, path, b'.'));
            assert_eq!(found, [Some(&json!(15)), None, None, None, None]);
        }
    }
}
