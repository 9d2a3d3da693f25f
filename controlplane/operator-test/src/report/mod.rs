//! The result of a search for people and for CI.

mod html;
mod junit;

pub use html::html;
pub use junit::junit;

pub use crate::fault::describe;
use crate::Outcome;

/// One line.
pub fn summary(outcome: &Outcome) -> String {
    let count = |select: fn(&&crate::Verdict) -> bool| outcome.verdicts.iter().filter(select).count();
    let median = |select: fn(&crate::Verdict) -> u64| {
        let mut all: Vec<_> = outcome.verdicts.iter().map(select).collect();
        all.sort_unstable();
        all.get(all.len() / 2).copied().unwrap_or(0)
    };
    format!(
        "findings: {}; plans: {} of {} run, {} failed, {} not reached; a plan takes {} ms, {} ms of them for its cluster",
        outcome.findings.len(),
        outcome.verdicts.len(),
        outcome.planned,
        count(|verdict| !verdict.violations.is_empty()),
        count(|verdict| verdict.violations.is_empty() && !verdict.is_complete),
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
        recording::{Entry, Lane},
        Fault, Finding, Kind, Point, Recording, Verdict, Violation,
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
        let timeline = [Lane::Step, Lane::Write].map(|lane| Entry { ms: 0, lane, text: text() }).into();
        let recording = Recording { timeline, log: text(), ..Recording::default() };
        let verdict = Verdict {
            plan: plan.clone(),
            violations: violations.clone(),
            is_complete: true,
            setup_ms: 1,
            total_ms: 1500,
        };
        let findings = vec![Finding { plan, violations, recording, repeats: true }];
        let outcome =
            Outcome { baseline: Default::default(), planned: 2, verdicts: vec![verdict], findings, passed: None };
        let (page, xml) = (html(&text(), &outcome, |_| text()), junit(&text(), &outcome));
        assert!(![&page, &xml].iter().any(|report| report.contains("<script") || report.contains('\u{1b}')));
        assert!(xml.contains(r#"tests="1" failures="1" skipped="0""#) && xml.contains(r#"time="1.500""#), "{xml}");
    }
}
