//! The values of YAML 1.1 scalars, except for numbers in base 60.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::codec::yaml_fraction;

const TAGS: &str = "tag:yaml.org,2002:";

#[derive(Debug, PartialEq)]
pub(super) enum Scalar {
    Null,
    Bool(bool),
    Int(i64),
    /// Beyond what `Int` holds.
    Uint(u64),
    Float(f64),
    Text(String),
    /// As a key, it brings in the entries of other maps.
    Merge,
}

impl Scalar {
    /// A scalar without a tag is what its text looks like if it is `plain`, which is without quotes.
    pub fn resolve(tag: Option<&str>, plain: bool, text: String) -> Result<Self, String> {
        let Some(tag) = tag else { return Ok(if plain { Self::plain(text) } else { Self::Text(text) }) };
        let wanted = match tag.strip_prefix(TAGS) {
            Some("merge") if text == "<<" => return Ok(Self::Merge),
            Some("binary") => {
                let bytes = STANDARD.decode(text).map_err(|_| "!!binary value contains invalid base64 data")?;
                return Ok(Self::Text(String::from_utf8_lossy(&bytes).into_owned()));
            }
            Some(name @ ("null" | "bool" | "int" | "float")) => name,
            _ => return Ok(Self::Text(text)),
        };
        let wrong = format!("cannot decode `{text}` as a !!{wanted}");
        match (wanted, Self::plain(text)) {
            ("float", Self::Int(int)) => Ok(Self::Float(int as f64)),
            ("null", value @ Self::Null)
            | ("bool", value @ Self::Bool(_))
            | ("int", value @ (Self::Int(_) | Self::Uint(_)))
            | ("float", value @ Self::Float(_)) => Ok(value),
            _ => Err(wrong),
        }
    }

    pub fn plain(text: String) -> Self {
        match text.as_str() {
            "" | "~" | "null" | "Null" | "NULL" => Self::Null,
            "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => Self::Bool(true),
            "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => Self::Bool(false),
            ".nan" | ".NaN" | ".NAN" => Self::Float(f64::NAN),
            ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => Self::Float(f64::INFINITY),
            "-.inf" | "-.Inf" | "-.INF" => Self::Float(f64::NEG_INFINITY),
            "<<" => Self::Merge,
            other => number(other).unwrap_or(Self::Text(text)),
        }
    }

    pub fn to_value(&self) -> Result<Value, String> {
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Int(value) => Value::from(*value),
            Self::Uint(value) => Value::from(*value),
            Self::Float(value) => yaml_fraction(*value).ok_or_else(|| format!("json: unsupported value: {value}"))?,
            Self::Text(text) => Value::from(text.as_str()),
            Self::Merge => Value::from("<<"),
        })
    }

    pub fn to_key(&self) -> Result<String, String> {
        Ok(match self {
            Self::Text(text) => text.clone(),
            Self::Bool(value) => value.to_string(),
            Self::Int(value) => value.to_string(),
            Self::Float(value) => float_key(*value as f32),
            Self::Merge => "<<".to_owned(),
            Self::Null | Self::Uint(_) => return Err("unsupported map key".to_owned()),
        })
    }
}

/// Integers as Go writes them and decimal fractions, both with underscores anywhere.
fn number(text: &str) -> Option<Scalar> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) {
        return None;
    }
    let plain = text.replace('_', "");
    let fraction = || {
        let decimal = plain.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'+' | b'-' | b'.' | b'e' | b'E'));
        plain.parse().ok().filter(|value: &f64| decimal && value.is_finite()).map(Scalar::Float)
    };
    integer(&plain).or_else(fraction)
}

fn integer(text: &str) -> Option<Scalar> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (base, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', _, ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', _, ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', _, ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    if digits.starts_with('+') {
        return None;
    }
    let size = u64::from_str_radix(digits, base).ok()?;
    if text.starts_with('-') {
        return 0_i64.checked_sub_unsigned(size).map(Scalar::Int);
    }
    match i64::try_from(size) {
        Ok(int) => Some(Scalar::Int(int)),
        Err(_) => (!text.starts_with('+')).then_some(Scalar::Uint(size)),
    }
}

/// The shortest digits, with an exponent where Go writes one.
fn float_key(value: f32) -> String {
    if !value.is_finite() {
        return if value.is_nan() {
            ".nan"
        } else if value > 0.0 {
            ".inf"
        } else {
            "-.inf"
        }
        .to_owned();
    }
    let shortest = format!("{value:e}");
    let (digits, exponent) = shortest.split_once('e').unwrap_or((&shortest, "0"));
    match exponent.parse().unwrap_or(0) {
        -4..=5 => value.to_string(),
        exponent => format!("{digits}e{}{:02}", if exponent < 0 { '-' } else { '+' }, i32::abs(exponent)),
    }
}
