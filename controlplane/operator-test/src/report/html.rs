use super::{describe, escape, summary};
use crate::{
    recording::{Entry, Lane},
    Finding, Outcome, Recording,
};

const STYLE: &str = "\
:root { color-scheme: light dark; font: 15px/1.4 system-ui, sans-serif }
body { margin: 2em auto; padding: 0 1em; max-width: 110em }
table { border-collapse: collapse; width: 100%; table-layout: fixed; font: 12px/1.3 ui-monospace, monospace }
td, th { padding: 2px 6px; text-align: left; vertical-align: top; overflow-wrap: anywhere; border-bottom: 1px solid #8883 }
thead th { position: sticky; top: 0; background: Canvas }
th:first-child { width: 4em }
.Step { background: #48f3; font-weight: bold }
.Fault { background: #f443; font-weight: bold }
pre { white-space: pre-wrap; overflow-wrap: anywhere; background: #8882; padding: .6em }";

/// One page without scripts. `replay` gives the command for a finding's number, from 1.
pub fn html(name: &str, outcome: &Outcome, replay: impl Fn(usize) -> String) -> String {
    let findings = outcome.findings.iter().zip(1..).map(|(finding, number)| section(number, finding, &replay(number)));
    let plans = outcome.verdicts.iter().map(|verdict| {
        let passed = if verdict.is_complete { "ok" } else { "not reached" };
        format!("{} — {}", describe(&verdict.plan), verdict.violations.first().map_or(passed, |first| &first.subject))
    });
    format!(
        "<!doctype html>\n<html lang=en><meta charset=utf-8><meta name=viewport content=\"width=device-width\">\n\
         <title>{name}</title><style>{STYLE}</style>\n<h1>{name}</h1><p>{}</p>\n{}\
         <details><summary>All plans</summary>{}</details>\n\
         <details><summary>Not compared, as it differs between undisturbed runs</summary>{}</details>\n",
        summary(outcome),
        findings.chain(outcome.passed.as_ref().map(timeline)).collect::<String>(),
        list(plans),
        list(outcome.baseline.varying().into_iter()),
        name = escape(name),
    )
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("<ul>{}</ul>", items.map(|item| format!("<li>{}", escape(&item))).collect::<String>())
}

fn section(number: usize, finding: &Finding, replay: &str) -> String {
    format!(
        "<h2>Finding {number}</h2>{}<h3>What is wrong</h3>{}<p>A second run of this plan has {}.<pre>{}</pre>\n{}",
        list(finding.plan.iter().map(ToString::to_string)),
        list(finding.violations.iter().map(ToString::to_string)),
        if finding.repeats { "failed in the same way" } else { "not failed in this way: timing matters too" },
        escape(replay),
        timeline(&finding.recording),
    )
}

fn timeline(run: &Recording) -> String {
    format!(
        "<details open><summary>Time line; @ marks the store's revisions</summary><table>\n\
         <thead><tr><th>ms<th>what was true<th>what the operator saw<th>what it wrote</thead>\n{}</table></details>\n\
         <details><summary>The end of the operator's log</summary><pre>{}</pre></details>\n",
        run.timeline.iter().map(row).collect::<String>(),
        escape(&run.log),
    )
}

fn row(Entry { ms, lane, text }: &Entry) -> String {
    let text = escape(text);
    match lane {
        Lane::Step | Lane::Fault => format!("<tr class={lane:?}><td>{ms}<td colspan=3>{text}\n"),
        Lane::Truth => format!("<tr><td>{ms}<td>{text}<td><td>\n"),
        Lane::Read => format!("<tr><td>{ms}<td><td>{text}<td>\n"),
        Lane::Write => format!("<tr><td>{ms}<td><td><td>{text}\n"),
    }
}
