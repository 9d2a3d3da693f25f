//! Writes YAML that readers of versions 1.1 and 1.2 take for the same value.

use libyaml_safer::{Emitter, Encoding, Error, Event, MappingStyle, ScalarStyle, SequenceStyle};
use serde_json::Value;

use super::scalar::Scalar;

pub(in crate::codec) fn encode(value: &Value) -> Result<Vec<u8>, Error> {
    let mut text = Vec::new();
    let mut emitter = Emitter::new();
    emitter.set_unicode(true);
    // Long lines are not folded.
    emitter.set_width(-1);
    emitter.set_output_string(&mut text);
    emitter.emit(Event::stream_start(Encoding::Utf8))?;
    emitter.emit(Event::document_start(None, &[], true))?;
    write(&mut emitter, value)?;
    emitter.emit(Event::document_end(true))?;
    emitter.flush()?;
    Ok(text)
}

fn write(emitter: &mut Emitter, value: &Value) -> Result<(), Error> {
    match value {
        Value::Object(map) => {
            emitter.emit(Event::mapping_start(None, None, true, MappingStyle::Any))?;
            for (key, value) in map {
                emitter.emit(string(key))?;
                write(emitter, value)?;
            }
            emitter.emit(Event::mapping_end())
        }
        Value::Array(items) => {
            emitter.emit(Event::sequence_start(None, None, true, SequenceStyle::Any))?;
            items.iter().try_for_each(|item| write(emitter, item))?;
            emitter.emit(Event::sequence_end())
        }
        Value::String(text) => emitter.emit(string(text)),
        other => emitter.emit(Event::scalar(None, None, &other.to_string(), true, true, ScalarStyle::Plain)),
    }
}

fn string(text: &str) -> Event {
    let style = match text {
        // These break a line in YAML 1.1 only, so they must be escaped.
        _ if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) => ScalarStyle::DoubleQuoted,
        _ if text.contains('\n') => ScalarStyle::Literal,
        _ if is_ambiguous(text) => ScalarStyle::SingleQuoted,
        // The emitter adds the quotes that the syntax needs.
        _ => ScalarStyle::Any,
    };
    Event::scalar(None, None, text, true, true, style)
}

/// Whether some reader takes the text for another type if it has no quotes. Ours knows neither times nor numbers that
/// are in base 60 or beyond 64 bits, but Python's does.
fn is_ambiguous(text: &str) -> bool {
    let digits = text.trim_start_matches(['+', '-']);
    let is_number = || {
        let is_base_60 = digits.contains(':') && digits.bytes().all(|byte| b"0123456789_:.".contains(&byte));
        let has_base = ["0x", "0o", "0b"].iter().any(|prefix| digits.starts_with(prefix));
        is_base_60 || has_base || digits.replace('_', "").parse::<f64>().is_ok()
    };
    let is_date = || {
        let mut parts = text.split(['-', 'T', 't', ' ']);
        let mut is_next = |lengths: &[usize]| {
            parts.next().is_some_and(|part| lengths.contains(&part.len()) && part.parse::<u16>().is_ok())
        };
        is_next(&[4]) && is_next(&[1, 2]) && is_next(&[1, 2])
    };
    let looks_numeric = digits.starts_with(|first: char| first.is_ascii_digit() || first == '.');
    text == "="
        || (looks_numeric && (is_number() || is_date()))
        || !matches!(Scalar::plain(text.into()), Scalar::Text(_))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::codec::{decode_yaml, encode_yaml};

    #[test]
    fn only_strings_that_look_like_other_types_get_quotes() {
        let quoted = ["yes", "On", "n", "~", "", "<<", "=", "1_000", "0777", "1:30", "1e999", "2026-01-02T03:04:05Z"];
        quoted.iter().for_each(|text| assert_eq!(encode_yaml(&json!(text)).unwrap(), format!("'{text}'\n")));
        let object = json!({"a": [{"b": "10.0.0.1", "c": "100m"}], "d": {}, "e": [], "f": "x\ny\n", "on": 1.5});
        let expected = "a:\n- b: 10.0.0.1\n  c: 100m\nd: {}\ne: []\nf: |\n  x\n  y\n'on': 1.5\n";
        assert_eq!(encode_yaml(&object).unwrap(), expected);
    }

    fn text() -> impl Strategy<Value = String> {
        prop_oneof![
            "(?i)y|n|yes|no|on|off|true|false|null|~|<<|[-+]?\\.(inf|nan)",
            "[-+]?(0[xob])?[0-9a-f_.:e]{0,6}",
            "[-a:#'\"|>?&*!%@,.\\[\\]{} \\\\\t\r\n\u{0}\u{85}\u{a0}\u{2028}\u{feff}]{0,8}",
            any::<String>(),
        ]
    }

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            6 => text().prop_map(Value::from),
            1 => any::<Option<bool>>().prop_map(Value::from),
            1 => any::<i64>().prop_map(Value::from),
            1 => any::<i32>().prop_map(|whole| Value::from(f64::from(whole) + 0.5)),
        ];
        leaf.prop_recursive(3, 24, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::vec((text(), inner), 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn both_versions_of_yaml_read_back_what_was_written(key in text(), value in value()) {
            let object = json!({key: value});
            let text = encode_yaml(&object).unwrap();
            prop_assert_eq!(&decode_yaml(text.as_bytes()).unwrap().object, &object, "{}", text);
            prop_assert_eq!(&serde_yaml_ng::from_str::<Value>(&text).unwrap(), &object, "{}", text);
        }
    }
}
