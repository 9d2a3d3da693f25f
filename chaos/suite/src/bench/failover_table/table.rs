//! The table and the stages below it, as Markdown.

use std::collections::BTreeMap;

use super::{
    holder::{BOUND, PODS, REPLACED},
    lost_answer::NEXT_POD,
    name,
    overload::{self, CHANGES, NODES, SECONDS},
    record::Figures,
    restart::{FAILED, REQUESTS, SLOWEST},
    scenario::{Scenario, System},
    store_leader::{API_WRITE, STORE_WRITE},
    worker::{ANSWERS, LEFT},
};

type Records = BTreeMap<(Scenario, System), Figures>;

/// Each row: its scenario, its figure, and its title, in which `{}` is the scenario's size.
const ROWS: [(Scenario, &str, &str); 16] = [
    (Scenario::StoreLeader, STORE_WRITE, "kill -9 of the store's leader: next acknowledged write"),
    (Scenario::StoreLeader, API_WRITE, "the same through the API's address"),
    (Scenario::Holder, BOUND, "kill -9 of the acting scheduler's master: next pod bound"),
    (Scenario::Holder, REPLACED, "kill -9 of the acting controllers' master: next replica replaced"),
    (Scenario::Large, BOUND, "with {} pods: next pod bound"),
    (Scenario::Large, REPLACED, "with {} pods: next replica replaced"),
    (Scenario::Frozen, BOUND, "that master is frozen: next pod bound"),
    (Scenario::Frozen, REPLACED, "that master is frozen: next replica replaced"),
    (Scenario::LinkDown, BOUND, "that master's link is down: next pod bound"),
    (Scenario::LinkDown, REPLACED, "that master's link is down: next replica replaced"),
    (Scenario::Restart, FAILED, "the masters are restarted in turn, clients do not retry: failed requests"),
    (Scenario::Restart, SLOWEST, "the slowest request during a restart"),
    (Scenario::Worker, LEFT, "a worker dies silently: it leaves the endpoints"),
    (Scenario::Worker, ANSWERS, "its load balancer's address answers again"),
    (Scenario::LostAnswer, NEXT_POD, "a rollout goes on after a write of unknown outcome"),
    (Scenario::Overload, CHANGES, "changes of leader while {} hollow nodes overload one master"),
];
/// The scenarios whose figures, but for [`PODS`], are moments after the fault.
const STAGED: [Scenario; 6] =
    [Scenario::StoreLeader, Scenario::Holder, Scenario::Large, Scenario::Frozen, Scenario::LinkDown, Scenario::Worker];
const SYSTEMS: [System; 2] = [System::Keelstone, System::Kubernetes];
/// The length of a failure's text in a cell.
const FAILURE_CHARS_MAX: usize = 160;

pub fn render(records: &Records, revision: Option<&str>, is_merged: bool) -> String {
    let mut text = "Default settings. Each time is the median of its rounds.".to_owned();
    text.extend(revision.map(|revision| format!(" Revision {revision}.")));
    text.push_str(if is_merged { " The cells come from more than one run.\n" } else { "\n" });
    text.push_str("\n| row | Keelstone | Kubernetes |\n|---|---|---|\n");
    let of = |scenario: Scenario| SYSTEMS.map(|system| records.get(&(scenario, system)));
    for (scenario, figure, title) in ROWS {
        let Some(any) = of(scenario).into_iter().flatten().next() else { continue };
        let size = [any.of(PODS), any.of(NODES)].concat().first().map_or("many".to_owned(), |size| grouped(*size));
        let [ours, theirs] = SYSTEMS.map(|system| cell(records.get(&(scenario, system)), figure, system));
        text.push_str(&format!("| {} | {ours} | {theirs} |\n", title.replace("{}", &size)));
    }
    if STAGED.iter().any(|scenario| of(*scenario).iter().any(Option::is_some)) {
        text.push_str("\nWhere the time goes: the median time from the fault to each stage, and the number of rounds that had it.\n");
        text.push_str("\n| scenario | system | stages |\n|---|---|---|\n");
        for ((scenario, system), figures) in records.iter().filter(|((scenario, _), _)| STAGED.contains(scenario)) {
            text.push_str(&format!("| `{}` | {system:?} | {} |\n", name(scenario), stages(figures)));
        }
    }
    text
}

fn cell(figures: Option<&Figures>, figure: &str, system: System) -> String {
    if (figure, system) == (ANSWERS, System::Kubernetes) {
        return "no counterpart: it assigns no such addresses".into();
    }
    let Some(figures) = figures else { return "not run".into() };
    let (values, sum) = (figures.of(figure), |figure: &str| figures.of(figure).iter().sum::<f64>());
    let measured = (!values.is_empty()).then(|| match figure {
        FAILED => format!("{} of {} ({})", sum(FAILED), grouped(sum(REQUESTS)), counted(values.len(), "restart")),
        CHANGES => format!("{} in {} s (slowest write {})", sum(CHANGES), sum(SECONDS), time(sum(overload::SLOWEST))),
        _ if values.len() == 1 => format!("{} (1 round)", time(values[0])),
        _ => {
            let worst = values.iter().copied().fold(0.0, f64::max);
            format!("{} (worst {}, {} rounds)", time(median(values)), time(worst), values.len())
        }
    });
    let failed = figures.failure.as_ref().map(|why| {
        format!("failed: {}", why.replace(['|', '\n'], " ").chars().take(FAILURE_CHARS_MAX).collect::<String>())
    });
    let parts: Vec<String> = measured.into_iter().chain(failed).collect();
    Some(parts.join("; then ")).filter(|cell| !cell.is_empty()).unwrap_or_else(|| "no round has ended".into())
}

fn stages(figures: &Figures) -> String {
    let timed = figures.values.iter().filter(|(name, _)| *name != PODS);
    let mut stages: Vec<_> = timed.map(|(name, values)| (median(values), name, values.len())).collect();
    stages.sort_by(|a, b| a.0.total_cmp(&b.0));
    stages.iter().map(|(ms, name, rounds)| format!("{name} {} ({rounds})", time(*ms))).collect::<Vec<_>>().join(", ")
}

/// `values` is not empty.
fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    f64::midpoint(sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2])
}

pub fn time(ms: f64) -> String {
    match ms {
        ..999.5 => format!("{ms:.0} ms"),
        ..9_995.0 => format!("{:.2} s", ms / 1e3),
        _ => format!("{:.1} s", ms / 1e3),
    }
}

/// A number below a million, with a comma before its thousands.
fn grouped(number: f64) -> String {
    match number {
        ..1e3 => number.to_string(),
        _ => format!("{},{:03}", (number / 1e3).floor(), number % 1e3),
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::{super::record::Record, *};

    #[test]
    fn a_scenario_that_fails_keeps_its_rounds_and_says_why() {
        let folder = tempfile::tempdir().unwrap();
        let record = Record::at(folder.path());
        record.add(&[(PODS, 30_000.0)]).unwrap();
        for bound in [400.0, 16_500.0, 600.0, 200.0] {
            record.add(&[(BOUND, bound), ("Lease taken", 100.0)]).unwrap();
        }
        record.fail("m1 is not ready").unwrap();
        let text = render(&[((Scenario::Large, System::Keelstone), record.read().unwrap())].into(), None, false);
        for line in [
            "| with 30,000 pods: next pod bound | 500 ms (worst 16.5 s, 4 rounds); then failed: m1 is not ready | not run |",
            "| with 30,000 pods: next replica replaced | failed: m1 is not ready | not run |",
            "| `large` | Keelstone | Lease taken 100 ms (4), pod bound 500 ms (4) |",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert!(!text.contains("kill -9"), "{text}");
    }
}
