//! The table.

use std::path::Path;

use crate::{Failure, Outcome, io, load::Sample};

const MARK_END: &str = "<!-- end of the table -->";
const MIB: f64 = (1 << 20) as f64;

/// The measurements of all systems, ours first.
pub struct Table {
    systems: Vec<&'static str>,
    rates: Vec<String>,
    figures: Vec<String>,
    failures: Vec<String>,
    about: String,
}

impl Table {
    /// `about` says how it was measured.
    pub fn new(systems: Vec<&'static str>, about: String) -> Self {
        Self { systems, rates: Vec::new(), figures: Vec::new(), failures: Vec::new(), about }
    }

    /// Adds a row of requests; `samples` in the order of the systems.
    pub fn add_samples(&mut self, name: &str, samples: &[Sample]) {
        let cells = |figure: fn(&Sample) -> f64| compare(&samples.iter().map(figure).collect::<Vec<_>>());
        let line = format!(
            "| {name} | {} | {} | {} | {} | {} |",
            cells(Sample::per_s),
            cells(|s| s.latencies.at_ms(0.5)),
            cells(|s| s.latencies.at_ms(0.99)),
            cells(Sample::cpu_us),
            cells(|s| s.resident_bytes as f64 / MIB),
        );
        println!("{line}");
        self.rates.push(line);
        self.add_failures(name, samples.iter().map(|sample| sample.failed));
    }

    /// Notes below the table how many requests of a row failed; `failed` in the order of the systems.
    pub fn add_failures(&mut self, name: &str, failed: impl IntoIterator<Item = u64>) {
        for (system, failed) in self.systems.iter().zip(failed).filter(|(_, failed)| *failed > 0) {
            println!("  {system}: {failed} requests failed");
            self.failures.push(format!("- {name}: {failed} failed with {system}; the row counts only the others."));
        }
    }

    /// Adds a row of one figure for each system.
    pub fn add_figure(&mut self, name: String, unit: &str, figures: &[f64]) {
        let line = format!("| {name}, {unit} | {} |", compare(figures));
        println!("{line}");
        self.figures.push(line);
    }

    pub fn text(&self) -> String {
        let order = self.systems.join(" / ");
        let mut text = format!("{}\n\nEach cell: {order} = ratio.\n", self.about);
        if !self.rates.is_empty() {
            text.push_str("\n| row | per second | p50 ms | p99 ms | servers' CPU us a request | resident MiB |\n");
            text.push_str("|---|---|---|---|---|---|\n");
            self.rates.iter().for_each(|line| text.push_str(&format!("{line}\n")));
        }
        if !self.figures.is_empty() {
            text.push_str(&format!("\n| row | {order} = ratio |\n|---|---|\n"));
            self.figures.iter().for_each(|line| text.push_str(&format!("{line}\n")));
        }
        if !self.failures.is_empty() {
            text.push_str(&format!("\n{}\n", self.failures.join("\n")));
        }
        text
    }

    /// Replaces the part of `path` between the mark of `command` and the next end of a table.
    pub fn write_into(&self, path: &Path, command: &str) -> Outcome<()> {
        replace_table(path, command, &self.text())
    }
}

/// Puts `table` between the mark of `command` in `path` and the next end of a table, and draws the page's chart anew.
pub fn replace_table(path: &Path, command: &str, table: &str) -> Outcome<()> {
    let (what, mark) = (path.display().to_string(), format!("<!-- table of {command} -->"));
    let text = io(what.clone(), std::fs::read_to_string(path))?;
    let parts = text.split_once(&mark).and_then(|(before, rest)| {
        let (_, after) = rest.split_once(MARK_END)?;
        Some((before, after))
    });
    let Some((before, after)) = parts else {
        return Err(Failure::Failed(format!("{what} has no part between {mark} and {MARK_END}")));
    };
    let text = format!("{before}{mark}\n{table}{MARK_END}{after}");
    io(&what, std::fs::write(path, &text))?;
    io(format!("the chart of {what}"), std::fs::write(path.with_extension("svg"), crate::chart::chart(&text)))
}

/// `ours / theirs = ratio`, with a ratio for each other system.
fn compare(figures: &[f64]) -> String {
    let mut text = figures.iter().map(|figure| number(*figure)).collect::<Vec<_>>().join(" / ");
    if let [ours, others @ ..] = figures {
        for (at, theirs) in others.iter().enumerate() {
            text.push_str(&format!("{} {:.2}", if at == 0 { " =" } else { "," }, ours / theirs.max(1e-9)));
        }
    }
    text
}

fn number(figure: f64) -> String {
    match figure {
        f if f >= 100.0 => format!("{f:.0}"),
        f if f >= 10.0 => format!("{f:.1}"),
        f => format!("{f:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_requests_are_noted_with_their_system() {
        let mut table = Table::new(vec!["a", "b"], "A run.".into());
        table.add_figure("puts: p99".into(), "ms", &[1.0, 2.0]);
        table.add_failures("puts", [0, 7]);
        let text = table.text();
        assert!(text.ends_with("= 0.50 |\n\n- puts: 7 failed with b; the row counts only the others.\n"), "{text}");
    }

    #[test]
    fn each_other_system_has_a_ratio() {
        assert_eq!(compare(&[1.0]), "1.00");
        assert_eq!(compare(&[1.0, 2.0, 4.0]), "1.00 / 2.00 / 4.00 = 0.50, 0.25");
    }

    #[test]
    fn a_file_gets_the_table_between_its_marks() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.md");
        let other = format!("<!-- table of make other -->\nkept\n{MARK_END}");
        let before = format!("before\n{other}\n<!-- table of make bench -->\nold\n{MARK_END}\nafter\n");
        std::fs::write(&path, before).unwrap();
        let mut table = Table::new(vec!["a", "b"], "A run.".into());
        table.add_figure("memory".into(), "MiB", &[50.0, 200.0]);
        table.write_into(&path, "make bench").unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(
            text.starts_with(&format!("before\n{other}\n")) && text.ends_with("\nafter\n") && !text.contains("old"),
            "{text}"
        );
        assert!(text.contains("| memory, MiB | 50.0 / 200 = 0.25 |"), "{text}");
        std::fs::write(&path, "no marks").unwrap();
        assert!(table.write_into(&path, "make bench").is_err());
    }
}
