//! `keelstone-sim`: runs one seed, or many seeds in processes of their own.

use std::{ops::RangeInclusive, path::PathBuf, process::ExitCode, time::Duration, time::Instant};

use clap::{ArgGroup, Parser};
// glibc's allocator gives memory back to the kernel and takes it again all the time: a seventh of a run.
use keelstone_allocator as _;
use keelstone_env::bug::{LifecycleBug, TimingBug};
use keelstone_sim::{
    Batch, Defect, Finding, Hunt, Options, Plan, Plant, Scenario, Subject, run, shrink_plan, write_case,
};

/// Deep futures of a debug build need more than a thread's usual stack.
const STACK_BYTES: usize = 256 << 20;

/// Simulates Keelstone under faults that a seed decides, and checks its invariants.
#[derive(Parser)]
#[command(name = "keelstone-sim", version, group = ArgGroup::new("many").args(["seeds", "bugs"]))]
struct Arguments {
    /// Run this one seed in this process.
    #[arg(long, required_unless_present_any = ["seeds", "case", "bugs"])]
    seed: Option<u64>,
    /// Run these seeds (`A..B`, both included), each in a process of its own.
    #[arg(long, value_parser = keelstone_workloads::seeds::range, conflicts_with_all = ["seed", "case"])]
    seeds: Option<RangeInclusive<u64>>,
    /// Run what this case file says.
    #[arg(long, conflicts_with = "seed")]
    case: Option<PathBuf>,
    /// With --seeds: run each seed twice; the event hashes must be equal.
    #[arg(long, requires = "seeds")]
    twice: bool,
    /// With --seeds: run only so many of the first seeds twice.
    #[arg(long, requires = "seeds", default_value_t = 0)]
    twice_first: u64,
    /// With --seeds: run one of so many seeds twice.
    #[arg(long, requires = "seeds", default_value_t = 0)]
    twice_every: u64,
    /// With --seeds or --bugs: so many processes at one time.
    #[arg(long, requires = "many", default_value_t = 1)]
    jobs: usize,
    /// With --seeds: begin no seed after so many seconds.
    #[arg(long, requires = "seeds")]
    seconds_max: Option<u64>,
    /// With --seeds: leave out the seeds named in this file, and add the seeds that held.
    #[arg(long, requires = "seeds")]
    done: Option<PathBuf>,
    /// With --seeds: fail if no seed has reached some fault point, had some sight, or met some kind of fault.
    #[arg(long, requires = "seeds")]
    demand_all: bool,
    /// What runs (docs/contributing/simulation.md). With --bugs, `lifecycle` selects the defects of the life cycle.
    #[arg(long, default_value = "mixed", value_parser = ["store", "stack", "operator", "mixed", "lifecycle", "years"])]
    scenario: String,
    /// Put a defect in, which the checks must find.
    #[arg(long)]
    plant: Option<String>,
    /// Put every known bug back, one at a time, and count the seeds that are needed to find it.
    #[arg(long, conflicts_with_all = ["seed", "seeds", "case", "plant"])]
    bugs: bool,
    /// With --bugs: only this one, by its id.
    #[arg(long, requires = "bugs")]
    only: Option<String>,
    /// With --bugs: look for each so often, each time with other seeds.
    #[arg(long, requires = "bugs", default_value_t = 5)]
    samples: u64,
    /// With --bugs: seeds per sample at most.
    #[arg(long, requires = "bugs", default_value_t = 200)]
    seeds_max: u64,
    /// Write every hashed event to this file.
    #[arg(long, conflicts_with = "seeds")]
    dump: Option<PathBuf>,
    /// Write what happened to this file: a page if it ends in .html, else JSON lines.
    #[arg(long, conflicts_with = "seeds")]
    trace: Option<PathBuf>,
    /// Write the operations on single keys into this folder, for Porcupine and Jepsen.
    #[arg(long, conflicts_with = "seeds")]
    history: Option<PathBuf>,
    /// Print the plan (a case file) and run nothing.
    #[arg(long, conflicts_with = "seeds")]
    print_plan: bool,
    /// If it fails, make the case smaller and write it to this file.
    #[arg(long, conflicts_with = "seeds")]
    shrink: Option<PathBuf>,
    /// With --shrink, or for each bug: runs at most.
    #[arg(long, default_value_t = 150)]
    shrink_trials: u64,
    /// Print how often each fault point was reached and each sight seen.
    #[arg(long)]
    counts: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let subject = match Subject::parse(&arguments.scenario, arguments.plant.as_deref().or(arguments.only.as_deref())) {
        Ok(subject) => subject,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(2);
        }
    };
    if arguments.bugs {
        let found = match subject {
            Subject::Lifecycle(Some(only)) | Subject::Years(Some(only)) => hunt(&arguments, vec![only]),
            Subject::Scenario(_, Some(only)) => hunt(&arguments, vec![only]),
            Subject::Timing(_, only) => hunt(&arguments, vec![only]),
            Subject::Scenario(_, None) => hunt(&arguments, Plant::hunted().collect())
                .and_then(|found| Ok([found, hunt(&arguments, TimingBug::ALL.to_vec())?].concat())),
            _ => hunt(&arguments, LifecycleBug::ALL.to_vec()),
        };
        return sum_up(found);
    }
    if let Some(seeds) = &arguments.seeds {
        return many(&arguments, subject, seeds.clone());
    }
    let Arguments { dump, trace, history, case, .. } = &arguments;
    let mut options = Options::new(arguments.seed.unwrap_or(0), Scenario::Mixed);
    (options.dump, options.trace, options.history) = (dump.clone(), trace.clone(), history.clone());
    options.case.clone_from(case);
    let plan = match if case.is_some() { Plan::of(&options) } else { Ok(subject.plan(options.seed)) } {
        Ok(plan) => plan,
        Err(error) => {
            eprintln!("the plan cannot be read: {error}");
            return ExitCode::from(2);
        }
    };
    match &arguments.shrink {
        _ if arguments.print_plan => {
            print!("{plan}");
            ExitCode::SUCCESS
        }
        Some(path) => smaller(&arguments, plan, path),
        None => one(&options, plan, arguments.counts),
    }
}

fn one(options: &Options, plan: Plan, counts: bool) -> ExitCode {
    #[allow(clippy::disallowed_methods, reason = "how long the run took in the real world")]
    let started = Instant::now();
    let (subject, seed) = (plan.subject(), plan.seed);
    let name = subject.scenario(seed);
    let ended = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn_scoped(scope, || run(options, plan)).map(|running| running.join())
    });
    let story = match ended {
        Ok(Ok(Ok(ended))) => {
            let wall_s = started.elapsed().as_secs_f64();
            let plant = subject.plant().map(|name| format!(" plant={name}")).unwrap_or_default();
            println!("seed={seed} scenario={name}{plant} | {} wall_s={wall_s:.1}", ended.report);
            if counts {
                println!("{}", ended.report.counts());
            }
            match ended.violation {
                None => return ExitCode::SUCCESS,
                Some(violation) => format!("violation: {violation}"),
            }
        }
        Ok(Ok(Err(error))) | Err(error) => format!("the run could not start: {error}"),
        Ok(Err(_)) => "violation: panic: the code under test panicked (see above)".to_owned(),
    };
    let replay = if options.case.is_some() { options.replay() } else { subject.replay(seed) };
    eprintln!("seed {seed} ({name}, commit {}): {story}\nrun it again: {replay}", commit());
    ExitCode::FAILURE
}

/// Whether each bug was found in every sample.
fn hunt(arguments: &Arguments, bugs: Vec<impl Defect>) -> std::io::Result<Vec<bool>> {
    let Arguments { samples, seeds_max, shrink_trials, jobs, .. } = *arguments;
    let hunt = Hunt { only: None, samples, seeds_max, shrink_trials, jobs };
    Ok(hunt.run_for(bugs, |finding| println!("{finding}"))?.iter().map(Finding::found).collect())
}

fn sum_up(findings: std::io::Result<Vec<bool>>) -> ExitCode {
    match findings {
        Err(error) => {
            eprintln!("a process could not be started: {error}");
            ExitCode::from(2)
        }
        Ok(findings) => {
            let found = findings.iter().filter(|is_found| **is_found).count();
            println!("{found} of {} known bugs were found in every sample", findings.len());
            if found == findings.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
    }
}

/// The commit of the working folder, with a `+` if something was changed since.
#[allow(clippy::disallowed_methods, reason = "asks git after the run")]
fn commit() -> String {
    let git = std::process::Command::new("git").args(["describe", "--always", "--dirty=+"]).output();
    let text = git.ok().filter(|output| output.status.success()).map(|output| output.stdout).unwrap_or_default();
    match String::from_utf8_lossy(&text).trim() {
        "" => "unknown".to_owned(),
        commit => commit.to_owned(),
    }
}

fn smaller(arguments: &Arguments, plan: Plan, path: &std::path::Path) -> ExitCode {
    match shrink_plan(plan, arguments.shrink_trials) {
        Err(error) => {
            eprintln!("a trial could not be run: {error}");
            ExitCode::from(2)
        }
        Ok(None) => {
            println!("it holds: there is nothing to shrink");
            ExitCode::SUCCESS
        }
        Ok(Some(shrunk)) => {
            if let Err(error) = write_case(path, &shrunk) {
                eprintln!("the case could not be written: {error}");
                return ExitCode::from(2);
            }
            let (faults, trials) = (shrunk.plan.faults.len(), shrunk.trials);
            println!("after {trials} trials: {faults} faults, in {}\n{}", path.display(), shrunk.plan);
            eprintln!("violation: {}", shrunk.story);
            ExitCode::FAILURE
        }
    }
}

fn many(arguments: &Arguments, subject: Subject, seeds: RangeInclusive<u64>) -> ExitCode {
    let batch = Batch {
        seeds,
        scenario: Scenario::Mixed,
        plant: None,
        twice: if arguments.twice { u64::MAX } else { arguments.twice_first },
        twice_every: arguments.twice_every,
        jobs: arguments.jobs,
        time_max: arguments.seconds_max.map(Duration::from_secs),
        done: arguments.done.clone(),
    };
    match batch.run_subject(subject) {
        Err(error) => {
            eprintln!("a process could not be started: {error}");
            ExitCode::FAILURE
        }
        Ok(result) => {
            let (points, sights, faults) = (result.points_missed(), result.sights_missed(), result.faults_missed());
            println!("fault points that no seed reached: {points:?}\nsights that no seed had: {sights:?}");
            println!("kinds of faults that no seed met: {faults:?}");
            let hours = (result.wall_s / 3_600.0).max(f64::MIN_POSITIVE);
            println!(
                "{} seeds ({} of them twice, equal hashes): {} failed; {:.0} s, {:.0} seeds an hour, {:.2} simulated days, \
                 {:.1} simulated s per wall s",
                result.seeds,
                result.twice,
                result.failures.len(),
                result.wall_s,
                result.seeds as f64 / hours,
                result.simulated_s / 86_400.0,
                result.simulated_s / result.wall_s.max(f64::MIN_POSITIVE),
            );
            result.failures.iter().for_each(|failure| eprintln!("{failure}"));
            let missed = arguments.demand_all && !(points.is_empty() && sights.is_empty() && faults.is_empty());
            if result.failures.is_empty() && !missed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
    }
}
