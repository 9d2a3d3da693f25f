//! The table as Markdown, and the rows in which Keelstone misses its aims.

use super::{
    System,
    figures::{Figures, Verdict},
    rows::{Row, parameter},
};

/// Keelstone's share of successful writes may be so many percentage points below etcd's.
const POINTS_BEHIND_MAX: f64 = 2.0;

/// A row with the figures of each system; `None` where a run gave none.
pub struct Measured {
    pub row: Row,
    pub cells: Vec<(System, Option<Figures>)>,
}

impl Measured {
    pub fn of(&self, system: System) -> Option<&Figures> {
        self.cells.iter().find(|(other, _)| *other == system)?.1.as_ref()
    }

    pub fn line(&self) -> String {
        let cell = |figures: &Option<Figures>| figures.as_ref().map_or("not measured".into(), |f| cell(self.row, f));
        let cells: Vec<String> = self.cells.iter().map(|(_, figures)| cell(figures)).collect();
        format!("| {} | {} |", self.row.name(), cells.join(" | "))
    }

    /// The aims that Keelstone misses in this row.
    pub fn misses(&self) -> Vec<String> {
        let (Some(ours), Some(etcd)) = (self.of(System::Keelstone), self.of(System::Etcd)) else {
            return vec!["not measured".into()];
        };
        let behind = etcd.percent() - ours.percent();
        let writes = (behind > POINTS_BEHIND_MAX).then(|| format!("{behind:.1} points behind etcd"));
        writes.into_iter().chain(problems(self.row, ours).map(str::to_owned)).collect()
    }
}

fn problems(row: Row, figures: &Figures) -> impl Iterator<Item = &'static str> + use<> {
    let is_behind = parameter!(row, BacklogMb).is_some() && figures.catch_up_s.is_none();
    let verdict = match figures.verdict {
        Verdict::Held => None,
        Verdict::Violated => Some("VIOLATED"),
        Verdict::NoRecovery => Some("does not recover"),
        Verdict::Unchecked => Some("history not checked"),
    };
    [figures.has_stalled.then_some("writes do not resume"), is_behind.then_some("does not catch up"), verdict]
        .into_iter()
        .flatten()
}

fn cell(row: Row, figures: &Figures) -> String {
    let mut parts = vec![format!("{:.1} % / {:.1} s / {}", figures.percent(), figures.pause_s, figures.elections)];
    let mut failovers_ms = figures.failovers_ms.clone();
    failovers_ms.sort_unstable();
    if let Some(worst) = failovers_ms.last() {
        parts.push(format!("failover {} ms (worst {worst})", failovers_ms[failovers_ms.len() / 2]));
    }
    parts.extend(figures.catch_up_s.map(|s| format!("catches up in {s:.0} s")));
    match figures.exits {
        0 => {}
        1 => parts.push("1 exit".into()),
        exits => parts.push(format!("{exits} exits")),
    }
    parts.extend(problems(row, figures).map(str::to_owned));
    parts.join("; ")
}

/// `heads` names the systems in the order of the cells.
pub fn render(heads: &[String], rows: &[Measured]) -> String {
    let mut text = format!("| condition | {} |\n|---|{}\n", heads.join(" | "), "---|".repeat(heads.len()));
    text.extend(rows.iter().map(|measured| measured.line() + "\n"));
    let missed = rows.iter().map(|measured| (measured.row.name(), measured.misses().join("; ")));
    let missed: String =
        missed.filter(|(_, why)| !why.is_empty()).map(|(row, why)| format!("- {row}: {why}\n")).collect();
    if missed.is_empty() {
        return format!("{text}\nIn no row is Keelstone more than {POINTS_BEHIND_MAX} points behind etcd.\n");
    }
    format!("{text}\nKeelstone misses its aims in these rows:\n\n{missed}")
}

#[cfg(test)]
mod tests {
    use super::{super::rows::Condition, *};

    fn held(acknowledged: usize) -> Figures {
        Figures { sent: 1_000, acknowledged, verdict: Verdict::Held, ..Figures::default() }
    }

    fn measured(row: Row, ours: Figures, etcd: Option<Figures>) -> Measured {
        Measured { row, cells: vec![(System::Keelstone, Some(ours)), (System::Etcd, etcd)] }
    }

    #[test]
    fn a_row_is_missed_from_more_than_two_points_on() {
        let misses = |ours, etcd| measured(Row(&[Condition::Killed]), ours, etcd).misses();
        assert!(misses(held(980), Some(held(1_000))).is_empty());
        assert_eq!(misses(held(979), Some(held(1_000))), ["2.1 points behind etcd"]);
        assert_eq!(misses(held(1_000), None), ["not measured"]);
        assert_eq!(misses(Figures { verdict: Verdict::Violated, ..held(1_000) }, Some(held(0))), ["VIOLATED"]);
        assert_eq!(misses(Figures { has_stalled: true, ..held(300) }, Some(held(0))), ["writes do not resume"]);
    }

    #[test]
    fn a_follower_that_stays_behind_is_a_miss_even_if_all_writes_succeed() {
        let etcd = Figures { catch_up_s: Some(24.2), exits: 2, failovers_ms: vec![90, 10, 20], ..held(995) };
        let rows = [measured(Row(&[Condition::BacklogMb(4)]), held(1_000), Some(etcd))];
        let expected = "| condition | a | b |\n|---|---|---|\n\
            | follower 4 MB behind | 100.0 % / 0.0 s / 0; does not catch up \
            | 99.5 % / 0.0 s / 0; failover 20 ms (worst 90); catches up in 24 s; 2 exits |\n\n\
            Keelstone misses its aims in these rows:\n\n- follower 4 MB behind: does not catch up\n";
        assert_eq!(render(&["a".into(), "b".into()], &rows), expected);
    }
}
