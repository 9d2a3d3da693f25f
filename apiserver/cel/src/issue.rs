use std::fmt;

use crate::constants::{ISSUES_MAX, SNIPPET_BYTES_MAX};

/// The faults of an expression, in the words and the form of the reference implementation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Issues {
    source: String,
    list: Vec<Issue>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Issue {
    /// In characters from the start of the expression; `None` for the expression as a whole.
    offset: Option<u32>,
    message: String,
}

impl Issues {
    pub(crate) fn new(source: &str) -> Self {
        Self { source: source.to_owned(), list: Vec::new() }
    }

    pub(crate) fn add(&mut self, offset: Option<u32>, message: impl Into<String>) {
        if self.list.len() < ISSUES_MAX {
            self.list.push(Issue { offset, message: message.into() });
        }
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Line from 1, column from 0, and the text of the line.
    fn locate(&self, offset: Option<u32>) -> Option<(usize, usize, &str)> {
        let mut left = offset? as usize;
        for (index, line) in self.source.split('\n').enumerate() {
            let length = line.chars().count();
            if left <= length {
                return Some((index + 1, left, line));
            }
            left -= length + 1;
        }
        None
    }
}

impl fmt::Display for Issues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted: Vec<&Issue> = self.list.iter().collect();
        sorted.sort_by_key(|issue| issue.offset);
        for (index, issue) in sorted.into_iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            let Some((number, column, line)) = self.locate(issue.offset) else {
                write!(f, "ERROR: <input>:-1:0: {}", issue.message)?;
                continue;
            };
            write!(f, "ERROR: <input>:{number}:{}: {}", column + 1, issue.message)?;
            if line.len() <= SNIPPET_BYTES_MAX {
                let line = line.replace('\t', " ");
                let mark = |c: char, narrow: char, wide: char| if c.len_utf8() > 1 { wide } else { narrow };
                let before: String = line.chars().take(column).map(|c| mark(c, '.', '\u{ff0e}')).collect();
                let at = mark(line.chars().nth(column).unwrap_or(' '), '^', '\u{ff3e}');
                write!(f, "\n | {line}\n | {before}{at}")?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for Issues {}
