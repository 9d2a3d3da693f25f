//! The verdict on a recorded history, and its files.

use std::io;

use keelstone_consistency::{
    History, Outcome, export,
    line::Line,
    linearizability,
    report::{About, Extra, page},
    verdict::{Check, Verdict},
};
use keelstone_env::Env;
use keelstone_status::shell_word;

use crate::{
    arguments::ExperimentArguments,
    record::{CHECK, Record},
    stale,
};

const REPORT: &str = "report.html";
/// A Go program that has Porcupine judge the export. It is written next to it, for users without the sources.
const PORCUPINE: &str = "porcupine";
const PORCUPINE_FILES: [(&str, &str); 3] = [
    ("main.go", include_str!("../porcupine/main.go")),
    ("go.mod", include_str!("../porcupine/go.mod")),
    ("go.sum", include_str!("../porcupine/go.sum")),
];

pub struct Results {
    history: History,
    lines: Vec<Line>,
    verdict: Verdict,
    stale_reads: Option<Extra>,
    /// Why the history is not linearizable, in a few lines.
    explanation: Option<String>,
}

impl Results {
    /// `failure` is the reason why the faults ended early.
    pub fn of(record: Record, failure: Option<String>) -> Self {
        let (operations, lines) = record.finish();
        let history = History { operations: operations.iter().map(|(_, operation)| operation.clone()).collect() };
        let violation = linearizability::check(&history).err();
        let stale = stale::find(&operations);
        let (violation, explanation) = match (violation, stale.first()) {
            (None, _) => None,
            (Some(_), Some(stalest)) => {
                Some((stalest.story(), format!("Stale reads: {}. {}", stale.len(), stalest.sentence())))
            }
            (Some(violation), None) => {
                let hint = "No read missed an acknowledged write of its own register. If only revisions went back, \
                            Porcupine accepts this history: it sees only values.";
                Some((format!("{}\n\n{hint}", violation.story), hint.to_owned()))
            }
        }
        .unzip();
        let checks = vec![Check { name: CHECK.into(), violation, counts: history.counts().into() }];
        let verdict = Verdict { checks, inconclusive: failure.into_iter().chain(without_evidence(&history)).collect() };
        let stale_reads = (!stale.is_empty()).then(|| stale::table(&stale));
        Self { history, lines, verdict, stale_reads, explanation }
    }

    pub fn exit_code(&self) -> u8 {
        self.verdict.exit_code()
    }

    pub fn write(&self, env: &Env, arguments: &ExperimentArguments, masters: usize) -> io::Result<()> {
        let (disk, output) = (env.disk(), &arguments.output);
        export::write(&self.history, output)?;
        let title = format!("Linearizability of ConfigMaps on {masters} master{}", if masters == 1 { "" } else { "s" });
        let about = About { title, target: "keelstone".into(), command: arguments.command() };
        let report = page(&about, &self.lines, &self.verdict, self.stale_reads.as_slice());
        disk.write_atomically(&output.join(REPORT), report.as_bytes())?;
        let program = output.join(PORCUPINE);
        disk.create_dir_all(&program)?;
        PORCUPINE_FILES.iter().try_for_each(|(name, text)| disk.write_atomically(&program.join(name), text.as_bytes()))
    }

    pub fn summary(&self, arguments: &ExperimentArguments) -> String {
        let (acknowledged, failed, unknown) = self.history.counts();
        let word = match self.exit_code() {
            0 => "linearizable",
            1 => "not linearizable",
            _ => "inconclusive",
        };
        let mut lines = vec![format!(
            "{word}: {acknowledged} operations acknowledged, {failed} failed, {unknown} of unknown outcome"
        )];
        lines.extend(self.explanation.iter().chain(&self.verdict.inconclusive).cloned());
        let path = |name: &str| shell_word(&arguments.output.join(name).to_string_lossy());
        lines.push(format!("\nReport:     {}", path(REPORT)));
        lines.push(format!("Porcupine:  go -C {} run . ../history.jsonl", path(PORCUPINE)));
        lines.join("\n")
    }
}

/// A history in which no read has seen a write is linearizable whatever the cluster does.
fn without_evidence(history: &History) -> Option<String> {
    let outcomes = || history.operations.iter().map(|operation| &operation.outcome);
    if outcomes().any(|outcome| matches!(outcome, Outcome::Read { value: Some(_), .. })) {
        return None;
    }
    let error = outcomes().rev().find_map(|outcome| match outcome {
        Outcome::Failed { error } | Outcome::Unknown { error } => Some(format!(" (last error: {error})")),
        _ => None,
    });
    Some(format!("no read returned a value{}; raise --duration, or choose milder faults", error.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use keelstone_consistency::{Call, Operation};

    use super::*;

    /// The results of a write of "a" at revision 5 and later reads.
    fn results(reads: &[Outcome], failure: Option<&str>) -> (u8, String) {
        let record = Record::new(&Env::os());
        let write = (Call::Write { key: "k".into(), value: "a".into() }, Outcome::Written { revision: 5 });
        let reads = reads.iter().map(|outcome| (Call::Read { key: "k".into() }, outcome.clone()));
        for ((call, outcome), at) in std::iter::once(write).chain(reads).zip(1..) {
            record.add("m1", Operation { client: 0, start_us: at * 10, end_us: at * 10 + 1, call, outcome });
        }
        let results = Results::of(record, failure.map(str::to_owned));
        (results.exit_code(), results.summary(&ExperimentArguments::parse("--output a;b").unwrap()))
    }

    #[test]
    fn each_verdict_has_its_exit_code_and_its_reason() {
        let fresh = |revision| Outcome::Read { value: Some("a".into()), mod_revision: 5, revision };
        let stale = Outcome::Read { value: None, mod_revision: 0, revision: 4 };
        for (reads, failure, code, text) in [
            (vec![fresh(5)], None, 0, "go -C 'a;b/porcupine' run"),
            (vec![stale.clone()], None, 1, "Stale reads: 1."),
            (vec![stale], Some("m2 is gone"), 1, "m2 is gone"),
            (vec![fresh(7), fresh(6)], None, 1, "Porcupine accepts"),
            (vec![fresh(5)], Some("m2 is gone"), 2, "m2 is gone"),
            (vec![Outcome::Failed { error: "429".into() }], None, 2, "no read returned a value (last error: 429)"),
        ] {
            let (found, summary) = results(&reads, failure);
            assert!(found == code && summary.contains(text), "{found}: {summary}");
        }
    }
}
