//! The result of a search for people and for CI.

mod comparison;
mod html;
mod junit;

#[allow(deprecated)]
pub use html::html;
pub use html::page;
pub use junit::junit;

pub use crate::fault::describe;
use crate::{Outcome, Verdict};

const FAILED: &str = "failed";
const UNCONFIRMED: &str = "unconfirmed";
const NOT_REACHED: &str = "not reached";

/// A plan has failed only if a finding has reproduced what went wrong in it.
fn word(outcome: &Outcome, verdict: &Verdict) -> &'static str {
    let mut confirmed = outcome.findings.iter().filter(|finding| finding.repeats).flat_map(|found| &found.violations);
    match verdict.violations.first() {
        Some(first) if confirmed.any(|known| known.subject == first.subject) => FAILED,
        Some(_) => UNCONFIRMED,
        None if verdict.is_complete => "ok",
        None => NOT_REACHED,
    }
}

fn count(outcome: &Outcome, wanted: &str) -> usize {
    outcome.verdicts.iter().filter(|verdict| word(outcome, verdict) == wanted).count()
}

/// One line.
pub fn summary(outcome: &Outcome) -> String {
    let median = |select: fn(&Verdict) -> u64| {
        let mut all: Vec<_> = outcome.verdicts.iter().map(select).collect();
        all.sort_unstable();
        all.get(all.len() / 2).copied().unwrap_or(0)
    };
    format!(
        "findings: {}; plans: {} of {} run, {} failed, {} unconfirmed, {} not reached; a plan takes {} ms, \
         {} ms of them for its cluster",
        outcome.findings.iter().filter(|finding| finding.repeats).count(),
        outcome.verdicts.len(),
        outcome.planned,
        count(outcome, FAILED),
        count(outcome, UNCONFIRMED),
        count(outcome, NOT_REACHED),
        median(|verdict| verdict.total_ms),
        median(|verdict| verdict.setup_ms),
    )
}

/// For text and attributes of HTML and XML. XML has no form for control characters.
fn escape(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;");
    escaped.replace(|c: char| c.is_control() && c != '\n' && c != '\t', "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Fault, Finding, Kind, Point, Recording, Results, Violation,
        recording::{Entry, Lane},
    };

    #[test]
    fn what_a_user_or_an_operator_wrote_stays_text() {
        let text = || "<script>\"&\u{1b}".to_owned();
        let plan = vec![Fault {
            kind: Kind::Kill,
            at: Point { step: 1, verb: text(), resource: text(), nth: 1 },
            until: None,
        }];
        let violations = vec![Violation::new(text(), text())];
        let timeline = [Lane::Step, Lane::Write].map(|lane| Entry { ms: 0, lane, text: text(), write: None }).into();
        let recording = Recording { timeline, log: text(), ..Recording::default() };
        let verdict = Verdict {
            plan: plan.clone(),
            violations: violations.clone(),
            is_complete: true,
            setup_ms: 1,
            total_ms: 1500,
        };
        let (undisturbed, errors) = (Some(recording.clone()), vec![text()]);
        let findings = vec![Finding { plan, violations, recording, repeats: true }];
        let outcome =
            Outcome { baseline: Default::default(), planned: 2, verdicts: vec![verdict], findings, passed: None };
        let mut results = Results { outcome, undisturbed, errors };
        let (page, xml) = (page(&text(), &results, |_| text()), junit(&text(), &results.outcome));
        assert!(![&page, &xml].iter().any(|report| report.contains("<script") || report.contains('\u{1b}')));
        assert!(xml.contains(r#"tests="1" failures="1" skipped="0""#) && xml.contains(r#"time="1.500""#), "{xml}");
        results.outcome.findings[0].repeats = false;
        assert!(junit("", &results.outcome).contains(r#"tests="1" failures="0" skipped="1""#));
    }
}
