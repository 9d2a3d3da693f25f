//! The file of results: a line a test, with tabs between the columns. Pure but for reading and writing it.

use std::{collections::BTreeMap, path::Path};

use keelstone_chaos_bed::{Failure, Outcome};

const COLUMNS: &str = "result\tgate\trevision\twhy not\tname";
/// Stands where a column has nothing to say.
const NOTHING: &str = "-";

pub const PASSED: &str = "passed";
pub const FAILED: &str = "failed";
pub const SKIPPED: &str = "skipped";
pub const NOT_TRIED: &str = "not tried";

/// The suite's verdict on one test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    /// With the suite's words.
    Failed(String),
    /// The test found that the cluster is none that it is for, and says why.
    Skipped(String),
    /// The suite ended before its turn.
    NotRun,
}

pub type Verdicts = BTreeMap<String, Verdict>;

/// One line: what a test said last, of which revision, and what is in its way if it did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    pub result: String,
    pub gate: String,
    pub revision: String,
    pub why_not: String,
    pub name: String,
}

impl Test {
    pub fn not_tried(gate: &str, name: String) -> Self {
        Self { result: NOT_TRIED.into(), gate: gate.into(), revision: NOTHING.into(), why_not: NOTHING.into(), name }
    }

    /// The group that owns the test: what its name begins with.
    pub fn area(&self) -> &str {
        self.name.trim_start_matches('[').split(']').next().unwrap_or_default()
    }

    /// The test's obstacles, one by one.
    pub fn why_not(&self) -> impl Iterator<Item = &str> {
        self.why_not.split(", ").map(|why| if why == NOTHING { "not looked into yet" } else { why })
    }
}

/// The selection of tests that are worth a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// The tests that passed the last time.
    Passed,
    /// The tests that did not pass the last time.
    Missed,
    /// The tests without a known obstacle: most others wait for minutes until they give up.
    Open,
    All,
}

/// The results that a run changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The tests that pass now and did not before.
    pub gained: Vec<String>,
    /// The tests that passed before and do not now.
    pub lost: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Results(pub Vec<Test>);

impl Results {
    pub fn read(path: &Path) -> Outcome<Self> {
        let text = std::fs::read_to_string(path)?;
        Self::parse(&text).map_err(|said| Failure::impossible(format!("{}: {said}", path.display())))
    }

    pub fn write(&self, path: &Path) -> Outcome<()> {
        Ok(std::fs::write(path, self.text())?)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut lines = text.lines();
        if lines.next() != Some(COLUMNS) {
            return Err(format!("the first line must be {COLUMNS:?}"));
        }
        let tests = lines.map(|line| match line.split('\t').collect::<Vec<_>>()[..] {
            [result, gate, revision, why_not, name] => Ok(Test {
                result: result.into(),
                gate: gate.into(),
                revision: revision.into(),
                why_not: why_not.into(),
                name: name.into(),
            }),
            _ => Err(format!("not five columns: {line:?}")),
        });
        tests.collect::<Result<_, _>>().map(Self)
    }

    fn text(&self) -> String {
        let line = |t: &Test| [&*t.result, &t.gate, &t.revision, &t.why_not, &t.name].join("\t") + "\n";
        format!("{COLUMNS}\n{}", self.0.iter().map(line).collect::<String>())
    }

    /// Names of the tests of these gates (none given: of all) whose name has one of the focus's parts.
    pub fn choose(&self, gates: &[String], focus: Option<&str>, which: Which) -> Vec<String> {
        let of_gate = |t: &&Test| gates.is_empty() || gates.iter().any(|g| g.eq_ignore_ascii_case(&t.gate));
        let in_focus = |t: &&Test| focus.is_none_or(|parts| parts.split('|').any(|part| t.name.contains(part)));
        let of_which = |t: &&Test| match which {
            Which::Passed => t.result == PASSED,
            Which::Missed => t.result != PASSED,
            Which::Open => t.why_not == NOTHING,
            Which::All => true,
        };
        self.0.iter().filter(of_gate).filter(in_focus).filter(of_which).map(|t| t.name.clone()).collect()
    }

    /// Gates A and B are content with workers that run nothing.
    pub fn need_containers(&self, names: &[String]) -> bool {
        self.0.iter().any(|t| !["A", "B"].contains(&t.gate.as_str()) && names.contains(&t.name))
    }

    /// The tests that passed before, and now failed, were skipped or did not run.
    pub fn lost(&self, verdicts: &Verdicts) -> Vec<String> {
        let passed = self.0.iter().filter(|t| t.result == PASSED);
        let lost = passed.filter(|t| verdicts.get(&t.name).is_some_and(|v| *v != Verdict::Passed));
        lost.map(|t| t.name.clone()).collect()
    }

    /// Takes a run's verdicts over. A lost test keeps its line, so that the next run finds it again, unless the loss is
    /// accepted.
    pub fn take(&mut self, verdicts: &Verdicts, revision: &str, accept: bool) -> Changes {
        let mut changes = Changes { lost: self.lost(verdicts), ..Changes::default() };
        changes.lost.retain(|name| verdicts[name] != Verdict::NotRun);
        for test in &mut self.0 {
            let result = match verdicts.get(&test.name) {
                None | Some(Verdict::NotRun) => continue,
                Some(Verdict::Passed) => PASSED,
                Some(Verdict::Failed(_)) => FAILED,
                Some(Verdict::Skipped(_)) => SKIPPED,
            };
            if test.result == PASSED && result != PASSED && !accept {
                continue;
            }
            if result == PASSED {
                test.why_not = NOTHING.into();
                if test.result != PASSED {
                    changes.gained.push(test.name.clone());
                }
            }
            test.result = result.into();
            test.revision = revision.into();
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "result\tgate\trevision\twhy not\tname
passed\tA\taaa\t-\t[sig-one] stays
passed\tA\taaa\t-\t[sig-one] breaks
passed\tB\taaa\t-\t[sig-one] is late
failed\tB\taaa\tvolumes\t[sig-two] is mended
failed\tC\taaa\tvolumes\t[sig-two] is not
not tried\tD\t-\tnetwork\t[sig-two] waits
";

    fn verdicts() -> Verdicts {
        let said = [
            ("[sig-one] stays", Verdict::Passed),
            ("[sig-one] breaks", Verdict::Failed("timed out".into())),
            ("[sig-one] is late", Verdict::NotRun),
            ("[sig-two] is mended", Verdict::Passed),
            ("[sig-two] is not", Verdict::Failed("no such file".into())),
        ];
        said.map(|(name, verdict)| (name.to_owned(), verdict)).into()
    }

    #[test]
    fn a_loss_keeps_its_line_and_all_else_is_taken_over() {
        let mut results = Results::parse(BEFORE).unwrap();
        assert_eq!(results.text(), BEFORE);
        let changes = results.take(&verdicts(), "bbb", false);
        assert_eq!(changes.gained, ["[sig-two] is mended"]);
        assert_eq!(changes.lost, ["[sig-one] breaks"]);
        let after = "result\tgate\trevision\twhy not\tname
passed\tA\tbbb\t-\t[sig-one] stays
passed\tA\taaa\t-\t[sig-one] breaks
passed\tB\taaa\t-\t[sig-one] is late
passed\tB\tbbb\t-\t[sig-two] is mended
failed\tC\tbbb\tvolumes\t[sig-two] is not
not tried\tD\t-\tnetwork\t[sig-two] waits
";
        assert_eq!(results.text(), after);
    }

    #[test]
    fn an_accepted_loss_is_what_is_true_now() {
        let mut results = Results::parse(BEFORE).unwrap();
        let changes = results.take(&verdicts(), "bbb", true);
        assert_eq!(changes.lost.len(), 1);
        assert_eq!((results.0[1].result.as_str(), results.0[1].revision.as_str()), (FAILED, "bbb"));
        assert_eq!(results.0[2].result, PASSED, "it did not run: nothing new is known of it");
    }

    #[test]
    fn tests_are_chosen_by_gate_by_parts_of_names_and_by_result() {
        let results = Results::parse(BEFORE).unwrap();
        let chosen = |gates: &[&str], focus, which| {
            results.choose(&gates.iter().map(|g| (*g).to_owned()).collect::<Vec<_>>(), focus, which).len()
        };
        assert_eq!(chosen(&[], None, Which::All), 6);
        assert_eq!(chosen(&["a", "B"], None, Which::All), 4);
        assert_eq!(chosen(&["a", "B"], None, Which::Passed), 3);
        assert_eq!(chosen(&[], None, Which::Open), 3);
        assert_eq!(chosen(&[], Some("late|waits"), Which::All), 2);
        assert_eq!(chosen(&["F"], None, Which::All), 0);
        let needy = |gate: &str| results.need_containers(&results.choose(&[gate.into()], None, Which::All));
        assert_eq!((needy("B"), needy("C")), (false, true));
    }

    #[test]
    fn a_broken_file_is_refused() {
        assert!(Results::parse("passed\tA").unwrap_err().contains("first line"));
        assert!(Results::parse(&format!("{COLUMNS}\npassed\tA")).unwrap_err().contains("five columns"));
    }
}
