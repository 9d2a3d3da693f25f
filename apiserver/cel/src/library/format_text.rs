//! `'%s is %d'.format([a, b])`.

use super::Function;
use crate::{
    constants::{PRECISION_MAX, TEXT_BYTES_MAX},
    types::Type,
    value::{Error, List, Map, Outcome, Value},
};
use keelstone_machinery::field::quoted;

pub(super) fn find(name: &str) -> Option<Function> {
    (name == "format").then_some(format)
}

/// The clause that follows a `%`: its letter, and the digits after the point.
#[derive(Clone, Copy)]
struct Clause {
    letter: char,
    precision: usize,
}

const PRECISION: usize = 6;

fn format<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let [Value::Text(format), Value::List(list)] = args else { return Err(Error::no_overload()) };
    let written = expand(format, list.len(), |index, clause| match list.get(index) {
        Some(value) => clause.write(&value),
        None => Err(out_of_range(index)),
    });
    written.map(|(text, _)| Value::from(text)).map_err(Error::new)
}

/// Checks a format against the types of its arguments.
///
/// # Errors
/// The index of the argument at fault, if there is one, and the message.
pub(crate) fn check(format: &str, types: &[&Type]) -> Result<(), (Option<usize>, String)> {
    let mut wrong = None;
    let checked = expand(format, types.len(), |index, clause| {
        let ty = types[index];
        if ty.is_dyn() || clause.takes(ty) {
            return Ok(String::new());
        }
        wrong = Some(index);
        Err(clause.refuses(ty.name()))
    });
    match checked {
        Err(message) => Err((wrong, message)),
        Ok((_, used)) if used < types.len() => {
            let given = types.len();
            Err((None, format!("too many arguments supplied to string.format (expected {used}, got {given})")))
        }
        Ok(_) => Ok(()),
    }
}

fn out_of_range(index: usize) -> String {
    format!("index {index} out of range")
}

/// The format with `write` for each clause, and the number of clauses.
fn expand(
    format: &str,
    count: usize,
    mut write: impl FnMut(usize, Clause) -> Result<String, String>,
) -> Result<(String, usize), String> {
    let mut out = String::new();
    let mut used = 0;
    let mut rest = format;
    while let Some((plain, tail)) = rest.split_once('%') {
        out.push_str(plain);
        if let Some(tail) = tail.strip_prefix('%') {
            out.push('%');
            rest = tail;
            continue;
        }
        if used >= count {
            return Err(out_of_range(used));
        }
        if tail.is_empty() {
            return Err("unexpected end of string".into());
        }
        let (clause, tail) =
            Clause::read(tail).map_err(|error| format!("could not parse formatting clause: {error}"))?;
        out.push_str(&write(used, clause).map_err(|error| format!("error during formatting: {error}"))?);
        if out.len() > TEXT_BYTES_MAX {
            return Err("the text is too long".into());
        }
        used += 1;
        rest = tail;
    }
    out.push_str(rest);
    Ok((out, used))
}

impl Clause {
    fn read(text: &str) -> Result<(Self, &str), String> {
        let mut precision = PRECISION;
        let mut rest = text;
        if let Some(digits) = text.strip_prefix('.') {
            let fault = |why: &str| format!("error while parsing precision: {why}");
            let end = digits.find(|c: char| !c.is_ascii_digit());
            let end = end.ok_or_else(|| fault("could not find end of precision specifier"))?;
            let number = digits[..end].parse().map_err(|_| fault("error while converting precision to integer"))?;
            if number > PRECISION_MAX {
                let why = format!("precision {number} exceeds maximum allowed precision {PRECISION_MAX}");
                return Err(fault(&why));
            }
            (precision, rest) = (number, &digits[end..]);
        }
        let letter = rest.chars().next().unwrap_or_default();
        if !"sdfebxXo".contains(letter) {
            return Err(format!("unrecognized formatting clause \"{letter}\""));
        }
        Ok((Self { letter, precision }, &rest[letter.len_utf8()..]))
    }

    fn refuses(self, name: &str) -> String {
        let rule = match self.letter {
            'd' => "decimal clause can only be used on integers",
            'f' => "fixed-point clause can only be used on doubles",
            'e' => "scientific clause can only be used on doubles",
            'b' => "only integers and bools can be formatted as binary",
            'o' => "octal clause can only be used on integers",
            'x' | 'X' => "only integers, byte buffers, and strings can be formatted as hex",
            _ => {
                "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, \
                 and timestamps"
            }
        };
        format!("{rule}, was given {name}")
    }

    fn takes(self, ty: &Type) -> bool {
        let is_int = matches!(ty, Type::Int | Type::Uint);
        match self.letter {
            'd' | 'o' => is_int,
            'f' | 'e' => matches!(ty, Type::Double | Type::Text),
            'b' => is_int || matches!(ty, Type::Bool),
            'x' | 'X' => is_int || matches!(ty, Type::Text | Type::Bytes),
            _ => !matches!(ty, Type::Optional(_) | Type::Struct(_) | Type::Opaque(_)),
        }
    }

    fn write(self, value: &Value) -> Result<String, String> {
        let refused = || self.refuses(value.type_name());
        let signed = |value: i64, digits: String| if value < 0 { format!("-{digits}") } else { digits };
        Ok(match (self.letter, value) {
            ('s', value) => shown(value).ok_or_else(refused)?,
            ('d', Value::Int(value)) => value.to_string(),
            ('d', Value::Uint(value)) => value.to_string(),
            ('b', Value::Int(value)) => signed(*value, format!("{:b}", value.unsigned_abs())),
            ('b', Value::Uint(value)) => format!("{value:b}"),
            ('b', Value::Bool(value)) => u8::from(*value).to_string(),
            ('o', Value::Int(value)) => signed(*value, format!("{:o}", value.unsigned_abs())),
            ('o', Value::Uint(value)) => format!("{value:o}"),
            ('x', Value::Int(value)) => signed(*value, format!("{:x}", value.unsigned_abs())),
            ('x', Value::Uint(value)) => format!("{value:x}"),
            ('x', Value::Text(text)) => text.bytes().map(|byte| format!("{byte:02x}")).collect(),
            ('x', Value::Bytes(bytes)) => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
            ('X', value) => Self { letter: 'x', ..self }.write(value).map_err(|_| refused())?.to_uppercase(),
            ('f' | 'e', value) => {
                let number = match value {
                    // The sum has no negative zero.
                    Value::Double(value) => *value + 0.0,
                    Value::Text(text) => match &**text {
                        "NaN" => f64::NAN,
                        "Infinity" => f64::INFINITY,
                        "-Infinity" => f64::NEG_INFINITY,
                        _ => return Err(refused()),
                    },
                    _ => return Err(refused()),
                };
                // In Kubernetes, the precision of `%e` acts as a width.
                let width = if self.letter == 'e' { self.precision } else { 0 };
                match self.letter {
                    _ if number.is_nan() => format!("{:>width$}", "NaN"),
                    _ if number.is_infinite() => {
                        format!("{:>width$}", if number > 0.0 { "\u{221e}" } else { "-\u{221e}" })
                    }
                    'f' => grouped(&format!("{number:.*}", self.precision)),
                    _ => scientific(number),
                }
            }
            _ => return Err(refused()),
        })
    }
}

/// A number with a comma before each three digits of its whole part.
fn grouped(number: &str) -> String {
    let (whole, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
    let (sign, digits) = whole.split_at(usize::from(whole.starts_with('-')));
    let mut out = sign.to_owned();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index) % 3 == 0 {
            out.push(',');
        }
        out.push(digit);
    }
    out + fraction
}

/// `3.140000×10⁰⁰`.
fn scientific(number: f64) -> String {
    const HIGH: [char; 10] = ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'];
    let text = format!("{number:.PRECISION$e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = exponent.strip_prefix('-').map_or(("", exponent), |exponent| ("⁻", exponent));
    let high = format!("{exponent:0>2}")
        .chars()
        .filter_map(|digit| HIGH.get(digit.to_digit(10)? as usize).copied())
        .collect::<String>();
    format!("{digits}×10{sign}{high}")
}

/// A value as `%s` writes it.
fn shown(value: &Value) -> Option<String> {
    Some(match value {
        Value::Null => "null".into(),
        Value::Type(name) => name.to_string(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::List(list) => list_text(list)?,
        Value::Map(map) => map_text(map)?,
        Value::Ip(_) | Value::Cidr(_) => return None,
        other => other.to_text()?,
    })
}

/// A value within a list or a map.
fn inner(value: &Value) -> Option<String> {
    Some(match value {
        Value::Text(text) => quoted(text),
        Value::Bytes(bytes) => format!("b{}", quoted(&String::from_utf8_lossy(bytes))),
        Value::Double(value) if value.is_finite() => format!("{value:.PRECISION$}"),
        Value::Double(_) => quoted(&shown(value)?),
        Value::Duration(_) => format!("duration({})", quoted(&shown(value)?)),
        Value::Time(_) => format!("timestamp({})", quoted(&shown(value)?)),
        other => shown(other)?,
    })
}

fn list_text(list: &List) -> Option<String> {
    let items: Option<Vec<String>> = list.iter().map(|item| inner(&item)).collect();
    Some(format!("[{}]", items?.join(", ")))
}

fn map_text(map: &Map) -> Option<String> {
    let entry = |key: Value| Some(format!("{}:{}", inner(&key)?, inner(&map.get(&key)?)?));
    let mut entries = map.keys().into_iter().map(entry).collect::<Option<Vec<String>>>()?;
    entries.sort();
    Some(format!("{{{}}}", entries.join(", ")))
}
