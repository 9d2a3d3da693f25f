//! An object's JSON without its `apiVersion` and `kind`, cut from the encoded form that all answers share.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Deserializer;

const TYPE_KEYS: [&[u8]; 2] = [b"\"apiVersion\"", b"\"kind\""];

/// Where the two fields are in an object's JSON: the begin and the end of each.
#[derive(Clone, Copy)]
pub struct Cuts([(u32, u32); 2]);

impl Cuts {
    /// Keys are sorted, so `metadata` follows both fields, and neither it nor `spec` is read.
    pub fn find(json: &[u8]) -> Self {
        let (mut cuts, mut found, mut at) = ([(0, 0); 2], 0, 1);
        while let Some((key, next)) = (found < cuts.len()).then(|| field(json, at)).flatten() {
            if let (true, Ok(begin), Ok(end)) = (TYPE_KEYS.contains(&key), at.try_into(), next.try_into()) {
                // A second field that is absent is an empty cut after the first.
                cuts[found..].fill((end, end));
                cuts[found] = (begin, end);
                found += 1;
            }
            at = next;
        }
        Self(cuts)
    }

    /// The parts of `json` around the two fields.
    pub fn apply(self, json: &Bytes) -> [Bytes; 3] {
        let [first, second] = self.0.map(|(begin, end)| begin as usize..end as usize);
        // Static bytes spare the count of references, which all readers of the object share.
        let head = if first.start == 1 { Bytes::from_static(b"{") } else { json.slice(..first.start) };
        [head, json.slice(first.end..second.start), json.slice(second.end..)]
    }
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
            (r#"{"a":1,"kind":"K","metadata":{}}"#, r#"{"a":1,"metadata":{}}"#),
            ("{}", "{}"),
            ("", ""),
        ] {
            let parts = Cuts::find(given.as_bytes()).apply(&given.into());
            assert_eq!(parts.concat(), wanted.as_bytes(), "{given}");
        }
    }
}
