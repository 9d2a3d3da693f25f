//! Regular expressions, as Go has them.

use regex::{Regex, RegexBuilder};

use super::Function;
use crate::{
    constants::REGEX_BYTES_MAX,
    value::{Error, Value},
};

/// The functions whose second argument is a pattern.
pub(crate) const FUNCTIONS: [&str; 3] = ["matches", "find", "findAll"];

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "matches" => |args| {
            let (text, pattern) = both(args)?;
            Ok(Value::Bool(pattern.is_match(text)))
        },
        "find" => |args| {
            let (text, pattern) = both(args)?;
            Ok(Value::from(pattern.find(text).map_or("", |found| found.as_str()).to_owned()))
        },
        "findAll" => |args| {
            let (args, limit) = match args {
                [args @ .., Value::Int(limit)] => (args, *limit),
                _ => (args, -1),
            };
            let (text, pattern) = both(args)?;
            let found = pattern.find_iter(text).take(usize::try_from(limit).unwrap_or(usize::MAX));
            Ok(Value::from(found.map(|found| Value::from(found.as_str().to_owned())).collect::<Vec<_>>()))
        },
        _ => return None,
    })
}

/// A text and a pattern. The caller has compiled the pattern, and counted that.
fn both<'v>(args: &'v [Value]) -> Result<(&'v str, Regex), Error> {
    match args {
        [Value::Text(text), Value::Pattern(pattern)] => Ok((text, (**pattern).clone())),
        _ => Err(Error::no_overload()),
    }
}

/// Compiles a pattern that is written for Go.
///
/// # Errors
/// A malformed pattern, or one that would need too much memory.
pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    compile_within(pattern, REGEX_BYTES_MAX)
}

pub(super) fn compile_within(pattern: &str, bytes_max: usize) -> Result<Regex, regex::Error> {
    RegexBuilder::new(&translated(pattern)).size_limit(bytes_max).build()
}

/// The same pattern for this library: there classes such as `\d` are of Unicode, and sets may have sets within.
fn translated(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len() + 16);
    let mut rest = pattern;
    let mut in_set = false;
    while let Some(first) = rest.chars().next() {
        let (length, text) = match first {
            '\\' if rest.starts_with("\\Q") => {
                let literal = rest[2..].split("\\E").next().unwrap_or_default();
                out.push_str(&regex::escape(literal));
                rest = &rest[2 + literal.len()..];
                rest = rest.strip_prefix("\\E").unwrap_or(rest);
                continue;
            }
            '\\' => {
                let length = 1 + rest[1..].chars().next().map_or(0, char::len_utf8);
                let text = match &rest[1..length] {
                    "d" => "[0-9]",
                    "D" => "[^0-9]",
                    "s" => "[\\t\\n\\f\\r ]",
                    "S" => "[^\\t\\n\\f\\r ]",
                    "w" => "[0-9A-Za-z_]",
                    "W" => "[^0-9A-Za-z_]",
                    "b" if !in_set => "(?-u:\\b)",
                    _ => &rest[..length],
                };
                (length, text)
            }
            '[' if !in_set => {
                in_set = true;
                // A closing bracket that comes first is one of the characters.
                let length =
                    ["[^]", "[]", "[^"].iter().find(|start| rest.starts_with(**start)).map_or(1, |start| start.len());
                let text = match &rest[..length] {
                    "[^]" => "[^\\]",
                    "[]" => "[\\]",
                    other => other,
                };
                (length, text)
            }
            '[' => match rest.starts_with("[:").then(|| rest.find(":]")).flatten() {
                Some(end) => (end + 2, &rest[..end + 2]),
                None => (1, "\\["),
            },
            ']' if in_set => {
                in_set = false;
                (1, "]")
            }
            '&' if in_set => (1, "\\&"),
            '~' if in_set => (1, "\\~"),
            other => (other.len_utf8(), &rest[..other.len_utf8()]),
        };
        out.push_str(text);
        rest = &rest[length..];
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_to_go() {
        for (pattern, text, matches) in [
            ("^\\d+$", "12", true),
            ("^\\d$", "\u{663}", false),
            ("^[^\\w]$", "-", true),
            ("^[[a]$", "[", true),
            ("^[]a]$", "]", true),
            ("^[[:alpha:]&&b]+$", "ab&", true),
            ("^\\Qa.b\\E$", "axb", false),
            ("\\bfoo\\b", "a foo b", true),
            ("a.c", "a\nc", false),
        ] {
            assert_eq!(compile(pattern).unwrap().is_match(text), matches, "{pattern}");
        }
        for wrong in ["(", "[a", "a{2001}{2001}{2001}", "\\"] {
            assert!(compile(wrong).is_err(), "{wrong}");
        }
    }
}
