//! The table of results, in Markdown. It is also the state from which a check resumes.

use std::{collections::BTreeMap, fmt::Write};

use super::parts::Part;

const HEAD: &str = "| Part | Result | Revision | Minutes | Last line, or reason |\n|---|---|---|---|---|\n";
const OTHER_SEEDS: &str = " with the seeds of ";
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
    /// The revision from which the seeds were derived.
    pub seeds_of: String,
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
            let (revision, seeds_of) = revision.split_once(OTHER_SEEDS).unwrap_or((revision, revision));
            Some((
                name.to_owned(),
                Row {
                    verdict,
                    revision: revision.into(),
                    seeds_of: seeds_of.into(),
                    minutes: minutes.parse().ok()?,
                    note,
                },
            ))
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

    /// The revision whose seeds `part` uses at `revision`. A failed part keeps its seeds, because others could pass
    /// without a fix.
    pub fn seeds_of<'a>(&'a self, part: &Part, revision: &'a str) -> &'a str {
        let failed = self.0.get(&part.name).filter(|row| row.verdict == Verdict::Failed && part.has_seeds());
        failed.map_or(revision, |row| &row.seeds_of)
    }

    pub fn render(&self, parts: &[Part]) -> String {
        let mut text = HEAD.to_owned();
        for Part { name, .. } in parts {
            let _ = match self.0.get(name) {
                Some(Row { verdict, revision, seeds_of, minutes, note }) => {
                    let seeds = if seeds_of == revision { String::new() } else { format!("{OTHER_SEEDS}{seeds_of}") };
                    let note = if note.is_empty() { String::new() } else { format!("`{note}`") };
                    writeln!(text, "| {name} | {verdict:?} | {revision}{seeds} | {minutes} | {note} |")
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
        let parts = ["a", "b", "c", "d"].map(|name| Part { name: name.into(), template: String::new() });
        let mut table = Table::default();
        let long = "x".repeat(NOTE_CHARS_MAX + 1);
        for (name, verdict, note) in [
            ("a", Verdict::Passed, "| `1` |\n| d | Passed"),
            ("b", Verdict::Failed, &long),
            ("c", Verdict::Skipped, ""),
        ] {
            table.set(
                name,
                Row { verdict, revision: "0a1b".into(), seeds_of: "0a1b".into(), minutes: 2, note: note.into() },
            );
        }
        let text = table.render(&parts);
        assert!(text.contains(&format!("| b | Failed | 0a1b | 2 | `{}` |", &long[1..])), "{text}");
        assert_eq!(Table::parse(&text), table);
        assert_eq!(parts.each_ref().map(|part| table.is_open(part)), [false, true, false, true]);
    }

    #[test]
    fn a_part_keeps_its_seeds_until_it_passes() {
        let parts = [Part { name: "a".into(), template: "@0..@9".into() }];
        let mut table = Table::default();
        for (revision, verdict, cell) in [
            ("01", Verdict::Failed, "01"),
            ("02", Verdict::Failed, "02 with the seeds of 01"),
            ("03", Verdict::Passed, "03 with the seeds of 01"),
            ("04", Verdict::Failed, "04"),
        ] {
            let seeds_of = table.seeds_of(&parts[0], revision).into();
            table.set("a", Row { verdict, revision: revision.into(), seeds_of, minutes: 2, note: String::new() });
            let text = table.render(&parts);
            assert!(text.contains(&format!("| {cell} |")), "{text}");
            table = Table::parse(&text);
        }
        assert_eq!(table.seeds_of(&Part { name: "a".into(), template: "test".into() }, "05"), "05");
    }
}
