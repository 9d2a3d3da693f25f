//! Regular expressions that are compiled within a budget.
//!
//! Go shares the tables of Unicode classes between patterns, so that a pattern costs about its length. Here `\pL{100}`
//! becomes megabytes of automaton. Memory stands for time too: both grow with the automaton.

use std::{collections::BTreeMap, sync::Arc};

use regex::{Error, Regex};

use super::regex::{FUNCTIONS, compile_within};
use crate::{
    constants::{PATTERNS_BYTES_MAX, REGEX_BYTES_MAX},
    syntax::{Expr, Kind},
    value::Value,
};

/// The least that a pattern counts for.
const PATTERN_BYTES_MIN: usize = 4 * 1024;
/// The work before the automaton: for a byte of the pattern, for a Unicode class, and for a wide class in both cases.
const TEXT_BYTE_BYTES: usize = 32;
const CLASS_BYTES: usize = 8 * 1024;
const FOLDED_CLASS_BYTES: usize = 256 * 1024;

type Compiled = Result<Arc<Regex>, Error>;

/// Compiled patterns by their text.
#[derive(Default)]
pub(crate) struct Patterns {
    known: BTreeMap<String, Compiled>,
    bytes: usize,
}

impl Patterns {
    /// The patterns that stand in an expression, as far as [`PATTERNS_BYTES_MAX`] goes.
    pub fn of_literals(root: &Expr) -> Self {
        let mut patterns = Self::default();
        root.walk(&mut |expr| {
            let Kind::Call { function, args, .. } = &expr.kind else { return false };
            for arg in args.iter().filter(|_| FUNCTIONS.contains(&&**function)) {
                if let Kind::Literal(Value::Text(pattern)) = &arg.kind {
                    patterns.compile(pattern);
                }
            }
            false
        });
        patterns
    }

    /// The memory that the patterns count for.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&self, pattern: &str) -> Option<&Compiled> {
        self.known.get(pattern)
    }

    /// Compiles a pattern unless it is known. `None` for a new one when the budget is spent.
    pub fn compile(&mut self, pattern: &str) -> Option<&Compiled> {
        if self.bytes < PATTERNS_BYTES_MAX && !self.known.contains_key(pattern) {
            let (compiled, bytes) = measured(pattern);
            self.bytes += bytes;
            self.known.insert(pattern.to_owned(), compiled);
        }
        self.get(pattern)
    }
}

/// Compiles a pattern under growing limits, as the library does not tell its size: it counts for the limit that it fits.
fn measured(pattern: &str) -> (Compiled, usize) {
    let mut limit = parsing_bytes(pattern).max(PATTERN_BYTES_MIN);
    if limit > REGEX_BYTES_MAX {
        return (Err(Error::CompiledTooBig(REGEX_BYTES_MAX)), PATTERN_BYTES_MIN);
    }
    loop {
        match compile_within(pattern, limit) {
            Err(Error::CompiledTooBig(_)) if limit < REGEX_BYTES_MAX => limit = REGEX_BYTES_MAX.min(4 * limit),
            compiled => return (compiled.map(Arc::new), limit),
        }
    }
}

/// The work that the library's limit does not cover: it copies the table of each Unicode class, and under the flag `i` it
/// goes through each character of a class.
fn parsing_bytes(pattern: &str) -> usize {
    let count = |marks: &[&str]| marks.iter().map(|mark| pattern.matches(mark).count()).sum::<usize>();
    let classes = count(&["\\p", "\\P"]);
    let has_i = |flags: &str| flags.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == 'i');
    let mut folded = 0;
    if pattern.split("(?").skip(1).any(has_i) {
        let ranges = pattern.split('-').skip(1).filter(|end| end.starts_with(|end: char| !end.is_ascii())).count();
        folded = classes + ranges + count(&["-\\x{", "-\\u", "-\\U", "\\D", "\\S", "\\W", "[:^"]);
    }
    pattern.len() * TEXT_BYTE_BYTES + classes * CLASS_BYTES + folded * FOLDED_CLASS_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_patterns_are_compiled_until_the_budget_is_spent() {
        let mut patterns = Patterns::default();
        assert!(patterns.compile("a").is_some() && patterns.compile("a").is_some());
        assert_eq!(patterns.bytes(), PATTERN_BYTES_MIN);
        patterns.bytes = PATTERNS_BYTES_MAX - 1;
        assert!(patterns.compile("b").is_some() && patterns.compile("c").is_none() && patterns.compile("a").is_some());
    }

    #[test]
    fn a_pattern_counts_for_its_automaton_and_for_its_classes() {
        assert!(measured("^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$").1 <= 16 * PATTERN_BYTES_MIN);
        assert!(measured("\\pL{10}").1 > 32 * PATTERN_BYTES_MIN);
        for pattern in ["\\pL".repeat(2000), format!("(?i){}", "[ -\u{10ffff}]".repeat(50))] {
            assert!(matches!(measured(&pattern), (Err(Error::CompiledTooBig(_)), PATTERN_BYTES_MIN)));
        }
    }
}
