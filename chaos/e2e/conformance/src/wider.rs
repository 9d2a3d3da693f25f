//! The wider suite: which tests it has, and a run of them in parts that goes on where it was broken off.

use std::{collections::BTreeMap, path::Path, time::Instant};

use keelstone_chaos_bed::{Failure, Outcome, shell};
use tokio::net::TcpListener;

use crate::{
    Arguments, page,
    registry::Registry,
    results::{Results, Test, Verdict, Verdicts, Which},
    run_and_repeat_lost,
    suite::Suite,
};

/// A test with one of these marks is none of the wider suite, unless it is of [`SLOW_AREAS`] and serial or slow.
const MARKS: [&str; 9] = [
    "[Serial]",
    "[Slow]",
    "[Disruptive]",
    "[Flaky]",
    "[Feature:",
    "[Alpha]",
    "[Driver:",
    "[sig-windows]",
    "[sig-cloud-provider",
];
const SLOW_AREAS: [&str; 3] = ["[sig-apps]", "[sig-scheduling]", "[sig-api-machinery]"];
/// Only a `why not` that begins so keeps a test from running. Any other is a note on a failure.
const NOT_OURS: [&str; 6] = ["cloud: ", "Windows: ", "ssh: ", "alpha: ", "image: ", "upstream's processes: "];
/// The suite skips the tests with one of these phrases unless each of three zones has two nodes. Other tests fail on that many.
const OF_SIX_NODES: [&str; 2] = ["between pods on multiple nodes", "on the same node or fall back to same zone"];
const SERIAL: &str = "serial";
const PARALLEL: &str = "parallel";
/// Tests that run one after the other take longer, so their parts are smaller by this factor.
const SERIAL_SHARE: usize = 10;

/// Runs the chosen tests, or what an earlier run of the same choice has left of them.
pub async fn run(arguments: &Arguments, kubeconfig: &Path) -> Outcome<()> {
    if !shell(&["ip", "route", "show", "default"])?.trim().is_empty() {
        return Err(Failure::impossible("this network has a way out: run `make conformance SUITE=wider`"));
    }
    let (Some(images), Some(address), Some(nodes)) = (&arguments.images, &arguments.registry, arguments.nodes) else {
        return Err(Failure::impossible("--wider needs --images, --registry and --nodes"));
    };
    let home = kubeconfig.with_file_name("suite");
    let registry = Registry::open(images, home.join("registry")).await?;
    tokio::spawn(registry.answer(TcpListener::bind(address).await?));
    let suite = Suite::new(&arguments.programs, &arguments.report, kubeconfig.into(), &home)?.with_nodes(nodes);
    let judged = judge(arguments, &suite, nodes).await;
    std::fs::remove_dir_all(home)?;
    judged
}

async fn judge(arguments: &Arguments, suite: &Suite, nodes: u32) -> Outcome<()> {
    let mut results = listed(Results::read(&arguments.results)?, suite.names().await?);
    let chosen = choose(arguments, &results);
    if chosen.is_empty() {
        return Err(Failure::impossible("no such test, or all stay out; the gates are parallel and serial"));
    }
    let (chosen, too_large): (Vec<_>, Vec<_>) = chosen.into_iter().partition(|name| nodes_needed(name) <= nodes);
    for name in too_large {
        println!("not run without WORKERS={}: {name}", nodes_needed(&name));
    }
    if chosen.is_empty() {
        return Err(Failure::impossible("each selected test needs more workers: set WORKERS as shown above"));
    }
    // A run of one part has nothing to go on with, and leaves the place of a longer run alone.
    let file = (parts(&chosen, arguments.part.get()).len() > 1).then(|| arguments.report.join("left.txt"));
    let choice =
        format!("{:?}", (&arguments.gate, &arguments.focus, arguments.passed, arguments.missed, arguments.all));
    let kept = file.as_ref().and_then(|file| std::fs::read_to_string(file).ok());
    let mut progress = Progress::resume(&choice, kept.as_deref(), &chosen);
    if let Some(file) = file.as_ref().filter(|_| progress.left.len() < chosen.len()) {
        println!("going on with the last run; to begin anew, remove {}", file.display());
    }
    let (begun, parts) = (Instant::now(), parts(&progress.left, arguments.part.get()));
    println!(
        "{} tests in {} parts; the suite's output is in {}",
        progress.left.len(),
        parts.len(),
        suite.log().display()
    );
    for (number, part) in (1..).zip(&parts) {
        let procs =
            if gate(&part[0]) == SERIAL { 1 } else { arguments.procs.min(part.len().try_into().unwrap_or(u32::MAX)) };
        let run = run_and_repeat_lost(suite, &results, part, procs).await?;
        progress.retried += run.retried;
        let verdicts: Verdicts = run.verdicts.into_iter().filter(|(_, verdict)| *verdict != Verdict::NotRun).collect();
        let changes = results.take(&verdicts, &arguments.revision, arguments.accept);
        results.write(&arguments.results)?;
        page::write(&arguments.page, "make conformance SUITE=wider", &results)?;
        progress.left.retain(|name| !verdicts.contains_key(name));
        progress.lost.extend(changes.lost.into_iter().filter(|_| !arguments.accept));
        file.iter().try_for_each(|file| std::fs::write(file, progress.text(&choice)))?;
        say(suite, &verdicts);
        let (passed, minutes, left) = (crate::passed(&verdicts), begun.elapsed().as_secs() / 60, progress.left.len());
        println!(
            "part {number} of {}: {passed} of {} passed; {left} are left after {minutes} min and {} retries",
            parts.len(),
            part.len(),
            progress.retried
        );
        if suite.was_interrupted() {
            break;
        }
    }
    if !progress.left.is_empty() {
        return Err(Failure::impossible(format!(
            "{} tests did not run; the same command runs them",
            progress.left.len()
        )));
    }
    file.iter().try_for_each(std::fs::remove_file)?;
    match progress.lost.as_slice() {
        [] => Ok(()),
        lost => Err(Failure::broken(format!("passed before and do not now:\n  {}", lost.join("\n  ")))),
    }
}

fn say(suite: &Suite, verdicts: &Verdicts) {
    for (name, verdict) in verdicts {
        match verdict {
            Verdict::Failed(why) => println!("failed: {name}\n        {why}\n        {}", suite.output(name).display()),
            Verdict::Skipped(why) => println!("skipped: {name}\n        {why}"),
            Verdict::Passed | Verdict::NotRun => {}
        }
    }
}

fn belongs(name: &str) -> bool {
    let is_slow = name.contains("[Serial]") || name.contains("[Slow]");
    let is_plain = !MARKS.iter().any(|mark| name.contains(mark));
    !name.contains("[Conformance]") && (is_plain || is_slow && SLOW_AREAS.iter().any(|area| name.starts_with(area)))
}

fn gate(name: &str) -> &'static str {
    if name.contains("[Serial]") { SERIAL } else { PARALLEL }
}

fn nodes_needed(name: &str) -> u32 {
    if OF_SIX_NODES.iter().any(|phrase| name.contains(phrase)) { 6 } else { 1 }
}

/// A line for each test of the wider suite among `names`, and no other: none can be dropped from the file unnoticed.
fn listed(results: Results, mut names: Vec<String>) -> Results {
    let mut known: BTreeMap<String, Test> = results.0.into_iter().map(|test| (test.name.clone(), test)).collect();
    names.retain(|name| belongs(name));
    names.sort();
    Results(
        names
            .into_iter()
            .map(|name| known.remove(&name).unwrap_or_else(|| Test::not_tried(gate(&name), name)))
            .collect(),
    )
}

fn stays_out(test: &Test) -> bool {
    NOT_OURS.iter().any(|reason| test.why_not.starts_with(reason))
}

fn choose(arguments: &Arguments, results: &Results) -> Vec<String> {
    let which = match arguments {
        Arguments { passed: true, .. } => Which::Passed,
        Arguments { missed: true, .. } => Which::Missed,
        _ => Which::All,
    };
    let mut chosen = results.choose(&arguments.gate, arguments.focus.as_deref(), which);
    if !arguments.all && arguments.focus.is_none() {
        chosen.retain(|name| !results.0.iter().any(|test| test.name == *name && stays_out(test)));
    }
    chosen
}

/// The tests that run side by side, then the serial ones.
fn parts(names: &[String], size: usize) -> Vec<Vec<String>> {
    let (serial, parallel): (Vec<String>, Vec<String>) = names.iter().cloned().partition(|name| gate(name) == SERIAL);
    parallel.chunks(size).chain(serial.chunks(size.div_ceil(SERIAL_SHARE))).map(<[String]>::to_vec).collect()
}

/// What a run must know when it goes on.
#[derive(Debug, PartialEq, Eq)]
struct Progress {
    left: Vec<String>,
    /// The tests that passed before and did not in this run; their lines of the results do not show it.
    lost: Vec<String>,
    retried: usize,
}

impl Progress {
    /// Reads what [`Progress::text`] wrote for the same choice of tests; otherwise all of `chosen` are left.
    fn resume(choice: &str, kept: Option<&str>, chosen: &[String]) -> Self {
        let Some((_, lines)) = kept.and_then(|kept| kept.split_once('\n')).filter(|(first, _)| *first == choice) else {
            return Self { left: chosen.to_vec(), lost: Vec::new(), retried: 0 };
        };
        let marked = |mark: &str| {
            let has_mark = |name: &&String| lines.lines().any(|line| line.split_once('\t') == Some((mark, name)));
            chosen.iter().filter(has_mark).cloned().collect()
        };
        let retried = lines.lines().find_map(|line| line.strip_prefix("retried\t")?.parse().ok()).unwrap_or_default();
        Self { left: marked("left"), lost: marked("lost"), retried }
    }

    fn text(&self, choice: &str) -> String {
        let marked =
            |mark: &str, names: &[String]| names.iter().map(|name| [mark, "\t", name, "\n"].concat()).collect();
        [format!("{choice}\nretried\t{}\n", self.retried), marked("left", &self.left), marked("lost", &self.lost)]
            .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::PASSED;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn the_list_follows_the_suite_and_keeps_known_results() {
        let passed = |name: &str| Test { result: PASSED.into(), ..Test::not_tried(PARALLEL, name.into()) };
        let suite = names(&[
            "[sig-node] plain [NodeConformance]",
            "[sig-apps] b [Disruptive] [Serial]",
            "[sig-apps] a [Slow]",
            "[sig-apps] c [Serial] [Conformance]",
            "[sig-apps] d [Feature:X]",
            "[sig-node] e [Serial]",
        ]);
        let expected = vec![
            passed("[sig-apps] a [Slow]"),
            Test::not_tried(SERIAL, suite[1].clone()),
            Test::not_tried(PARALLEL, suite[0].clone()),
        ];
        assert_eq!(listed(Results(vec![passed("[sig-apps] a [Slow]"), passed("gone")]), suite).0, expected);
    }

    #[test]
    fn only_a_reason_that_is_not_ours_keeps_a_test_out() {
        let with = |why_not: &str| stays_out(&Test { why_not: why_not.into(), ..Test::not_tried(SERIAL, "a".into()) });
        assert_eq!(
            ["ssh: to a node", "no such metric", "imagefs is missing", "-"].map(with),
            [true, false, false, false]
        );
    }

    #[test]
    fn only_three_tests_of_traffic_distribution_need_six_nodes() {
        let large: Vec<&str> = include_str!("../wider.tsv").lines().filter(|line| nodes_needed(line) == 6).collect();
        assert!(large.len() == 3 && large.iter().all(|line| line.contains("Traffic Distribution")), "{large:?}");
    }

    #[test]
    fn serial_tests_come_last_and_in_smaller_parts() {
        let all = names(&["a [Serial]", "b", "c [Serial]", "d", "e"]);
        let expected = [names(&["b", "d"]), names(&["e"]), names(&["a [Serial]"]), names(&["c [Serial]"])];
        assert_eq!(parts(&all, 2), expected);
    }

    #[test]
    fn a_run_goes_on_only_with_the_same_choice() {
        let all = names(&["a", "a b", "c"]);
        let progress = Progress { left: names(&["a b"]), lost: names(&["c"]), retried: 2 };
        let kept = progress.text("all");
        assert_eq!(Progress::resume("all", Some(&kept), &all), progress);
        for (choice, kept) in [("serial", Some(&*kept)), ("all", Some("")), ("all", None)] {
            assert_eq!(
                Progress::resume(choice, kept, &all),
                Progress { left: all.clone(), lost: Vec::new(), retried: 0 }
            );
        }
    }
}
