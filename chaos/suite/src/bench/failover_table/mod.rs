//! The table of fail-over: Keelstone and Kubernetes under the same faults, with default settings.
//!
//! Each scenario runs for each system in a process, namespaces and a cluster of its own, and appends its figures to a file.
//! So a scenario that fails loses nothing but its own later rounds.

mod holder;
mod lost_answer;
mod overload;
mod record;
mod restart;
mod run;
mod scenario;
mod store_leader;
mod table;
mod worker;

use std::{
    path::{Path, PathBuf},
    time::Instant,
};

use clap::{Args, ValueEnum};
use futures::{StreamExt, stream};
use keelstone_bench::report::replace_table;
use keelstone_chaos_bed::{interrupt::until_interrupted, isolation};
use record::Record;
use scenario::{Scenario, System};
use tokio::process::Command;

use crate::{
    commands::block_on,
    failure::{Failure, Outcome},
    machines::kubernetes::Kubernetes,
};

/// Clusters of one system that wait for time-outs at the same time.
const SIDE_BY_SIDE_MAX: usize = 2;

#[derive(Args)]
#[command(args_override_self = true)]
pub struct FailoverTableArguments {
    /// The folder with kube-apiserver, kube-scheduler and kube-controller-manager; without it only Keelstone is measured.
    #[arg(long, requires = "etcd")]
    kubernetes: Option<PathBuf>,
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Only these scenarios.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Scenario>,
    /// Only these systems.
    #[arg(long, value_delimiter = ',')]
    systems: Vec<System>,
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Kubernetes' rounds [default: 5 where etcd elects, 1 to 3 where a fixed time-out decides; at most --rounds]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    kubernetes_rounds: Option<u16>,
    /// The pods of the scenario `large`.
    #[arg(long, default_value_t = 30_000)]
    pods: usize,
    /// The hollow nodes of the scenario `overload`, and its length.
    #[arg(long, default_value_t = 5_000)]
    nodes: usize,
    #[arg(long, default_value_t = 120)]
    overload_s: u64,
    /// No scenarios side by side, not even those that mostly wait.
    #[arg(long)]
    one_at_a_time: bool,
    /// Where the figures of every round and the logs are kept.
    #[arg(long, default_value = "run/failover")]
    folder: PathBuf,
    /// Fills the cells that this run leaves out from earlier runs in --folder; the table says so.
    #[arg(long)]
    merge: bool,
    /// The measured revision, for the table's first line.
    #[arg(long)]
    revision: Option<String>,
    /// A text file whose part between the two marks is replaced by the table.
    #[arg(long)]
    write: Option<PathBuf>,
    /// Set for the process of one scenario.
    #[arg(long, hide = true, requires = "run_system")]
    run_scenario: Option<Scenario>,
    #[arg(long, hide = true)]
    run_system: Option<System>,
}

impl FailoverTableArguments {
    fn folder_of(&self, scenario: Scenario, system: System) -> PathBuf {
        self.folder.join(format!("{}-{}", name(&scenario), name(&system)))
    }

    fn is_chosen(&self, scenario: Scenario, system: System) -> bool {
        (self.rows.is_empty() || self.rows.contains(&scenario))
            && (self.systems.is_empty() || self.systems.contains(&system))
            && (system == System::Keelstone || self.kubernetes.is_some())
    }
}

/// The word that names a value on the command line.
fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn all_runs() -> impl Iterator<Item = (Scenario, System)> {
    let of = |scenario: &Scenario| [(*scenario, System::Keelstone), (*scenario, System::Kubernetes)];
    Scenario::value_variants().iter().flat_map(of)
}

pub fn failover_table(keelstone: &Path, arguments: &FailoverTableArguments) -> Outcome<()> {
    if let (Some(scenario), Some(system)) = (arguments.run_scenario, arguments.run_system) {
        let work = isolation::enter()?;
        let run = run::Run::new(arguments, scenario, system, keelstone, work.path())?;
        let measured = block_on(until_interrupted(run.measure()));
        return measured.or_else(|failure| run.record.fail(failure.text()).and(Err(failure)));
    }
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::impossible("this needs root: it makes network namespaces"));
    }
    if let (Some(folder), Some(etcd)) = (&arguments.kubernetes, &arguments.etcd) {
        Kubernetes::new(folder, etcd)?;
    } else if arguments.systems.contains(&System::Kubernetes) {
        return Err(Failure::impossible("--systems kubernetes needs --kubernetes and --etcd"));
    }
    let chosen: Vec<_> = all_runs().filter(|(scenario, system)| arguments.is_chosen(*scenario, *system)).collect();
    for folder in chosen.iter().map(|(scenario, system)| arguments.folder_of(*scenario, *system)) {
        if folder.exists() {
            std::fs::remove_dir_all(&folder)?;
        }
        std::fs::create_dir_all(&folder)?;
    }
    let ended = block_on(until_interrupted(run_all(arguments, &chosen)));
    let shown = all_runs().filter(|run| arguments.merge || chosen.contains(run));
    let records = shown.filter_map(|run| Some((run, Record::at(&arguments.folder_of(run.0, run.1)).read()?))).collect();
    let text = table::render(&records, arguments.revision.as_deref(), records.keys().any(|run| !chosen.contains(run)));
    println!("\n{text}\nThe figures of every round and the logs are in {}.", arguments.folder.display());
    ended?;
    if let Some(path) = &arguments.write {
        replace_table(path, "make bench-failover", &text)
            .map_err(|failure| Failure::impossible(failure.to_string()))?;
    }
    match chosen.iter().filter(|run| records.get(run).is_none_or(|figures| figures.failure.is_some())).count() {
        0 => Ok(()),
        failed => {
            Err(Failure::impossible(format!("{failed} of {} scenarios failed; their cells say why", chosen.len())))
        }
    }
}

/// Runs the scenarios that mostly wait side by side, then the others one at a time.
async fn run_all(arguments: &FailoverTableArguments, chosen: &[(Scenario, System)]) -> Outcome<()> {
    let begun = Instant::now();
    let run = |(scenario, system): (Scenario, System)| async move {
        let (flags, shown) = ([name(&scenario), name(&system)], format!("{} on {}", name(&scenario), name(&system)));
        println!("== {shown}  [{:.0} s]", begun.elapsed().as_secs_f64());
        if let Err(error) = run_process(&flags).await {
            eprintln!("== {shown} has failed: {error}");
            let record = Record::at(&arguments.folder_of(scenario, system));
            if record.read().is_none_or(|figures| figures.failure.is_none()) {
                drop(record.fail(&error.to_string()));
            }
        }
    };
    let (waiting, busy): (Vec<_>, Vec<_>) =
        chosen.iter().partition(|(scenario, system)| !arguments.one_at_a_time && scenario.mostly_waits(*system));
    let side_by_side = |system: System| {
        let own = waiting.iter().copied().filter(move |(_, other)| *other == system);
        stream::iter(own).for_each_concurrent(SIDE_BY_SIDE_MAX, run)
    };
    tokio::join!(side_by_side(System::Keelstone), side_by_side(System::Kubernetes));
    stream::iter(busy).for_each(run).await;
    println!("== done  [{:.0} s]", begun.elapsed().as_secs_f64());
    Ok(())
}

/// Runs this program again, with the same arguments, for one scenario on one system.
async fn run_process([scenario, system]: &[String; 2]) -> std::io::Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(std::env::args_os().skip(1)).args(["--run-scenario", scenario, "--run-system", system]);
    let status = command.kill_on_drop(true).status().await?;
    status.success().then_some(()).ok_or_else(|| std::io::Error::other(format!("its process ended with {status}")))
}
