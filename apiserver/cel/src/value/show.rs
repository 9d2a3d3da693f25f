//! Values as text.

use std::fmt;

use super::Value;
use crate::library::{numbers::shown_double, time};
use keelstone_machinery::field::quoted;

impl Value<'_> {
    /// The text that `string(x)` gives; `None` for types without such a form.
    pub(crate) fn to_text(&self) -> Option<String> {
        Some(match self {
            Self::Bool(value) => value.to_string(),
            Self::Int(value) => value.to_string(),
            Self::Uint(value) => value.to_string(),
            Self::Double(value) => shown_double(*value),
            Self::Text(text) => text.to_string(),
            Self::Duration(value) => time::shown_duration(*value),
            Self::Time(value) => value.to_string(),
            Self::Ip(value) => value.to_string(),
            Self::Cidr(value) => value.to_string(),
            _ => return None,
        })
    }
}

fn joined<T>(
    f: &mut fmt::Formatter<'_>,
    parts: impl IntoIterator<Item = T>,
    mut write: impl FnMut(&mut fmt::Formatter<'_>, T) -> fmt::Result,
) -> fmt::Result {
    for (index, part) in parts.into_iter().enumerate() {
        if index > 0 {
            f.write_str(", ")?;
        }
        write(f, part)?;
    }
    Ok(())
}

impl fmt::Display for Value<'_> {
    /// As the expression that makes the value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Uint(value) => write!(f, "{value}u"),
            Self::Double(value) if value.is_finite() && value.fract() == 0.0 => write!(f, "{value}.0"),
            Self::Double(value) if value.is_finite() => write!(f, "{value}"),
            Self::Double(value) if value.is_nan() => f.write_str("double(\"NaN\")"),
            Self::Double(value) => write!(f, "double(\"{}Infinity\")", if *value < 0.0 { "-" } else { "" }),
            Self::Text(text) => f.write_str(&quoted(text)),
            Self::Bytes(bytes) => {
                f.write_str("b\"")?;
                bytes.iter().try_for_each(|byte| write!(f, "\\{byte:03o}"))?;
                f.write_str("\"")
            }
            Self::Duration(_) => write!(f, "duration(\"{}\")", self.to_text().unwrap_or_default()),
            Self::Time(_) => write!(f, "timestamp(\"{}\")", self.to_text().unwrap_or_default()),
            Self::List(list) => {
                f.write_str("[")?;
                joined(f, list.iter(), |f, item| write!(f, "{item}"))?;
                f.write_str("]")
            }
            Self::Map(map) => {
                f.write_str("{")?;
                joined(f, map.keys(), |f, key| match map.get(&key) {
                    Some(value) => write!(f, "{key}: {value}"),
                    None => write!(f, "{key}: null"),
                })?;
                f.write_str("}")
            }
            Self::Made(made) => {
                write!(f, "{}{{", made.name)?;
                joined(f, &made.fields, |f, (name, value)| write!(f, "{name}: {value}"))?;
                f.write_str("}")
            }
            Self::Type(name) => f.write_str(name),
            Self::Optional(None) => f.write_str("optional.none()"),
            Self::Optional(Some(value)) => write!(f, "optional.of({value})"),
            Self::Quantity(value) => write!(f, "quantity(\"{value}\")"),
            Self::Url(value) => write!(f, "url({})", quoted(&value.to_string())),
            Self::Ip(value) => write!(f, "ip(\"{value}\")"),
            Self::Cidr(value) => write!(f, "cidr(\"{value}\")"),
            Self::Format(value) => write!(f, "format.{}()", value.name),
            Self::Semver(value) => write!(f, "semver(\"{value}\")"),
            Self::Check(check) => f.write_str(check.type_name()),
            Self::Pattern(pattern) => f.write_str(&quoted(pattern.as_str())),
            Self::Bool(_) | Self::Int(_) => f.write_str(&self.to_text().unwrap_or_default()),
        }
    }
}
