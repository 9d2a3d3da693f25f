//! The subcommand `conditions`: Keelstone's store and etcd on slow disks and bad links, both with their defaults.
//!
//! Each row runs for all systems at the same time, each in a process and namespaces of its own.

mod clients;
mod faults;
mod figures;
mod members;
mod rows;
mod table;
mod target;
mod trial;

use std::{
    cell::RefCell,
    cmp::Reverse,
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::{Args, ValueEnum};
use figures::{Figures, Verdict};
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use keelstone_bench::report::replace_table;
use keelstone_chaos_bed::{
    found,
    interrupt::{ends_with_us, until_interrupted},
    isolation, shell,
};
use keelstone_chaos_store::target::{by_name, program};
use rows::{Condition, ROWS, Row};
use table::Measured;
use tokio::{process::Command, time::sleep};

use crate::{
    commands::{block_on, keelstone},
    failure::{Failure, Outcome},
};

/// The output of one row on one system.
const OUTPUT_FILE: &str = "output.txt";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
/// Rows begin at least so far apart, because the start of many members at once would delay the others.
const STAGGER: Duration = Duration::from_secs(2);

#[derive(Args)]
#[command(args_override_self = true)]
pub struct Arguments {
    /// The `keelstone` program [default: the one in this program's directory]
    #[arg(long)]
    keelstone: Option<PathBuf>,
    /// The `etcd` program [default: the one on PATH]
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Another `keelstone` program, such as the last release, for a third column.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Only the row with this name, or else the rows whose names contain these words. Can be repeated.
    #[arg(long, value_name = "WORDS")]
    rows: Vec<String>,
    /// Prints the names of the rows, and runs nothing.
    #[arg(long)]
    list: bool,
    /// How many rows run at the same time. A row needs up to a quarter of a CPU; the default is two rows a CPU, at most 8.
    #[arg(long, default_value_t = default_jobs(), value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// The directory for the figures, the history and the logs of each row.
    #[arg(long, default_value = "run/chaos-conditions")]
    folder: PathBuf,
    /// Takes the rows that this run leaves out from earlier runs in --folder; the table says so.
    #[arg(long)]
    merge: bool,
    /// The measured revision, for the table's first line.
    #[arg(long)]
    revision: Option<String>,
    /// A page whose table is replaced, such as docs/reference/benchmarks.md.
    #[arg(long)]
    write: Option<PathBuf>,
    /// Set for the process of one row on one system.
    #[arg(long, hide = true)]
    trial: Option<System>,
}

fn default_jobs() -> u8 {
    std::thread::available_parallelism().map_or(2, |cpus| 2 * cpus.get().min(4) as u8)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum System {
    Keelstone,
    Etcd,
    Baseline,
}

impl System {
    /// Also the name of the flag for its program.
    fn name(self) -> &'static str {
        match self {
            Self::Keelstone => "keelstone",
            Self::Etcd => "etcd",
            Self::Baseline => "baseline",
        }
    }
}

impl Arguments {
    fn systems(&self) -> Vec<System> {
        [System::Keelstone, System::Etcd].into_iter().chain(self.baseline.as_ref().map(|_| System::Baseline)).collect()
    }

    fn program(&self, system: System) -> Outcome<PathBuf> {
        match system {
            System::Keelstone => keelstone(self.keelstone.clone()),
            System::Etcd => program(self.etcd.as_deref(), || found("etcd"), "--etcd names `etcd`"),
            System::Baseline => program(self.baseline.as_deref(), || None, "--baseline names another `keelstone`"),
        }
    }

    fn directory(&self, row: Row, system: System) -> PathBuf {
        self.folder.join(row.slug()).join(system.name())
    }

    fn measured(&self, row: Row) -> Measured {
        let cell = |system| (system, Figures::load(&self.directory(row, system)));
        Measured { row, cells: self.systems().into_iter().map(cell).collect() }
    }

    /// The heading of a system's column.
    fn head(&self, system: System) -> Outcome<String> {
        let version = || -> Outcome<String> {
            let printed = shell(&[&self.program(system)?.to_string_lossy(), "--version"])?;
            let is_version = |word: &&str| word.starts_with(|c: char| c.is_ascii_digit());
            Ok(printed.split_whitespace().find(is_version).unwrap_or_default().to_owned())
        };
        Ok(match system {
            System::Keelstone => "Keelstone".into(),
            System::Etcd => format!("etcd {}", version()?),
            System::Baseline => format!("baseline: Keelstone {}", version()?),
        })
    }
}

pub fn run(arguments: &Arguments) -> Outcome<()> {
    let chosen = rows::select(&arguments.rows)?;
    if arguments.list {
        chosen.iter().for_each(|row| println!("{}", row.name()));
        return Ok(());
    }
    if let Some(system) = arguments.trial {
        let kind = if system == System::Etcd { "etcd" } else { "keelstone" };
        let store = by_name(kind, Some(&arguments.program(system)?), None)?;
        let (work, directory) = (isolation::enter()?, arguments.directory(chosen[0], system));
        // One worker: waking a second one for each packet would cost more CPU than the work.
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().worker_threads(1).build()?;
        return runtime.block_on(until_interrupted(trial::run(chosen[0], store, &work, &directory)));
    }
    let is_partial = chosen.len() < ROWS.len();
    if arguments.write.is_some() && is_partial && !arguments.merge {
        return Err(Failure::impossible("--write needs the whole table: leave out --rows, or add --merge"));
    }
    arguments.systems().into_iter().try_for_each(|system| arguments.program(system).map(drop))?;
    let heads = arguments.systems().into_iter().map(|system| arguments.head(system)).collect::<Outcome<Vec<_>>>()?;
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::impossible("this needs root: it makes namespaces"));
    }
    block_on(until_interrupted(run_rows(arguments, chosen.clone())))?;
    let shown = if arguments.merge { ROWS } else { &chosen };
    let measured: Vec<Measured> = shown.iter().map(|row| arguments.measured(*row)).collect();
    let mut text = "Each cell: successful writes / longest pause / elections.".to_owned();
    text.extend(arguments.revision.iter().map(|revision| format!(" Revision {revision}.")));
    text.extend((arguments.merge && is_partial).then_some(" The rows come from more than one run."));
    let text = format!("{text}\n\n{}", table::render(&heads, &measured));
    println!("\n{text}\nHistories, reports and logs are in {}.", arguments.folder.display());
    fs::write(arguments.folder.join("table.md"), &text)?;
    outcome(&measured)?;
    match &arguments.write {
        Some(page) => replace_table(page, "make chaos-compare", &text).map_err(|e| Failure::impossible(e.to_string())),
        None => Ok(()),
    }
}

/// Only Keelstone's guarantees and missing results fail the run. Its figures depend on the machine, and never do.
fn outcome(measured: &[Measured]) -> Outcome<()> {
    let ours = || measured.iter().filter_map(|row| row.of(System::Keelstone));
    let broken = ours().filter(|figures| matches!(figures.verdict, Verdict::Violated | Verdict::NoRecovery)).count();
    let missing = measured.iter().flat_map(|row| &row.cells).filter(|(_, figures)| figures.is_none()).count()
        + ours().filter(|figures| figures.verdict == Verdict::Unchecked).count();
    match (broken, missing) {
        (0, 0) => Ok(()),
        (0, _) => Err(Failure::impossible(format!("{missing} cells have no result; see their {OUTPUT_FILE}"))),
        _ => Err(Failure::broken(format!("a guarantee was violated in {broken} rows; see their {OUTPUT_FILE}"))),
    }
}

async fn run_rows(arguments: &Arguments, mut rows: Vec<Row>) -> Outcome<()> {
    // The longest first, so that none of them runs alone at the end.
    rows.sort_by_key(|row| Reverse((row.has(Condition::AfterSlowSpell), row.length_max())));
    let (begun, count) = (Instant::now(), rows.len());
    let (running, done) = (&RefCell::new(Vec::new()), &RefCell::new(0));
    let progress = &|| format!("[{:3.0} s, {} of {count}]", begun.elapsed().as_secs_f64(), done.borrow());
    let staggered = stream::iter(rows).then(|row| async move {
        sleep(STAGGER).await;
        Ok(row)
    });
    let all = staggered.try_for_each_concurrent(usize::from(arguments.jobs), |row| async move {
        running.borrow_mut().push(row);
        try_join_all(arguments.systems().into_iter().map(|system| run_process(arguments, row, system))).await?;
        running.borrow_mut().retain(|other| *other != row);
        *done.borrow_mut() += 1;
        println!("{} {}", progress(), arguments.measured(row).line());
        Ok(())
    });
    println!("== {count} rows, {} at a time", arguments.jobs);
    tokio::pin!(all);
    loop {
        tokio::select! {
            ended = &mut all => return ended,
            () = sleep(PROGRESS_INTERVAL) => {
                let names: Vec<String> = running.borrow().iter().map(|row| row.name()).collect();
                println!("{} running: {}", progress(), names.join("; "));
            }
        }
    }
}

/// Runs this program again for one row on one system. If that fails, the other rows go on.
async fn run_process(arguments: &Arguments, row: Row, system: System) -> Outcome<()> {
    let directory = arguments.directory(row, system);
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir_all(&directory)?;
    let output = File::create(directory.join(OUTPUT_FILE))?;
    let mut command = Command::from(ends_with_us(&std::env::current_exe()?));
    command.args(["conditions", "--trial", system.name(), "--rows", &row.slug(), "--folder"]).arg(&arguments.folder);
    command.arg(format!("--{}", system.name())).arg(arguments.program(system)?);
    if !command.stdout(output.try_clone()?).stderr(output).kill_on_drop(true).status().await?.success() {
        eprintln!("{}: {}", directory.display(), last_line(&directory.join(OUTPUT_FILE)));
    }
    Ok(())
}

fn last_line(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default().lines().last().unwrap_or_default().to_owned()
}
