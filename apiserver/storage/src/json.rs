//! Writes objects as JSON, byte for byte as `serde_json` does. Each write is encoded for the store and again for the
//! cache, and `serde_json` looks for escapes one byte at a time.

use serde_json::Value;

pub fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::String(text) => write_text(text, out),
        Value::Array(items) => write_all(b"[]", items, out, write),
        Value::Object(fields) => write_all(b"{}", fields, out, |(name, value), out| {
            write_text(name, out);
            out.push(b':');
            write(value, out);
        }),
        // A `Value` has no non-finite numbers, and a vector takes all bytes.
        scalar => drop(serde_json::to_writer(out, scalar)),
    }
}

fn write_all<T>(
    brackets: &[u8; 2],
    all: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    one: impl Fn(T, &mut Vec<u8>),
) {
    out.push(brackets[0]);
    for (index, item) in all.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        one(item, out);
    }
    out.push(brackets[1]);
}

fn write_text(text: &str, out: &mut Vec<u8>) {
    // Unlike `any`, a fold has no early exit, so the compiler checks many bytes at once.
    if text.bytes().fold(false, |found, byte| found | (byte < b' ') | (byte == b'"') | (byte == b'\\')) {
        return drop(serde_json::to_writer(out, text));
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn text() -> impl Strategy<Value = String> {
        prop_oneof!["[a-z]{0,70}[\\x00-\\x7f]?[a-z]{0,3}", any::<String>()]
    }

    fn value() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof![
            any::<Option<bool>>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            text().prop_map(Value::from),
        ];
        scalar.prop_recursive(4, 32, 4, |inner| {
            prop_oneof![
                vec(inner.clone(), 0..4).prop_map(Value::from),
                vec((text(), inner), 0..4).prop_map(Value::from_iter)
            ]
        })
    }

    fn written(value: &Value) -> Vec<u8> {
        let mut out = Vec::new();
        write(value, &mut out);
        out
    }

    proptest! {
        #[test]
        fn the_bytes_are_those_of_serde_json(value in value()) {
            prop_assert_eq!(written(&value), serde_json::to_vec(&value).unwrap());
        }
    }

    #[test]
    fn each_ascii_character_is_escaped_as_by_serde_json() {
        for text in ('\0'..='\x7f').map(|one| Value::from(one.to_string())) {
            assert_eq!(written(&text), serde_json::to_vec(&text).unwrap());
        }
    }
}
