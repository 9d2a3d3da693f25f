//! The collection of known bugs and other defects: each is put in, and the seeds that the checks need to find it are counted.

use std::{
    collections::BTreeMap,
    fmt, io,
    sync::{Mutex, mpsc},
};

use keelstone_checkers::{converged, credentials, epochs, growth, restored, truthful};
use keelstone_env::bug::{Bug, LifecycleBug, TimingBug};

use crate::{Plan, Plant, Scenario, Subject, batch, hardware, lifecycle, shrink_plan};

/// Samples begin at seeds so far apart, so that none of them shares a seed with another.
const SAMPLE_SEEDS: u64 = 10_000;

/// How hard is looked.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// Only this one.
    pub only: Option<Plant>,
    /// How often each bug is looked for, each time with other seeds.
    pub samples: u64,
    /// Seeds per sample at most.
    pub seeds_max: u64,
    /// Runs spent on making the first finding of each bug smaller; 0: none.
    pub shrink_trials: u64,
    /// Bugs that are looked for at one time.
    pub jobs: usize,
}

/// Whether a plan without a bug holds, by the text of the plan. Many bugs share their plans.
type Silent = Mutex<BTreeMap<String, bool>>;

/// The result of the search for one bug.
#[derive(Debug)]
pub struct Finding<B = Plant> {
    pub bug: B,
    /// Seeds needed, per sample; `None`: not found.
    pub needed: Vec<Option<u64>>,
    /// The invariants that it broke, with how often.
    pub invariants: BTreeMap<String, u64>,
    /// Faults and client operations of the smallest case.
    pub smallest: Option<(usize, usize)>,
}

impl<B> Finding<B> {
    pub fn found(&self) -> bool {
        self.needed.iter().all(Option::is_some)
    }

    /// Seeds that `percent` of the samples needed at most, by nearest rank.
    fn percentile(&self, percent: usize) -> Option<u64> {
        let mut needed: Vec<u64> = self.needed.iter().flatten().copied().collect();
        needed.sort_unstable();
        let rank = (needed.len() * percent).div_ceil(100).max(1);
        needed.get(rank - 1).copied()
    }
}

impl<B: Defect> fmt::Display for Finding<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hits = self.needed.iter().flatten().count();
        write!(f, "{:<23} found {hits}/{}", self.bug.subject().plant().unwrap_or_default(), self.needed.len())?;
        if let (Some(median), Some(most)) = (self.percentile(50), self.percentile(95)) {
            write!(f, " | seeds: median {median}, p95 {most}")?;
        }
        let by: Vec<String> = self.invariants.iter().map(|(name, count)| format!("{name} ({count})")).collect();
        write!(f, " | by {}", if by.is_empty() { "nothing".to_owned() } else { by.join(", ") })?;
        if let Some((faults, operations)) = self.smallest {
            write!(f, " | smallest case: {faults} faults, {operations} operations")?;
        }
        Ok(())
    }
}

/// What a hunt can look for.
pub trait Defect: Copy + Send {
    /// The scenario in which it is looked for, with the defect planted.
    fn subject(self) -> Subject;
    /// The invariants that count as finding it.
    fn invariants(self) -> &'static [&'static str];
}

impl Defect for Plant {
    fn subject(self) -> Subject {
        Subject::Scenario(scenario(self), Some(self))
    }

    fn invariants(self) -> &'static [&'static str] {
        invariants(self)
    }
}

impl Defect for LifecycleBug {
    fn subject(self) -> Subject {
        match Self::OF_YEARS.contains(&self) {
            true => Subject::Years(Some(self)),
            false => Subject::Lifecycle(Some(self)),
        }
    }

    fn invariants(self) -> &'static [&'static str] {
        match self {
            Self::LatestCopy | Self::LateRestore => &[restored::INVARIANT],
            Self::ForgottenKey | Self::IdleMigration => &[lifecycle::DECRYPTION],
            Self::FixedEpoch | Self::SurvivingCluster => &[epochs::INVARIANT],
            Self::IgnoredRelist | Self::FixedTunnels => &[converged::INVARIANT],
            Self::OutdatedFile | Self::LastingKey | Self::PartialEdit => &[lifecycle::SETTINGS],
            Self::EarlySettings => &[lifecycle::ROLLBACK],
            Self::MiscountedMaster => &[lifecycle::ROLLBACK, truthful::INVARIANT],
            Self::NoRenewal => &[lifecycle::RENEWAL],
            Self::LastingBackups => &[growth::INVARIANT],
            _ if Self::OF_CREDENTIALS.contains(&self) => &[credentials::INVARIANT],
            _ if Self::OF_STATUS.contains(&self) => &[truthful::INVARIANT],
            _ => &[],
        }
    }
}

impl Defect for TimingBug {
    fn subject(self) -> Subject {
        Subject::Timing(Scenario::Store, self)
    }

    fn invariants(self) -> &'static [&'static str] {
        match self {
            Self::FixedVoteTime => &[hardware::PROGRESS],
            Self::FixedHeartbeatTime => &[hardware::PROGRESS, hardware::STEADY],
            Self::ImpatientConnection => &[hardware::CATCH_UP],
            Self::BlindHandOver => &[hardware::STEADY],
            Self::LastingTimeouts => &[hardware::RECOVERY],
            _ => &[],
        }
    }
}

/// The scenario in which the bug's component runs.
fn scenario(bug: Plant) -> Scenario {
    let is_of_api = ["k8s-", "controller-runtime-"].iter().any(|tracker| bug.name().starts_with(tracker));
    if is_of_api || bug.is_of_controllers() {
        Scenario::Stack
    } else if matches!(bug, Plant::Known(Bug::EmptyLogVotes | Bug::FoundsAgain | Bug::OldFolderVotes)) {
        Scenario::Operator
    } else {
        Scenario::Store
    }
}

/// The invariants that count as finding the bug: its own, and the invariants that say the same of the clients'
/// observations. That something else went wrong, or that all came to a halt, says nothing.
fn invariants(bug: Plant) -> &'static [&'static str] {
    const EQUAL_STATE: &str = "equal state (4)";
    const COMMIT: &str = "commit on quorum (1)";
    const LOST: &str = "durability (1)";
    const LINEARIZABLE: &str = "linearizability (2)";
    const LISTS: &str = "append lists (2)";
    const SET: &str = "set (1, 2)";
    const BANK: &str = "bank (2)";
    const READS: &str = "reads of the log (2)";
    const WATCH: &str = "watch (5)";
    const REWIND: &str = "no rewind (8)";
    if bug == Plant::InventedContainer {
        return &[keelstone_checkers::ran::INVARIANT];
    }
    let Some(bug) = bug.bug() else { return &[] };
    match bug {
        Bug::AppliedIndexApart => &[EQUAL_STATE, LOST, LINEARIZABLE, READS, LISTS, SET, BANK],
        Bug::FlushedBeforeSync | Bug::CommitWithoutQuorum => &[COMMIT, LOST, LINEARIZABLE, READS, LISTS, SET, BANK],
        Bug::ProgressBeforeEvents | Bug::WatchGoesBack | Bug::SlowWatcherSkips => &[WATCH, "watch prev_kv (5)"],
        Bug::RevisionFromRows => &[EQUAL_STATE, LINEARIZABLE, READS, WATCH],
        Bug::DeposedLeaderRevokes => &["leases (6)", "lock (6)"],
        Bug::VoteWithoutQuorum => &["one leader a term", EQUAL_STATE],
        Bug::ReadBeforeOwnCommit => &[LINEARIZABLE, LISTS, SET, BANK],
        Bug::ListRewinds | Bug::RestoreRewinds => &[REWIND],
        Bug::ExpectationsForgotten => &["replicas (14)"],
        Bug::SchedulerColdCache => &["no node overcommitted (15)"],
        Bug::OddObjectStopsInformer => &["served beside odd objects (21)"],
        Bug::CollectorColdCache => &["no wrongful collection (16)"],
        Bug::EmptyLogVotes | Bug::OldFolderVotes => &[SET, EQUAL_STATE, "one leader a term"],
        Bug::FoundsAgain => &[keelstone_checkers::lineage::INVARIANT],
        Bug::EarlierOfTwo | Bug::PresentForPast => &[READS, LINEARIZABLE, LISTS, SET, BANK],
        Bug::IncompleteInstall => &[EQUAL_STATE, READS, LINEARIZABLE, LISTS, SET, BANK],
        Bug::SilentWatch => &["watch tells all (5)"],
        // The log is read by watches, too: it may lack the second half.
        Bug::SplitRevision => &[WATCH, READS],
        Bug::ForgottenLeases => &["leases end (6)"],
        Bug::DeafMajority => &["a quorum serves"],
        Bug::LoneWitness => &[crate::store::ONE_LINK],
        Bug::ImpatientLock => &["lock (6)"],
        Bug::LastingAlarm => &["space comes back"],
        Bug::EarlyPermission => &["users do what they may"],
        Bug::ImpatientCandidate => &["one elected leader"],
        Bug::QuietForOld => &["history by time"],
        Bug::OutlivedTerm | Bug::TrustedAnnotation => &["one acting leader (12)"],
        Bug::UnfencedWrite | Bug::StaleBarrier => &[keelstone_checkers::fence::INVARIANT],
        Bug::EarlyStandby => &["replicas (14)", "no node overcommitted (15)"],
        Bug::UncountedMemory => &["no node overcommitted (15)"],
        Bug::RestlessTaint => &["rest (17)"],
        Bug::DoubleCount => &[keelstone_checkers::jobs::INVARIANT],
        Bug::RepeatedRun => &[keelstone_checkers::jobs::INVARIANT],
        Bug::HastyDaemon => &[keelstone_checkers::daemons::INVARIANT],
        Bug::ForgottenEviction => &[keelstone_checkers::budget::INVARIANT],
        Bug::UncountedObjects => &[keelstone_checkers::quota::INVARIANT],
        Bug::LingeringEndpoint => &[keelstone_checkers::routes::INVARIANT],
        Bug::LastEndpointDoubted => &[keelstone_checkers::routes::LAST_ENDPOINTS],
        Bug::SecondAttachment => &[keelstone_checkers::exclusive::ATTACHMENTS.invariant],
        Bug::ReusedRange => &[keelstone_checkers::exclusive::POD_RANGES.invariant],
        Bug::SilentForGone => &[keelstone_checkers::orphans::INVARIANT],
    }
}

impl Hunt {
    /// Looks for every bug; `each` is told as soon as one is done.
    ///
    /// # Errors
    /// If a process cannot be started.
    pub fn run(&self, each: impl FnMut(&Finding)) -> io::Result<Vec<Finding>> {
        let bugs = Plant::hunted().filter(|bug| self.only.is_none_or(|only| only.name() == bug.name()));
        self.run_for(bugs.collect(), each)
    }

    /// As [`Hunt::run`], for these bugs.
    ///
    /// # Errors
    /// As [`Hunt::run`].
    pub fn run_for<B: Defect>(&self, bugs: Vec<B>, mut each: impl FnMut(&Finding<B>)) -> io::Result<Vec<Finding<B>>> {
        let (waiting, silent) = (&Mutex::new(bugs.into_iter()), &Silent::default());
        let next = || waiting.lock().expect("no panic under this lock").next();
        std::thread::scope(|scope| {
            let (done, results) = mpsc::channel();
            for _ in 0..self.jobs.max(1) {
                let done = done.clone();
                scope.spawn(move || {
                    while let Some(bug) = next() {
                        // After an error nobody takes results any more.
                        if done.send(self.look_for(bug, silent)).is_err() {
                            return;
                        }
                    }
                });
            }
            drop(done);
            results.into_iter().map(|result: io::Result<Finding<B>>| result.inspect(&mut each)).collect()
        })
    }

    fn look_for<B: Defect>(&self, bug: B, silent: &Silent) -> io::Result<Finding<B>> {
        let subject = bug.subject();
        let mut finding = Finding { bug, needed: Vec::new(), invariants: BTreeMap::new(), smallest: None };
        for sample in 0..self.samples {
            let first = sample * SAMPLE_SEEDS + 1;
            let mut needed = None;
            for seed in first..first + self.seeds_max {
                let found = broken(subject, seed)?.filter(|invariant| bug.invariants().contains(&invariant.as_str()));
                let Some(invariant) = found else { continue };
                // A seed that fails without the bug says nothing of it.
                if !is_silent(subject.plan(seed), silent)? {
                    continue;
                }
                *finding.invariants.entry(invariant).or_default() += 1;
                needed = Some(seed - first + 1);
                if finding.smallest.is_none() && self.shrink_trials > 0 {
                    let shrunk = shrink_plan(subject.plan(seed), self.shrink_trials)?;
                    finding.smallest = shrunk.map(|s| (s.plan.faults.len(), s.plan.operations_min));
                }
                break;
            }
            finding.needed.push(needed);
        }
        Ok(finding)
    }
}

/// Whether the same plan, with the settings and workloads that the bug needs, holds without the bug.
fn is_silent(mut plan: Plan, silent: &Silent) -> io::Result<bool> {
    (plan.plant, plan.knobs.timing_bug) = (None, None);
    plan.knobs.lifecycle.iter_mut().for_each(|lifecycle| lifecycle.bug = None);
    let known = silent.lock().expect("no panic under this lock").get(&plan.to_string()).copied();
    if let Some(holds) = known {
        return Ok(holds);
    }
    let holds = batch::broken(&batch::run_case(&plan)?).is_none();
    silent.lock().expect("no panic under this lock").insert(plan.to_string(), holds);
    Ok(holds)
}

/// The invariant that a run breaks. One that did too little has found nothing.
fn broken(subject: Subject, seed: u64) -> io::Result<Option<String>> {
    let output = batch::start(subject, seed)?.wait_with_output()?;
    Ok(batch::broken(&output).map(|(invariant, _)| invariant).filter(|name| name != "effort"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_ends_finds_no_bug() {
        let newer = LifecycleBug::ALL.iter().map(|bug| bug.invariants());
        let newer = newer.chain(TimingBug::ALL.iter().map(|bug| bug.invariants()));
        for counted in Plant::hunted().map(invariants).chain(newer) {
            assert!(!counted.is_empty() && !["a process ended", "liveness"].iter().any(|any| counted.contains(any)));
        }
    }

    #[test]
    fn percentiles_are_of_what_was_found() {
        let needed = vec![Some(9), Some(1), None, Some(3), Some(2)];
        let invariants = BTreeMap::from([("durability".to_owned(), 4)]);
        let finding =
            Finding { bug: Plant::Known(Bug::FlushedBeforeSync), needed, invariants, smallest: Some((1, 20)) };
        assert_eq!((finding.percentile(50), finding.percentile(95)), (Some(2), Some(9)));
        assert!(!finding.found());
        let told = finding.to_string();
        assert!(told.contains("found 4/5 | seeds: median 2, p95 9 | by durability (4)"), "{told}");
    }
}
