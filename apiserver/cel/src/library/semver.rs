//! Semantic versions.

use std::{cmp::Ordering, fmt, sync::Arc};

use super::{Function, text};
use crate::value::{Error, Value};
use keelstone_machinery::field::quoted;

#[derive(Debug)]
pub struct Semver {
    numbers: [u64; 3],
    /// Versions with these come before the one without.
    before: Vec<String>,
    build: Vec<String>,
}

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "semver" => |args| parsed(args)?.map(|version| Value::Semver(Arc::new(version))).map_err(Error::new),
        "isSemver" => |args| parsed(args).map(|version| Value::Bool(version.is_ok())),
        "major" => |args| part(args, 0),
        "minor" => |args| part(args, 1),
        "patch" => |args| part(args, 2),
        _ => return None,
    })
}

fn part<'a>(args: &[Value<'a>], index: usize) -> Result<Value<'a>, Error> {
    match args {
        [Value::Semver(version)] => Ok(Value::Int(i64::try_from(version.numbers[index]).unwrap_or(i64::MAX))),
        _ => Err(Error::no_overload()),
    }
}

fn parsed(args: &[Value]) -> Result<Result<Semver, String>, Error> {
    Ok(match args {
        [Value::Text(text), Value::Bool(true)] => normalized(text).and_then(|text| Semver::parse(&text)),
        [args @ .., Value::Bool(false)] => Semver::parse(text(args)?),
        _ => Semver::parse(text(args)?),
    })
}

/// `v1.2` as `1.2.0`, and numbers without leading zeros.
fn normalized(text: &str) -> Result<String, String> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let mut parts: Vec<String> = text.splitn(3, '.').map(without_zeros).collect();
    if parts.len() < 3 && parts.last().is_some_and(|part| part.contains(['+', '-'])) {
        return Err("short version cannot contain PreRelease/Build meta data".into());
    }
    parts.resize(3, "0".into());
    Ok(parts.join("."))
}

fn without_zeros(part: &str) -> String {
    let rest = part.trim_start_matches('0');
    match rest.starts_with(|c: char| c.is_ascii_digit()) {
        _ if part.len() < 2 => part.to_owned(),
        true => rest.to_owned(),
        false => format!("0{rest}"),
    }
}

impl Semver {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("Version string empty".into());
        }
        let parts: Vec<&str> = text.splitn(3, '.').collect();
        let [major, minor, rest] = parts[..] else { return Err("No Major.Minor.Patch elements found".into()) };
        let (rest, build) = rest.split_once('+').map_or((rest, None), |(rest, build)| (rest, Some(build)));
        let (patch, before) = rest.split_once('-').map_or((rest, None), |(rest, before)| (rest, Some(before)));
        Ok(Self {
            numbers: [number(major, "Major")?, number(minor, "Minor")?, number(patch, "Patch")?],
            before: before.map_or(Ok(Vec::new()), |text| words(text, "Prerelease", true))?,
            build: build.map_or(Ok(Vec::new()), |text| words(text, "Build meta data", false))?,
        })
    }
}

fn number(text: &str, what: &str) -> Result<u64, String> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(format!("Invalid character(s) found in {} number {}", what.to_lowercase(), quoted(text)));
    }
    if text.len() > 1 && text.starts_with('0') {
        return Err(format!("{what} number must not contain leading zeroes {}", quoted(text)));
    }
    text.parse().map_err(|_| format!("strconv.ParseUint: parsing {}: value out of range", quoted(text)))
}

fn words(text: &str, what: &str, zeros: bool) -> Result<Vec<String>, String> {
    let word = |word: &str| {
        let numeric = word.bytes().all(|b| b.is_ascii_digit());
        if word.is_empty() {
            Err(format!("{what} is empty"))
        } else if !word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-') {
            Err(format!("Invalid character(s) found in {} {}", what.to_lowercase(), quoted(word)))
        } else if zeros && numeric && word.len() > 1 && word.starts_with('0') {
            Err(format!("Numeric {what} version must not contain leading zeroes {}", quoted(word)))
        } else {
            Ok(word.to_owned())
        }
    };
    text.split('.').map(word).collect()
}

impl Ord for Semver {
    fn cmp(&self, other: &Self) -> Ordering {
        // Numbers come before words, and are compared by value.
        let key = |word: &String| match word.parse::<u64>() {
            Ok(number) => (0, number, String::new()),
            Err(_) => (1, 0, word.clone()),
        };
        let before = |version: &Self| version.before.iter().map(key).collect::<Vec<_>>();
        let is_final = |version: &Self| version.before.is_empty();
        let numbers = self.numbers.cmp(&other.numbers);
        numbers.then(is_final(self).cmp(&is_final(other))).then_with(|| before(self).cmp(&before(other)))
    }
}

impl PartialOrd for Semver {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Semver {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Semver {}

impl fmt::Display for Semver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.numbers;
        write!(f, "{major}.{minor}.{patch}")?;
        for (mark, words) in [('-', &self.before), ('+', &self.build)] {
            if !words.is_empty() {
                write!(f, "{mark}{}", words.join("."))?;
            }
        }
        Ok(())
    }
}
