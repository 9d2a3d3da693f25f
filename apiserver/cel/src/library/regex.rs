//! Regular expressions, as Go has them.

use regex::{Regex, RegexBuilder};

use super::{Function, regex_syntax::translated};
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
            (r"^[\w-.]+$", "a-.", true),
            ("^[+--]$", ",", true),
            (r"^\${{.*}}a{,2}b{01}$", "${{x}}a{,2}b{01}", true),
            (r"^\<\141\p{^Lu}\>$", "<ab>", true),
            ("^(?P<1>a){2}(?<1>b){1,}$", "aab", true),
        ] {
            assert_eq!(compile(pattern).unwrap().is_match(text), matches, "{pattern}");
        }
        for wrong in ["(", "[a", "a{2001}{2001}{2001}", "\\"] {
            assert!(compile(wrong).is_err(), "{wrong}");
        }
    }
}
