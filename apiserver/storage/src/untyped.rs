//! An object's JSON without its `apiVersion` and `kind`, cut from the encoded form that all answers share.

use serde::de::IgnoredAny;
use serde_json::Deserializer;

const TYPE_KEYS: [&[u8]; 2] = [b"\"apiVersion\"", b"\"kind\""];

/// Whether an object is written with its `apiVersion` and `kind`.
#[derive(Clone, Copy, Debug)]
pub enum TypeFields {
    Kept,
    Omitted,
}

/// Where the two fields are in an object's JSON: the begin and the end of each.
#[derive(Clone, Copy, Default)]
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

    pub fn bytes(self) -> usize {
        self.0.iter().map(|(begin, end)| (end - begin) as usize).sum()
    }

    /// The parts of `json` around the two fields.
    pub fn around(self, json: &[u8]) -> [&[u8]; 3] {
        let [first, second] = self.0.map(|(begin, end)| begin as usize..end as usize);
        [&json[..first.start], &json[first.end..second.start], &json[second.end..]]
    }

    /// Removes the two fields from the object that begins at `start` of `out`.
    pub fn remove(self, out: &mut Vec<u8>, start: usize) {
        for (begin, end) in self.0.into_iter().rev() {
            out.drain(start + begin as usize..start + end as usize);
        }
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
            let (cuts, mut out) = (Cuts::find(given.as_bytes()), format!("[{given}").into_bytes());
            cuts.remove(&mut out, 1);
            assert_eq!([&cuts.around(given.as_bytes()).concat(), &out[1..]], [wanted.as_bytes(); 2], "{given}");
            assert_eq!(given.len() - cuts.bytes(), wanted.len());
        }
    }
}
