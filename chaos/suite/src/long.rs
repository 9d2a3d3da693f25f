//! Run after run with other seeds, for hours, alone: what came out stands in a file.

use std::{
    fmt::Write as _,
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    time::Instant,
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

#[derive(Args)]
pub struct LongArguments {
    #[arg(long, default_value_t = 1.0)]
    hours: f64,
    /// The first run's; each next run has the next one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Of one run.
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
}

/// The results of the runs so far.
#[derive(Default)]
struct Tally {
    held: u32,
    /// Seed and folder of each.
    violated: Vec<(u64, PathBuf)>,
    inconclusive: Vec<(u64, PathBuf)>,
}

impl Tally {
    fn kept(&self) -> usize {
        self.violated.len() + self.inconclusive.len()
    }

    fn tell(&self, revision: &str, hours: f64, is_over: bool) -> String {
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
    let begun = Instant::now();
    let hours = || begun.elapsed().as_secs_f64() / 3_600.0;
    std::fs::create_dir_all(&arguments.folder)?;
    let result = arguments.folder.join(RESULT_FILE);
    let mut tally = Tally::default();
    for seed in arguments.seed.. {
        if hours() >= arguments.hours || tally.kept() >= KEPT_MAX {
            break;
        }
        let folder = arguments.folder.join(seed.to_string());
        let code = one(arguments, seed, &folder)?;
        note(&arguments.folder, &folder)?;
        match code {
            Some(0) => {
                tally.held += 1;
                std::fs::remove_dir_all(&folder)?;
            }
            Some(2) => tally.inconclusive.push((seed, folder)),
            _ => tally.violated.push((seed, folder)),
        }
        let told = tally.tell(&arguments.revision, hours(), false);
        std::fs::write(&result, &told)?;
        println!("== {told}");
        if tally.held == 0 && tally.inconclusive.len() > 2 {
            return Err(Failure::impossible("three runs said nothing"));
        }
    }
    let told = tally.tell(&arguments.revision, hours(), true);
    std::fs::write(&result, &told)?;
    match (tally.violated.is_empty(), tally.inconclusive.is_empty()) {
        (false, _) => Err(Failure::broken(told)),
        (true, false) => Err(Failure::impossible(told)),
        (true, true) => Ok(()),
    }
}

/// The exit code of one run in a process of its own.
fn one(arguments: &LongArguments, seed: u64, folder: &Path) -> Outcome<Option<i32>> {
    let mut command = keelstone_chaos_bed::interrupt::ends_with_us(&std::env::current_exe()?);
    // Members of the store and whole clusters take turns.
    let whole = seed.is_multiple_of(2);
    let seconds = if whole { arguments.seconds.min(SECONDS_WHOLE_MAX) } else { arguments.seconds };
    command.args([if whole { "cluster" } else { "store" }, "--own-disks", "--slow-links", "--faulty-disks"]);
    command.args(["--overlap", "--seed", &seed.to_string(), "--seconds", &seconds.to_string(), "--folder"]);
    command.arg(folder);
    if let Some(program) = &arguments.program {
        command.arg(if whole { "--keelstone" } else { "--program" }).arg(program);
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
        let tally = Tally { held: 4, violated: vec![(7, "run/7".into())], inconclusive: Vec::new() };
        let told = tally.tell("abc", 1.5, true);
        assert_eq!(
            told,
            "revision abc, 1.50 hours, over: 4 runs held, 1 violated, 0 inconclusive\nviolated: seed 7, see run/7\n"
        );
    }
}
