//! Checks the programs of many seeds, writes the differences to files, and counts the verdicts.
#![allow(clippy::disallowed_methods)] // a leaf: it writes files

use std::{collections::BTreeMap, fs, io, path::PathBuf};

use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    level::{Finding, Level, Verdict},
    shrink::shrink,
};

const PROGRESS_EVERY: u64 = 50;
/// The summary names this many of the programs that ended early for one reason.
const SEEDS_NAMED_MAX: usize = 10;
/// A run in which a request timed out says nothing. After this many of one program, the search fails.
const VOID_RUNS_MAX: usize = 3;

pub struct Search {
    out: PathBuf,
    shrunk_max: usize,
    jobs: usize,
    programs: u64,
    /// What the programs without a difference have reached. Few successes would mean that they test little.
    reached: BTreeMap<String, u64>,
    /// The seeds, by reason.
    ended: BTreeMap<&'static str, Vec<u64>>,
    /// The seeds, by signature.
    different: BTreeMap<String, Vec<u64>>,
}

impl Search {
    /// It writes into the directory `out`, shrinks the first `shrunk_max` distinct differences, and runs `jobs` programs
    /// concurrently.
    pub fn new(out: PathBuf, shrunk_max: usize, jobs: usize) -> Self {
        let (reached, ended, different) = Default::default();
        Self { out, shrunk_max, jobs, programs: 0, reached, ended, different }
    }

    /// # Errors
    /// As [`Level::run`], or if a file cannot be written.
    pub async fn check<L: Level>(&mut self, level: &L, seeds: impl Iterator<Item = u64>) -> io::Result<()> {
        let name = |seed: u64| format!("seed-{seed}");
        let check = |seed| async move {
            let verdict = until_valid(seed, async || level.check(&level.program(seed), &name(seed)).await).await;
            verdict.map(|verdict| (seed, verdict)).map_err(|error| io::Error::other(format!("seed {seed}: {error}")))
        };
        let mut verdicts = stream::iter(seeds).map(check).buffer_unordered(self.jobs);
        let mut to_shrink = Vec::new();
        while let Some((seed, verdict)) = verdicts.try_next().await? {
            match verdict {
                Verdict::Same(reached) => {
                    reached.into_iter().for_each(|one| *self.reached.entry(one).or_default() += 1)
                }
                Verdict::Ended(reason) => self.ended.entry(reason).or_default().push(seed),
                Verdict::Different(found) => {
                    self.write::<L>(seed, &found)?;
                    let seeds = self.different.entry(found.signature.clone()).or_default();
                    seeds.push(seed);
                    if seeds.len() == 1 && self.different.len() <= self.shrunk_max {
                        to_shrink.push((seed, found));
                    }
                }
            }
            self.programs += 1;
            if self.programs.is_multiple_of(PROGRESS_EVERY) {
                println!("{} programs, {} differ", self.programs, self.differences());
            }
        }
        let this = &*self;
        let shrink = |(seed, found)| async move {
            println!("shrinking seed {seed}");
            this.write::<L>(seed, &shrink(level, found, &name(seed)).await?)
        };
        stream::iter(to_shrink).map(Ok).try_for_each_concurrent(self.jobs, shrink).await
    }

    pub fn programs(&self) -> u64 {
        self.programs
    }

    /// The number of programs that differ.
    pub fn differences(&self) -> usize {
        self.different.values().flatten().count()
    }

    pub fn print_summary(&self) {
        let reached: Vec<String> = self.reached.iter().map(|(one, count)| format!("{count} x {one}")).collect();
        println!("equal in both: {}", reached.join(", "));
        for (reason, seeds) in &self.ended {
            let some = &seeds[..seeds.len().min(SEEDS_NAMED_MAX)];
            println!("{} ended early, such as the seeds {some:?}: {reason}", seeds.len());
        }
        self.different.iter().for_each(|(signature, seeds)| println!("{signature}: seeds {seeds:?}"));
        println!("{} of {} programs show an unlisted difference", self.differences(), self.programs);
    }

    /// Writes the program, and next to it how Keelstone's last result differs.
    fn write<L: Level>(&self, seed: u64, found: &Finding<L::Program>) -> io::Result<()> {
        fs::create_dir_all(&self.out)?;
        let path = self.out.join(format!("seed-{seed}"));
        let differences: String = found.differences.iter().map(|difference| format!("{difference}\n")).collect();
        fs::write(path.with_extension(L::EXTENSION), &found.recorded)?;
        fs::write(path.with_extension("txt"), format!("{}\n{differences}", found.signature))
    }
}

async fn until_valid<T>(seed: u64, run: impl AsyncFn() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..VOID_RUNS_MAX {
        match run().await {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => println!("seed {seed} runs again: {error}"),
            outcome => return outcome,
        }
    }
    run().await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::executor::block_on;
    use keelstone_client::ClientError;
    use keelstone_machinery::status::ApiStatus;

    use super::*;
    use crate::steps::failure;

    #[test]
    fn only_a_timeout_repeats_a_program_and_not_for_ever() {
        let succeeds_after = |failures: usize, status: ApiStatus| {
            let runs = Cell::new(0);
            let run = async || match runs.replace(runs.get() + 1) < failures {
                true => Err(failure(ClientError::Status(status.clone()))),
                false => Ok(()),
            };
            block_on(until_valid(1, run)).is_ok()
        };
        assert!(succeeds_after(VOID_RUNS_MAX - 1, ApiStatus::timeout("slow", 1)));
        assert!(!succeeds_after(VOID_RUNS_MAX, ApiStatus::timeout("slow", 1)));
        assert!(!succeeds_after(1, ApiStatus::internal("broken")));
    }
}
