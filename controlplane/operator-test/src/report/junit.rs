use std::time::Duration;

use super::{FAILED, NOT_REACHED, UNCONFIRMED, count, describe, escape, word};
use crate::{Outcome, Verdict, Violation};

/// One test case for each plan that was run.
pub fn junit(name: &str, outcome: &Outcome) -> String {
    let (name, verdicts) = (escape(name), &outcome.verdicts);
    let (failures, skipped) = (count(outcome, FAILED), count(outcome, UNCONFIRMED) + count(outcome, NOT_REACHED));
    let cases: String = verdicts.iter().map(|verdict| case(&name, verdict, word(outcome, verdict))).collect();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n\
         <testsuite name=\"{name}\" tests=\"{}\" failures=\"{failures}\" skipped=\"{skipped}\">\n{cases}</testsuite>\n</testsuites>\n",
        verdicts.len()
    )
}

fn case(suite: &str, verdict: &Verdict, word: &str) -> String {
    let result = match verdict.violations.first() {
        Some(first) if word == UNCONFIRMED => {
            format!("<skipped message=\"failed, but no other run confirms it: {}\"/>", escape(&first.subject))
        }
        Some(first) => {
            let all: Vec<_> = verdict.violations.iter().map(Violation::to_string).collect();
            format!("<failure message=\"{}\">{}</failure>", escape(&first.subject), escape(&all.join("\n")))
        }
        None if verdict.is_complete => String::new(),
        None => "<skipped message=\"the run was void, or has not reached a fault's point\"/>".into(),
    };
    let (name, seconds) = (escape(&describe(&verdict.plan)), Duration::from_millis(verdict.total_ms).as_secs_f64());
    format!("<testcase classname=\"{suite}\" name=\"{name}\" time=\"{seconds:.3}\">{result}</testcase>\n")
}
