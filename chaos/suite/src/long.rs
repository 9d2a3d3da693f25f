//! Makes run after run with new seeds, for hours and unattended, and keeps the results in a file.

use std::{
    fmt::Write as _,
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use clap::Args;

use crate::{
    failure::{Failure, Outcome},
    table::{RUNS_FILE, SUMMARY_FILE},
};

/// Of whole clusters, whose API servers compact what is judged.
const SECONDS_WHOLE_MAX: u64 = 300;
/// Folders that are kept, of runs that did not hold: the disk would be full of them some day.
const KEPT_MAX: usize = 10;
/// The file with the results so far, for people.
const RESULT_FILE: &str = "result.txt";
/// The file in a run's folder with all that the run printed, if there are several beds.
const OUTPUT_FILE: &str = "output.txt";
/// One in so many seeds has five members. The number is even, so that its last remainder is a seed of the store.
const FIVE_MEMBERS_EACH_SEEDS: u64 = 8;
/// Runs side by side; each takes some hundred megabytes of memory.
const BEDS_MAX: i64 = 64;

#[derive(Args)]
pub struct LongArguments {
    /// The time of all runs together.
    #[arg(long, default_value_t = 1.0)]
    hours: f64,
    /// So many runs go on side by side, each on a bed of its own.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=BEDS_MAX))]
    beds: u8,
    /// The seed of the first run; each next run has the next seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The time of one run.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// The target's program.
    #[arg(long)]
    program: Option<PathBuf>,
    /// The revision under test, as the result names it.
    #[arg(long, default_value = "unknown")]
    revision: String,
    /// A folder below it for each seed, and the result.
    #[arg(long, default_value = "run/chaos-long")]
    folder: PathBuf,
    /// More flags for every run, after `--`; for example `--pause-ms 50`.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// The results of the runs so far.
#[derive(Default)]
struct Tally {
    /// Runs that were begun, and the time that they were given.
    begun: u64,
    given: Duration,
    /// The time that the ended runs took.
    taken: Duration,
    held: u32,
    /// Seed and folder of each.
    violated: Vec<(u64, PathBuf)>,
    inconclusive: Vec<(u64, PathBuf)>,
}

impl Tally {
    /// The seed of the next run; none if the hours are given away, or if more runs would say nothing new.
    fn next_seed(&mut self, arguments: &LongArguments) -> Option<u64> {
        let is_time_left = self.given.as_secs_f64() < arguments.hours * 3_600.0;
        if !is_time_left || self.violated.len() + self.inconclusive.len() >= KEPT_MAX || self.says_nothing() {
            return None;
        }
        let seed = arguments.seed + self.begun;
        self.begun += 1;
        self.given += Duration::from_secs(seconds(arguments, seed));
        Some(seed)
    }

    fn says_nothing(&self) -> bool {
        self.held == 0 && self.inconclusive.len() > 2
    }

    fn tell(&self, revision: &str, is_over: bool) -> String {
        let hours = self.taken.as_secs_f64() / 3_600.0;
        let (violated, inconclusive) = (self.violated.len(), self.inconclusive.len());
        let state = if is_over { "over" } else { "still running" };
        let mut text = format!(
            "revision {revision}, {hours:.2} hours, {state}: {} runs held, {violated} violated, {inconclusive} inconclusive\n",
            self.held
        );
        for (word, runs) in [("violated", &self.violated), ("inconclusive", &self.inconclusive)] {
            for (seed, folder) in runs {
                // The folder has the command that repeats it.
                let _ = writeln!(text, "{word}: seed {seed}, see {}", folder.display());
            }
        }
        text
    }
}

/// Goes on whatever a run says. The folders of runs that held are removed; [`RUNS_FILE`] has a line of each run.
pub fn run(arguments: &LongArguments) -> Outcome<()> {
    std::fs::create_dir_all(&arguments.folder)?;
    let tally = Mutex::new(Tally::default());
    std::thread::scope(|scope| {
        let beds: Vec<_> = (0..arguments.beds).map(|_| scope.spawn(|| bed(arguments, &tally))).collect();
        beds.into_iter().try_for_each(|bed| bed.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    let tally = locked(&tally);
    if tally.says_nothing() {
        return Err(Failure::impossible("three runs said nothing"));
    }
    let told = tally.tell(&arguments.revision, true);
    std::fs::write(arguments.folder.join(RESULT_FILE), &told)?;
    match (tally.violated.is_empty(), tally.inconclusive.is_empty()) {
        (false, _) => Err(Failure::broken(told)),
        (true, false) => Err(Failure::impossible(told)),
        (true, true) => Ok(()),
    }
}

fn locked(tally: &Mutex<Tally>) -> MutexGuard<'_, Tally> {
    tally.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes one run after the other, while there are seeds.
fn bed(arguments: &LongArguments, tally: &Mutex<Tally>) -> Outcome<()> {
    loop {
        let Some(seed) = locked(tally).next_seed(arguments) else { return Ok(()) };
        let (folder, begun) = (arguments.folder.join(seed.to_string()), Instant::now());
        let code = one(arguments, seed, &folder)?;
        let mut tally = locked(tally);
        tally.taken += begun.elapsed();
        note(&arguments.folder, &folder)?;
        match code {
            Some(0) => {
                tally.held += 1;
                std::fs::remove_dir_all(&folder)?;
            }
            Some(2) => tally.inconclusive.push((seed, folder)),
            _ => tally.violated.push((seed, folder)),
        }
        let told = tally.tell(&arguments.revision, false);
        std::fs::write(arguments.folder.join(RESULT_FILE), &told)?;
        println!("== {told}");
    }
}

/// Members of the store and whole clusters take turns.
fn is_whole(seed: u64) -> bool {
    seed.is_multiple_of(2)
}

fn seconds(arguments: &LongArguments, seed: u64) -> u64 {
    arguments.seconds.min(if is_whole(seed) { SECONDS_WHOLE_MAX } else { u64::MAX })
}

/// The exit code of one run in a process of its own.
fn one(arguments: &LongArguments, seed: u64, folder: &Path) -> Outcome<Option<i32>> {
    let mut command = keelstone_chaos_bed::interrupt::ends_with_us(&std::env::current_exe()?);
    let (kind, program_flag) = if is_whole(seed) { ("cluster", "--keelstone") } else { ("store", "--program") };
    command.args([kind, "--own-disks", "--slow-links", "--faulty-disks", "--overlap"]);
    command.args(["--seed", &seed.to_string(), "--seconds", &seconds(arguments, seed).to_string()]);
    if seed % FIVE_MEMBERS_EACH_SEEDS == FIVE_MEMBERS_EACH_SEEDS - 1 {
        command.args(["--members", "5"]);
    }
    command.args(&arguments.flags).arg("--folder").arg(folder);
    if let Some(program) = &arguments.program {
        command.arg(program_flag).arg(program);
    }
    // The lines of several runs would be mixed on one terminal.
    if arguments.beds > 1 {
        std::fs::create_dir_all(folder)?;
        let output = File::create(folder.join(OUTPUT_FILE))?;
        command.stdout(Stdio::from(output.try_clone()?)).stderr(Stdio::from(output));
    }
    Ok(command.status()?.code())
}

/// Keeps the line of a run that came to a verdict.
fn note(all: &Path, run: &Path) -> Outcome<()> {
    let Ok(summary) = std::fs::read_to_string(run.join(SUMMARY_FILE)) else { return Ok(()) };
    let mut runs = File::options().create(true).append(true).open(all.join(RUNS_FILE))?;
    runs.write_all(summary.as_bytes())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_names_what_did_not_hold() {
        let (taken, violated) = (Duration::from_secs(5_400), vec![(7, "run/7".into())]);
        let told = Tally { held: 4, taken, violated, ..Tally::default() }.tell("abc", true);
        assert_eq!(
            told,
            "revision abc, 1.50 hours, over: 4 runs held, 1 violated, 0 inconclusive\nviolated: seed 7, see run/7\n"
        );
    }

    fn arguments(hours: f64) -> LongArguments {
        let (revision, folder) = (String::new(), PathBuf::new());
        LongArguments { hours, beds: 4, seed: 7, seconds: 600, program: None, revision, folder, flags: Vec::new() }
    }

    #[test]
    fn seeds_are_handed_out_until_their_runs_fill_the_hours() {
        let mut tally = Tally::default();
        let seeds: Vec<u64> = std::iter::from_fn(|| tally.next_seed(&arguments(0.5))).collect();
        assert_eq!(seeds, [7, 8, 9, 10]);
    }

    #[test]
    fn no_run_begins_when_the_kept_folders_are_at_their_bound() {
        let failed = |runs| Tally { violated: vec![(1, PathBuf::new()); runs], ..Tally::default() };
        assert_eq!(failed(KEPT_MAX - 1).next_seed(&arguments(1.0)), Some(7));
        assert_eq!(failed(KEPT_MAX).next_seed(&arguments(1.0)), None);
    }
}
