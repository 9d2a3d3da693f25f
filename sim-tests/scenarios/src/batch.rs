//! Many seeds, each in processes of its own: the proof that a seed decides its run, the figures, and which fault
//! points, sights and kinds of faults no seed has had.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, OpenOptions},
    io::{self, Write},
    ops::RangeInclusive,
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use keelstone_env::fault::{Point, Sight};

use crate::{Plan, Plant, Scenario, Subject, faults::Kind};

/// A run's summary counts the events that these checks looked at. A check that never has one proves nothing.
const CHECKED_EVENTS: [&str; 3] = ["fenced_writes", "leaders_acted", "pods_ended"];

/// The seeds to run, and the options to run them with.
#[derive(Clone, Debug)]
pub struct Batch {
    pub seeds: RangeInclusive<u64>,
    pub scenario: Scenario,
    pub plant: Option<Plant>,
    /// So many of the first seeds run twice; the event hashes must be equal.
    pub twice: u64,
    /// One of so many seeds runs twice as well; 0: none.
    pub twice_every: u64,
    /// Processes at one time.
    pub jobs: usize,
    /// No seed is begun after this.
    pub time_max: Option<Duration>,
    /// Seeds that are named in this file are left out; seeds that held are added to it.
    pub done: Option<PathBuf>,
}

/// The results of [`Batch::run`].
#[derive(Debug, Default)]
pub struct Batched {
    pub seeds: u64,
    /// How many of them ran twice.
    pub twice: u64,
    /// For each seed that failed: the output of its process, or that two runs differed.
    pub failures: Vec<String>,
    pub simulated_s: f64,
    pub wall_s: f64,
    points: BTreeMap<String, u64>,
    sights: BTreeMap<String, u64>,
    faults: BTreeMap<String, u64>,
}

impl Batched {
    /// Fault points that no run has reached.
    pub fn points_missed(&self) -> Vec<&'static str> {
        Point::ALL.iter().map(|p| p.name()).filter(|name| !self.points.contains_key(*name)).collect()
    }

    /// Sights that no run has had.
    pub fn sights_missed(&self) -> Vec<&'static str> {
        let all = Sight::ALL.iter().map(|s| s.name()).chain(CHECKED_EVENTS);
        all.filter(|name| !self.sights.contains_key(*name)).collect()
    }

    /// Kinds of faults that struck in no run.
    pub fn faults_missed(&self) -> Vec<&'static str> {
        let drawn = Kind::ALL.iter().filter(|kind| kind.is_drawn());
        drawn.map(|kind| kind.name()).filter(|name| !self.faults.contains_key(*name)).collect()
    }

    fn take(&mut self, output: &Output) {
        let text = String::from_utf8_lossy(&output.stdout);
        self.simulated_s += field(&text, "simulated_s=").and_then(|v| v.parse::<f64>().ok()).unwrap_or(0.0);
        for name in CHECKED_EVENTS.into_iter().filter(|name| field(&text, &format!("{name}=")).is_some()) {
            *self.sights.entry(name.into()).or_default() += 1;
        }
        let kept = [("points: ", &mut self.points), ("sights: ", &mut self.sights), ("faults: ", &mut self.faults)];
        for (marker, counts) in kept {
            let line = text.lines().find_map(|line| line.strip_prefix(marker)).unwrap_or_default();
            for (name, count) in line.split(';').filter_map(|part| part.rsplit_once('=')) {
                *counts.entry(name.to_owned()).or_default() += count.parse::<u64>().unwrap_or(0);
            }
        }
    }
}

/// One seed's processes.
struct Running {
    seed: u64,
    children: Vec<Child>,
}

impl Batch {
    /// Runs each seed in a fresh process, or in two at the same time.
    ///
    /// # Errors
    /// If a process cannot be started, or the file of done seeds not be written.
    pub fn run(&self) -> io::Result<Batched> {
        self.run_subject(Subject::Scenario(self.scenario, self.plant))
    }

    /// As [`Batch::run`], with `subject` in place of the scenario and the plant.
    ///
    /// # Errors
    /// As [`Batch::run`].
    #[allow(clippy::disallowed_methods, reason = "how long the runs take in the real world")]
    pub fn run_subject(&self, subject: Subject) -> io::Result<Batched> {
        let mut result = Batched::default();
        let done = self.done_before()?;
        let started = Instant::now();
        let mut running: Vec<Running> = Vec::new();
        for (i, seed) in self.seeds.clone().filter(|seed| !done.contains(seed)).enumerate() {
            if self.time_max.is_some_and(|max| started.elapsed() > max) {
                break;
            }
            if running.len() >= self.jobs.max(1) {
                self.end(subject, running.remove(0), &mut result)?;
            }
            let copies = if (i as u64) < self.twice || is_one_of(self.twice_every, seed) { 2 } else { 1 };
            let children = (0..copies).map(|_| start(subject, seed)).collect::<io::Result<Vec<_>>>()?;
            running.push(Running { seed, children });
        }
        for seed in running {
            self.end(subject, seed, &mut result)?;
        }
        result.wall_s = started.elapsed().as_secs_f64();
        Ok(result)
    }

    fn end(&self, subject: Subject, running: Running, result: &mut Batched) -> io::Result<()> {
        let seed = running.seed;
        let outputs = running.children.into_iter().map(Child::wait_with_output).collect::<io::Result<Vec<_>>>()?;
        result.seeds += 1;
        result.twice += u64::from(outputs.len() > 1);
        outputs.iter().for_each(|output| result.take(output));
        let text = String::from_utf8_lossy(&outputs[0].stdout);
        println!("{}", text.lines().next().unwrap_or_default());
        let hashes: Vec<Option<String>> =
            outputs.iter().map(|o| field(&String::from_utf8_lossy(&o.stdout), "hash=").map(str::to_owned)).collect();
        if let Some(failed) = outputs.iter().find(|output| !output.status.success()) {
            let error = String::from_utf8_lossy(&failed.stderr);
            eprint!("{error}");
            // The seed runs again, so that a failure that cannot be repeated is known at once.
            let again = start(subject, seed)?.wait_with_output()?;
            let same = field(&String::from_utf8_lossy(&again.stdout), "hash=") == hashes[0].as_deref();
            let told = if same { "it can be repeated" } else { "AND THE NEXT RUN OF IT DIFFERS" };
            result.failures.push(format!("seed {seed} failed, {told}: {}", subject.replay(seed)));
        } else if hashes.iter().any(|hash| hash.is_none() || *hash != hashes[0]) {
            result.failures.push(format!("seed {seed}: two runs of one seed differ: {hashes:?}"));
        } else {
            self.note_done(seed)?;
        }
        Ok(())
    }

    #[allow(clippy::disallowed_methods, reason = "the list lies outside of the simulated world")]
    fn done_before(&self) -> io::Result<BTreeSet<u64>> {
        let Some(path) = &self.done else { return Ok(BTreeSet::new()) };
        match std::fs::read_to_string(path) {
            Ok(text) => Ok(text.lines().filter_map(|line| line.trim().parse().ok()).collect()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            Err(error) => Err(error),
        }
    }

    #[allow(clippy::disallowed_methods, reason = "the list lies outside of the simulated world")]
    fn note_done(&self, seed: u64) -> io::Result<()> {
        let Some(path) = &self.done else { return Ok(()) };
        let mut file: File = OpenOptions::new().create(true).append(true).open(path)?;
        writeln!(file, "{seed}")
    }
}

/// True for one seed in each block of `every` seeds. Its place moves from block to block, because the remainder of a seed
/// decides its scenario.
fn is_one_of(every: u64, seed: u64) -> bool {
    every > 0 && seed % every == (seed / every) % every
}

/// Runs a plan as a case, in a process of its own.
#[allow(clippy::disallowed_methods, reason = "one run per process")]
pub(crate) fn run_case(plan: &Plan) -> io::Result<Output> {
    // Several threads may each have a case file.
    static FILES: AtomicU64 = AtomicU64::new(0);
    let name = format!("keelstone-sim-case-{}-{}.txt", std::process::id(), FILES.fetch_add(1, Relaxed));
    let path = std::env::temp_dir().join(name);
    std::fs::write(&path, plan.to_string())?;
    let output = Command::new(std::env::current_exe()?).arg("--case").arg(&path).output();
    std::fs::remove_file(&path)?;
    output
}

/// Runs a seed in a process of its own.
#[allow(clippy::disallowed_methods, reason = "one seed per process")]
pub(crate) fn start(subject: Subject, seed: u64) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(subject.arguments(seed).split(' ')).arg("--counts");
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
}

/// The invariant that a run's process says to be broken, and what it says of it; `None` if it ended well.
pub(crate) fn broken(output: &Output) -> Option<(String, String)> {
    let said = String::from_utf8_lossy(&output.stderr);
    let story = said.split("violation: ").nth(1).filter(|_| !output.status.success())?;
    Some((story.split(": ").next().unwrap_or_default().to_owned(), story.to_owned()))
}

/// The word after `marker` in what a run printed.
fn field<'a>(text: &'a str, marker: &str) -> Option<&'a str> {
    text.split(marker).nth(1)?.split_whitespace().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_seed_in_fifty_runs_twice_and_both_scenarios_have_their_turn() {
        let twice: Vec<u64> = (0..500).filter(|seed| is_one_of(50, *seed)).collect();
        let of_stack = twice.iter().filter(|seed| Scenario::Mixed.of(**seed) == Scenario::Stack).count();
        assert_eq!((twice.len(), of_stack), (10, 2));
        assert!(!is_one_of(0, 0));
    }
}
