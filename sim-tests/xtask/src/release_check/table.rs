//! The table of results, in Markdown. It is also the state from which a check resumes.

use std::{collections::BTreeMap, fmt::Write};

use super::parts::Part;

const HEAD: &str = "| Part | Result | Revision | Minutes | Last line, or reason |\n|---|---|---|---|---|\n";
const NOTE_CHARS_MAX: usize = 160;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    Failed,
    Skipped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub verdict: Verdict,
    pub revision: String,
    pub minutes: u64,
    pub note: String,
}

/// The rows of the parts that have run or were skipped, by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Table(BTreeMap<String, Row>);

impl Table {
    pub fn parse(text: &str) -> Self {
        let row = |line: &str| {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let ["", name, verdict, revision, minutes, note, ""] = cells[..] else { return None };
            let mut verdicts = [Verdict::Passed, Verdict::Failed, Verdict::Skipped].into_iter();
            let verdict = verdicts.find(|known| format!("{known:?}") == verdict)?;
            let note = note.trim_matches('`').to_owned();
            Some((name.to_owned(), Row { verdict, revision: revision.into(), minutes: minutes.parse().ok()?, note }))
        };
        Self(text.lines().filter_map(row).collect())
    }

    pub fn set(&mut self, name: &str, mut row: Row) {
        // A program's output must stay text within its cell.
        let plain = |c: char| if c.is_control() || "|`".contains(c) { ' ' } else { c };
        row.note = row.note.chars().map(plain).take(NOTE_CHARS_MAX).collect::<String>().trim().to_owned();
        self.0.insert(name.to_owned(), row);
    }

    /// Whether a part has failed or has not run.
    pub fn is_open(&self, part: &Part) -> bool {
        self.0.get(&part.name).is_none_or(|row| row.verdict == Verdict::Failed)
    }

    pub fn render(&self, parts: &[Part]) -> String {
        let mut text = HEAD.to_owned();
        for Part { name, .. } in parts {
            let _ = match self.0.get(name) {
                Some(Row { verdict, revision, minutes, note }) => {
                    let note = if note.is_empty() { String::new() } else { format!("`{note}`") };
                    writeln!(text, "| {name} | {verdict:?} | {revision} | {minutes} | {note} |")
                }
                None => writeln!(text, "| {name} | Not run | | | |"),
            };
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_resumes_with_what_has_failed_or_has_not_run() {
        let parts = ["a", "b", "c", "d"].map(|name| Part { name: name.into(), arguments: String::new() });
        let mut table = Table::default();
        let long = "x".repeat(NOTE_CHARS_MAX + 1);
        for (name, verdict, note) in [
            ("a", Verdict::Passed, "| `1` |\n| d | Passed"),
            ("b", Verdict::Failed, &long),
            ("c", Verdict::Skipped, ""),
        ] {
            table.set(name, Row { verdict, revision: "0a1b".into(), minutes: 2, note: note.into() });
        }
        let text = table.render(&parts);
        assert!(text.contains(&format!("| b | Failed | 0a1b | 2 | `{}` |", &long[1..])), "{text}");
        assert_eq!(Table::parse(&text), table);
        assert_eq!(parts.each_ref().map(|part| table.is_open(part)), [false, true, false, true]);
    }
}
