//! Single fields of an object that is still JSON text, for readers that need no tree of it.

use serde::{Deserialize, de::IgnoredAny};
use serde_json::Deserializer;

/// Decodes one top-level field of compact JSON, and reads nothing after it: `metadata` comes before `spec` and `status`.
/// `None` if the field is absent or no `T`, and for JSON with blanks between its fields.
pub fn field<'a, T: Deserialize<'a>>(json: &'a str, name: &str) -> Option<T> {
    let mut rest = json.strip_prefix('{')?;
    loop {
        let (key, value) = first::<&str>(rest)?;
        let value = value.strip_prefix(':')?;
        if key == name {
            return Some(first(value)?.0);
        }
        rest = first::<IgnoredAny>(value)?.1.strip_prefix(',')?;
    }
}

/// The value that `json` begins with, and the text after it.
fn first<'a, T: Deserialize<'a>>(json: &'a str) -> Option<(T, &'a str)> {
    let mut values = Deserializer::from_str(json).into_iter();
    Some((values.next()?.ok()?, json.get(values.byte_offset()..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_field_of_the_object_itself_is_found() {
        let json = r#"{"a":{"m":1},"b":"\",\"m\":2","c":3,"m":4,"rest": not read"#;
        assert_eq!(field(json, "m"), Some(4));
        for other in ["", "{}", "[1]", r#"{"a":1}"#, r#"{"m":"text"}"#, r#"{"m":"#] {
            assert_eq!(field::<u8>(other, "m"), None, "{other}");
        }
    }
}
