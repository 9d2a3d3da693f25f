use super::{
    comparison::{Comparison, Item, Row},
    describe, escape, summary, word,
};
use crate::{
    Finding, Outcome, Recording, Results,
    fields::shorten,
    recording::{Entry, Lane},
};

const STYLE: &str = "\
:root { color-scheme: light dark; font: 15px/1.4 system-ui, sans-serif }
body { margin: 2em auto; padding: 0 1em; max-width: 110em }
table { border-collapse: collapse; width: 100%; table-layout: fixed; font: 12px/1.3 ui-monospace, monospace }
td, th { padding: 2px 6px; text-align: left; vertical-align: top; overflow-wrap: anywhere; border-bottom: 1px solid #8883 }
thead th { position: sticky; top: 0; background: Canvas }
.timeline th:first-child { width: 4em }
.Step { background: #48f3; font-weight: bold }
.Fault, .Refused { background: #f443; font-weight: bold }
.differs { background: #fb02 }
.first { outline: 2px solid #e80; outline-offset: -2px }
del, ins { display: block; text-decoration: none }
del { background: #f442 }
ins { background: #2c42 }
pre { white-space: pre-wrap; overflow-wrap: anywhere; background: #8882; padding: .6em }";

/// One page without scripts. `replay` gives the command for a finding's number, from 1.
pub fn page(name: &str, results: &Results, replay: impl Fn(usize) -> String) -> String {
    render(name, &results.outcome, results.undisturbed.as_ref(), &results.errors, replay)
}

/// As [`page`], without the undisturbed run.
#[deprecated(since = "0.3.0", note = "use `page`")]
pub fn html(name: &str, outcome: &Outcome, replay: impl Fn(usize) -> String) -> String {
    render(name, outcome, None, &[], replay)
}

fn render(
    name: &str,
    outcome: &Outcome,
    undisturbed: Option<&Recording>,
    errors: &[String],
    replay: impl Fn(usize) -> String,
) -> String {
    let head = format!(
        "<!doctype html>\n<html lang=en><meta charset=utf-8><meta name=viewport content=\"width=device-width\">\n\
         <title>{name}</title><style>{STYLE}</style>\n<h1>{name}</h1>",
        name = escape(name),
    );
    if let Some(run) = undisturbed.filter(|run| !run.violations.is_empty()) {
        let wrong = run.violations.iter().map(ToString::to_string).chain(run.refusals().map(str::to_owned));
        return format!("{head}<h2>The run without faults has failed</h2>{}{}", list(wrong), timeline(run, "", true));
    }
    let section = |(finding, number)| section(number, finding, undisturbed, outcome, &replay(number));
    let plans = outcome.verdicts.iter().map(|verdict| {
        let why = verdict.violations.first().map_or(String::new(), |first| format!(": {}", first.subject));
        format!("{} — {}{why}", describe(&verdict.plan), word(outcome, verdict))
    });
    format!(
        "{head}<p>{}</p>{}\n{}{}{}\
         <details><summary>All plans</summary>{}</details>\n\
         <details><summary>Not compared, as it differs between undisturbed runs</summary>{}</details>\n",
        summary(outcome),
        list(errors.iter().cloned()),
        outcome.findings.iter().zip(1..).map(section).collect::<String>(),
        outcome.passed.as_ref().map_or(String::new(), |run| timeline(run, "", true)),
        undisturbed.map_or(String::new(), |run| timeline(run, " without faults", false)),
        list(plans),
        list(outcome.baseline.varying().into_iter()),
    )
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("<ul>{}</ul>", items.map(|item| format!("<li>{}", escape(&item))).collect::<String>())
}

fn section(
    number: usize,
    finding: &Finding,
    undisturbed: Option<&Recording>,
    outcome: &Outcome,
    replay: &str,
) -> String {
    let comparison = undisturbed.map(|run| Comparison::new(run, &finding.recording, &outcome.baseline));
    format!(
        "<h2>{} {number}: {}</h2>{}{}{}<pre>{}</pre>\n{}",
        if finding.repeats { "Finding" } else { "Unconfirmed failure" },
        escape(&describe(&finding.plan)),
        if finding.repeats { "" } else { "<p>No other run has failed in this way, so it does not count as a finding." },
        list(finding.violations.iter().map(ToString::to_string)),
        comparison.as_ref().map_or(String::new(), |comparison| compared(number, comparison)),
        escape(replay),
        timeline(&finding.recording, "", comparison.is_none()),
    )
}

/// The table begins with the last row before the fault, which is often the write that the fault has hit.
fn compared(number: usize, Comparison { rows, fault, first_difference }: &Comparison) -> String {
    let table = |range: std::ops::Range<usize>| {
        let row = |at: usize| compared_row(&rows[at], (Some(at) == *first_difference).then_some(number));
        let rows: String = range.map(row).collect();
        format!("<table><thead><tr><th>without faults<th>with this plan</thead>\n{rows}</table>")
    };
    let begin = fault.unwrap_or(0).saturating_sub(1);
    let earlier = match begin {
        0 => String::new(),
        _ => format!("<details><summary>Earlier steps and writes</summary>{}</details>", table(0..begin)),
    };
    let first = match first_difference {
        Some(_) => format!("<a href=#first-{number}>The first write that differs</a> is framed"),
        None => "The operator has made the same writes after the fault".to_owned(),
    };
    format!("<p>{first}. Click a write to see what it changed.{earlier}{}\n", table(begin..rows.len()))
}

/// `first_of` is the number of the finding whose first difference this row is.
fn compared_row(Row { undisturbed, faulty, is_equal }: &Row, first_of: Option<usize>) -> String {
    let cell = |item: &Option<Item>| match item {
        None if first_of.is_some() => "<td>no such write".to_owned(),
        None => "<td>".to_owned(),
        Some(Item { entry, .. }) if entry.write.is_none() => {
            format!("<td class={:?}>{}", entry.lane, escape(&entry.text))
        }
        Some(Item { entry, diff }) => {
            let line = |tag: &str, sign: char, path: &str, value: &Option<String>| {
                let shown = |value| format!("<{tag}>{sign} {}: {}</{tag}>", escape(path), escape(&shorten(value)));
                value.as_deref().map(shown).unwrap_or_default()
            };
            let lines =
                diff.iter().map(|(path, (old, new))| line("del", '-', path, old) + &line("ins", '+', path, new));
            let open = if first_of.is_some() { " open" } else { "" };
            format!(
                "<td><details{open}><summary>{}</summary>{}</details>",
                escape(&entry.text),
                lines.collect::<String>()
            )
        }
    };
    let mark = match first_of {
        Some(number) => format!(" id=first-{number} class=\"differs first\""),
        None if *is_equal => String::new(),
        None => " class=differs".to_owned(),
    };
    format!("<tr{mark}>{}{}\n", cell(undisturbed), cell(faulty))
}

fn timeline(run: &Recording, of: &str, is_open: bool) -> String {
    format!(
        "<details{open}><summary>Time line{of}; @ marks the store's revisions</summary><table class=timeline>\n\
         <thead><tr><th>ms<th>what was true<th>what the operator saw<th>what it wrote</thead>\n{}</table></details>\n\
         <details{open}><summary>The end of the operator's log{of}</summary><pre>{}</pre></details>\n",
        run.timeline.iter().map(row).collect::<String>(),
        escape(&run.log),
        open = if is_open { " open" } else { "" },
    )
}

fn row(Entry { ms, lane, text, .. }: &Entry) -> String {
    let text = escape(text);
    match lane {
        Lane::Step | Lane::Fault | Lane::Refused => format!("<tr class={lane:?}><td>{ms}<td colspan=3>{text}\n"),
        Lane::Truth => format!("<tr><td>{ms}<td>{text}<td><td>\n"),
        Lane::Read => format!("<tr><td>{ms}<td><td>{text}<td>\n"),
        Lane::Write => format!("<tr><td>{ms}<td><td><td>{text}\n"),
    }
}
