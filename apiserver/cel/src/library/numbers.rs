//! Conversions between types, and sizes.

use std::sync::Arc;

use super::Function;
use crate::value::{Error, Outcome, Value};

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "size" => |args| match args {
            [Value::Text(_) | Value::Bytes(_) | Value::List(_) | Value::Map(_)] => {
                Ok(Value::Int(i64::try_from(args[0].size()).unwrap_or(i64::MAX)))
            }
            _ => Err(Error::no_overload()),
        },
        "type" => |args| match args {
            [value] => Ok(Value::Type(Arc::from(value.type_name()))),
            _ => Err(Error::no_overload()),
        },
        "dyn" => |args| args.first().cloned().ok_or_else(Error::no_overload),
        "bool" => |args| match args {
            [Value::Bool(value)] => Ok(Value::Bool(*value)),
            [Value::Text(text)] => match &**text {
                "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(Value::Bool(true)),
                "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(Value::Bool(false)),
                _ => Err(not_converted(&args[0], "bool")),
            },
            _ => Err(Error::no_overload()),
        },
        "bytes" => |args| match args {
            [Value::Bytes(value)] => Ok(Value::Bytes(value.clone())),
            [Value::Text(text)] => Ok(Value::Bytes(text.as_bytes().into())),
            _ => Err(Error::no_overload()),
        },
        "string" => string,
        "int" => int,
        "uint" => uint,
        "double" => double,
        _ => return None,
    })
}

fn not_converted(value: &Value, to: &str) -> Error {
    Error::new(format!("type conversion error from '{}' to '{to}'", value.type_name()))
}

fn string<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    match args {
        [Value::Text(text)] => Ok(Value::Text(text.clone())),
        [Value::Bytes(bytes)] => match String::from_utf8(bytes.to_vec()) {
            Ok(text) => Ok(Value::from(text)),
            Err(_) => Err(Error::new("invalid UTF-8 in bytes, cannot convert to string")),
        },
        [value] => value.to_text().map(Value::from).ok_or_else(Error::no_overload),
        _ => Err(Error::no_overload()),
    }
}

fn int<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let overflow = || Error::new("integer overflow");
    Ok(Value::Int(match args {
        [Value::Int(value)] => *value,
        [Value::Uint(value)] => i64::try_from(*value).map_err(|_| overflow())?,
        // The bounds themselves are no doubles that can be converted back.
        [Value::Double(value)] if value.abs() < 9_223_372_036_854_775_807.0 => *value as i64,
        [Value::Double(_)] => return Err(overflow()),
        [Value::Duration(value)] => *value,
        [Value::Time(value)] => value.unix_s(),
        [Value::Text(text)] => text.parse().map_err(|_| not_converted(&args[0], "int"))?,
        _ => return Err(Error::no_overload()),
    }))
}

fn uint<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let overflow = || Error::new("unsigned integer overflow");
    Ok(Value::Uint(match args {
        [Value::Uint(value)] => *value,
        [Value::Int(value)] => u64::try_from(*value).map_err(|_| overflow())?,
        [Value::Double(value)] if *value >= 0.0 && *value < 18_446_744_073_709_551_615.0 => *value as u64,
        [Value::Double(_)] => return Err(overflow()),
        [Value::Text(text)] => {
            let digits = Some(&**text).filter(|text| !text.starts_with('+'));
            digits.and_then(|text| text.parse().ok()).ok_or_else(|| not_converted(&args[0], "uint"))?
        }
        _ => return Err(Error::no_overload()),
    }))
}

fn double<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    Ok(Value::Double(match args {
        [Value::Double(value)] => *value,
        [Value::Int(value)] => *value as f64,
        [Value::Uint(value)] => *value as f64,
        [Value::Text(text)] => {
            // Digits that are out of range are an error, and not infinity.
            let fits = |number: &f64| number.is_finite() || !text.contains(|c: char| c.is_ascii_digit());
            text.parse().ok().filter(fits).ok_or_else(|| not_converted(&args[0], "double"))?
        }
        _ => return Err(Error::no_overload()),
    }))
}

/// A double as `string(x)` shows it: with an exponent if it is large or small.
pub(crate) fn shown_double(value: f64) -> String {
    if !value.is_finite() {
        let sign = if value > 0.0 { "+" } else { "-" };
        return if value.is_nan() { "NaN".into() } else { format!("{sign}Inf") };
    }
    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    match exponent.parse::<i32>().unwrap_or(0) {
        -4..=5 => value.to_string(),
        exponent => format!("{digits}e{}{:02}", if exponent < 0 { '-' } else { '+' }, exponent.abs()),
    }
}

/// The result of the function, or the error of what it is about.
pub(super) fn converted<'a, T>(value: Option<T>, from: &Value, to: &str, make: fn(T) -> Value<'a>) -> Outcome<'a> {
    value.map(make).ok_or_else(|| match from {
        Value::Text(_) => not_converted(from, to),
        _ => Error::no_overload(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_as_text() {
        for (value, text) in [(-12300.0, "-12300"), (1e6, "1e+06"), (1.5, "1.5"), (0.00001, "1e-05"), (2e21, "2e+21")] {
            assert_eq!(shown_double(value), text);
        }
    }
}
