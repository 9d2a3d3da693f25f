//! Kubernetes' own conformance tests against a cluster of `keelstone up`'s kind. What each test said last is in
//! `results.tsv`; a test that passed there and fails now is a loss, and ends the run with exit code 1.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts processes and reads clocks

mod cluster;
mod kubernetes;
mod leftovers;
mod page;
mod registry;
mod results;
mod suite;
mod wider;

use std::{num::NonZeroUsize, path::PathBuf, process::ExitCode, time::Instant};

use clap::{Parser, builder::ArgPredicate};
use keelstone_chaos_bed::{Failure, Outcome, Work, interrupt::until_interrupted, isolation};

use crate::{
    cluster::Cluster,
    kubernetes::Kubernetes,
    leftovers::Leftovers,
    results::{Changes, Results, Verdict, Verdicts, Which},
    suite::Suite,
};

/// Times that a test is tried while members of the store are lost.
const ROUNDS_MAX: u32 = 6;

/// Runs Kubernetes' conformance tests against a cluster of its own.
#[derive(Parser)]
#[command(name = "keelstone-conformance", version)]
struct Arguments {
    /// The `keelstone` program that is judged.
    #[arg(long)]
    keelstone: PathBuf,
    /// Judges Kubernetes' own API server and controllers instead, on members of our store that are killed meanwhile. All tests
    /// that are chosen must pass in the end; nothing is recorded.
    #[arg(long)]
    on_store: bool,
    /// The reverse: judges our API server and controllers on members of this etcd program.
    #[arg(long, conflicts_with = "on_store")]
    on_etcd: Option<PathBuf>,
    /// Runs the wider suite instead, on the cluster of this kubeconfig, which `chaos/e2e/conformance/wider` has made.
    #[arg(long, value_name = "KUBECONFIG", requires_all = ["registry", "nodes"], conflicts_with_all = ["on_store", "on_etcd"])]
    wider: Option<PathBuf>,
    /// The address and port at which that cluster's nodes ask for images.
    #[arg(long, requires = "wider")]
    registry: Option<String>,
    /// The number of that cluster's nodes.
    #[arg(long, requires = "wider")]
    nodes: Option<u32>,
    /// The most tests of one part of the wider suite; results are recorded after each part.
    #[arg(long, default_value = "100")]
    part: NonZeroUsize,
    /// Of which revision it is, for the record.
    #[arg(long, required_unless_present_any = ["on_store", "on_etcd"], default_value = "")]
    revision: String,
    /// The folder of `sim-tests/xtask/scripts/conformance`.
    #[arg(long)]
    programs: PathBuf,
    /// The archive of `sim-tests/xtask/scripts/conformance-images`.
    #[arg(long, required_unless_present_any = ["on_store", "on_etcd"])]
    images: Option<PathBuf>,
    /// Only tests of these gates: A needs the API alone, B controllers too, C containers, D the network between them
    /// and streams into them, E extensions of the API. The wider suite has `parallel` and `serial`.
    #[arg(long, value_delimiter = ',', ignore_case = true)]
    gate: Vec<String>,
    /// Only tests whose name has one of these parts, which are separated by `|`.
    #[arg(long)]
    focus: Option<String>,
    /// Only tests that passed the last time.
    #[arg(long, conflicts_with = "all")]
    passed: bool,
    /// Only tests that did not pass the last time.
    #[arg(long, conflicts_with = "passed")]
    missed: bool,
    /// Also runs tests with a known obstacle. The tests that `--focus` names are always tried.
    #[arg(long)]
    all: bool,
    /// Records lost tests (they passed before and do not now) in the results, instead of failing.
    #[arg(long)]
    accept: bool,
    /// Tests that run at the same time.
    #[arg(long, default_value_t = 4)]
    procs: u32,
    /// Where the suite's output goes.
    #[arg(long, default_value = "run/conformance")]
    report: PathBuf,
    /// The file of results.
    #[arg(long, default_value = "chaos/e2e/conformance/results.tsv")]
    #[arg(default_value_if("wider", ArgPredicate::IsPresent, "chaos/e2e/conformance/wider.tsv"))]
    results: PathBuf,
    /// The page whose tables are made from it.
    #[arg(long, default_value = "docs/conformance.md")]
    page: PathBuf,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("keelstone-conformance: {}", failure.text());
            ExitCode::from(failure.exit_code())
        }
    }
}

fn run(arguments: &Arguments) -> Outcome<()> {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    if let Some(kubeconfig) = &arguments.wider {
        return runtime()?.block_on(wider::run(arguments, kubeconfig));
    }
    let mut results = Results::read(&arguments.results)?;
    let which = match arguments {
        Arguments { passed: true, .. } => Which::Passed,
        Arguments { missed: true, .. } => Which::Missed,
        Arguments { all: false, focus: None, .. } => Which::Open,
        _ => Which::All,
    };
    let chosen = results.choose(&arguments.gate, arguments.focus.as_deref(), which);
    if chosen.is_empty() {
        return Err(Failure::impossible("no such test, or all have a known obstacle; the gates are A to E"));
    }
    // In a network of its own nothing that a test calls can be outside of this machine.
    let work = isolation::enter()?;
    let runtime = runtime()?;
    if arguments.on_store || arguments.on_etcd.is_some() {
        return runtime.block_on(judge_on_store(arguments, &work, &chosen));
    }
    let Run { verdicts, retried } = runtime.block_on(judge(arguments, &work, &results, &chosen))?;
    let changes = results.take(&verdicts, &arguments.revision, arguments.accept);
    results.write(&arguments.results)?;
    page::write(&arguments.page, "make conformance", &results)?;
    say(&verdicts, retried, &changes, arguments)
}

struct Run {
    verdicts: Verdicts,
    /// The number of tests whose verdict is from a second attempt.
    retried: usize,
}

/// Runs the tests on a cluster that lives as long as they do.
async fn judge(arguments: &Arguments, work: &Work, results: &Results, chosen: &[String]) -> Outcome<Run> {
    let cluster = Cluster::new(&arguments.keelstone, work.path())?;
    let suite = Suite::new(&arguments.programs, &arguments.report, cluster.kubeconfig(), work.path())?;
    let begun = Instant::now();
    let images = arguments.images.as_deref().filter(|_| results.need_containers(chosen));
    let tried = async {
        until_interrupted(cluster.start(images)).await?;
        println!("{} tests; the suite's output is in {}", chosen.len(), suite.log().display());
        run_and_repeat_lost(&suite, results, chosen, arguments.procs).await
    }
    .await;
    cluster.stop().await;
    println!("after {:.0} s", begun.elapsed().as_secs_f64());
    tried
}

/// A busy machine is no fault of the cluster: what is lost is tried once more, one at a time.
async fn run_and_repeat_lost(suite: &Suite, results: &Results, names: &[String], procs: u32) -> Outcome<Run> {
    let mut verdicts = suite.run(names, procs).await?;
    let lost = if suite.was_interrupted() { Vec::new() } else { results.lost(&verdicts) };
    if !lost.is_empty() {
        println!("once more, because they passed before:\n  {}", lost.join("\n  "));
        verdicts.extend(suite.run(&lost, 1).await?);
    }
    Ok(Run { verdicts, retried: lost.len() })
}

/// Runs the tests on an API server while members of its store are lost. Kubernetes does not repeat a write whose
/// member was killed: the test that sent it fails, on any store, and is tried again.
async fn judge_on_store(arguments: &Arguments, work: &Work, chosen: &[String]) -> Outcome<()> {
    let begun = Instant::now();
    let starting = Kubernetes::start(&arguments.keelstone, &arguments.programs, arguments.on_etcd.clone(), work.path());
    let mut kubernetes = until_interrupted(starting).await?;
    let suite = Suite::new(&arguments.programs, &arguments.report, kubernetes.kubeconfig(), work.path())?;
    println!("{} tests; the suite's output is in {}", chosen.len(), suite.log().display());
    let leftovers = Leftovers::new(&arguments.programs, kubernetes.kubeconfig()).await?;
    let tried = async {
        let mut missed = chosen.to_vec();
        for round in 1..=ROUNDS_MAX {
            if round > 1
                && let Err(failure) = leftovers.remove().await
            {
                println!("before round {round}: {}", failure.text());
            }
            // A lost write may also end a process of the suite, and with it all verdicts of the round.
            let verdicts = suite.run(&missed, arguments.procs).await.unwrap_or_else(|failure| {
                println!("round {round}: {}", failure.text());
                Verdicts::new()
            });
            println!("round {round}: {} of {} passed", passed(&verdicts), missed.len());
            missed.retain(|name| verdicts.get(name) != Some(&Verdict::Passed));
            if missed.is_empty() || suite.was_interrupted() {
                break;
            }
            let failed = missed.iter().filter_map(|name| verdicts.get_key_value(name));
            failed.for_each(|(name, verdict)| println!("  {name}: {verdict:?}"));
        }
        Ok(missed)
    };
    let tried = tokio::select! {
        missed = tried => missed,
        failure = kubernetes.lose_members() => Err(failure),
    };
    kubernetes.keep_logs(&arguments.report)?;
    println!("after {} s; a member was killed {} times", begun.elapsed().as_secs(), kubernetes.losses());
    match tried?.as_slice() {
        [] => Ok(()),
        missed => Err(Failure::broken(format!("did not pass in {ROUNDS_MAX} rounds:\n  {}", missed.join("\n  ")))),
    }
}

fn passed(verdicts: &Verdicts) -> usize {
    verdicts.values().filter(|verdict| **verdict == Verdict::Passed).count()
}

/// Prints what came out; an error if a test was lost or did not run.
fn say(verdicts: &Verdicts, retried: usize, changes: &Changes, arguments: &Arguments) -> Outcome<()> {
    for (name, verdict) in verdicts {
        if let Verdict::Failed(why) = verdict {
            println!("failed: {name}\n        {why}");
        }
    }
    for name in &changes.gained {
        println!("passes now: {name}");
    }
    let count = |wanted: fn(&Verdict) -> bool| verdicts.values().filter(|v| wanted(v)).count();
    println!(
        "{} passed ({} of them are new), {} failed, {} skipped, {} did not run, {retried} retried; see {}",
        count(|v| *v == Verdict::Passed),
        changes.gained.len(),
        count(|v| matches!(v, Verdict::Failed(_))),
        count(|v| matches!(v, Verdict::Skipped(_))),
        count(|v| *v == Verdict::NotRun),
        arguments.page.display()
    );
    match &changes.lost[..] {
        _ if arguments.accept => Ok(()),
        [] if count(|v| *v == Verdict::NotRun) > 0 => {
            Err(Failure::broken("the suite stopped before all tests had run; run it again"))
        }
        [] => Ok(()),
        lost => Err(Failure::broken(format!("passed before and do not now:\n  {}", lost.join("\n  ")))),
    }
}
