//! An object's JSON without its `apiVersion` and `kind`, cut from the encoded form that all answers share.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Deserializer;

const TYPE_KEYS: [&[u8]; 2] = [b"\"apiVersion\"", b"\"kind\""];

/// The parts of `json` around the two fields. Keys are sorted, so `metadata` follows both, and neither it nor `spec` is read.
pub fn parts(json: &Bytes) -> Vec<Bytes> {
    let (mut parts, mut kept_from, mut at) = (Vec::new(), 0, 1);
    while parts.len() < TYPE_KEYS.len() {
        let Some((key, next)) = field(json, at) else { break };
        if TYPE_KEYS.contains(&key) {
            parts.push(json.slice(kept_from..at));
            kept_from = next;
        }
        at = next;
    }
    parts.push(json.slice(kept_from..));
    parts
}

/// The key of the field that begins `at`, and where the next field begins; `None` for the last field.
fn field(json: &[u8], at: usize) -> Option<(&[u8], usize)> {
    let colon = end_of_value(json, at)?;
    let comma = end_of_value(json, colon + 1)?;
    (json.get(comma) == Some(&b',')).then(|| (&json[at..colon], comma + 1))
}

fn end_of_value(json: &[u8], at: usize) -> Option<usize> {
    let mut values = Deserializer::from_slice(json.get(at..)?).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    Some(at + values.byte_offset())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_objects_own_type_is_cut() {
        for (given, wanted) in [
            (r#"{"apiVersion":"v1","kind":"Pod","metadata":{}}"#, r#"{"metadata":{}}"#),
            (
                r#"{"a":1,"apiVersion":"v1","b":{"kind":"x","c":2},"d":"\",\"kind\":1,","e":true,"kind":"K","metadata":{}}"#,
                r#"{"a":1,"b":{"kind":"x","c":2},"d":"\",\"kind\":1,","e":true,"metadata":{}}"#,
            ),
            (r#"{"metadata":{},"spec":null}"#, r#"{"metadata":{},"spec":null}"#),
            ("{}", "{}"),
            ("", ""),
        ] {
            assert_eq!(parts(&given.into()).concat(), wanted.as_bytes(), "{given}");
        }
    }
}
