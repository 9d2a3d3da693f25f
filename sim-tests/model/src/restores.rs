//! Restore epochs (docs/guides/backup.md): each restored cluster starts above all earlier revisions, and ends the earlier
//! clusters. Revisions and times have their real magnitudes.

use keelstone_mvcc::constants::REVISIONS_PER_TERM;
use keelstone_raft::model::{
    Lineage,
    decisions::{replaces, seed_term},
};
use keelstone_store_server::Restore;

use crate::{Allowed, Rule, Rules, Spec, needs};

pub const REWOUND: &str = "a restored cluster starts at or below an earlier revision";
pub const NEWEST_STOPS: &str = "a member of the newest cluster stops";
pub const TWO_CLUSTERS: &str = "a member of a replaced cluster runs";

const MEMBERS: usize = 3;
const FIRST_RESTORE_UNIX_MS: u64 = 1_800_000_000_000;
const RESTORE_INTERVAL_MS: u64 = 60_000;
/// The members of a cluster are restored one after the other, so they choose different revisions.
const MEMBER_INTERVAL_MS: u64 = 10;
/// Correct; an hour behind; behind, but just past the last restore; an hour ahead.
const CLOCK_ERRORS_MS: [i64; 4] = [0, -3_600_000, -59_900, 3_600_000];
/// The writes of each cluster after its backup, which no restore knows of. A wrong clock leaves room for a million.
const UNKNOWN_WRITES: i64 = 900_000;

#[derive(Clone, Debug, Default)]
pub struct Restores {
    rules: Rules,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// Oldest first. The id of a cluster is its position plus one.
    clusters: Vec<Cluster>,
    restoring: Option<Restoring>,
    restores_left: u8,
    has_had_wrong_clock: bool,
    broken: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Cluster {
    predecessors: Vec<u64>,
    /// The revision that each member has chosen, and noted in the backup directory.
    epochs: [i64; MEMBERS],
    /// Its first revision, at which it is backed up.
    first: i64,
    /// The members before this one have stopped.
    stopped: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Restoring {
    predecessors: Vec<u64>,
    backup: i64,
    known: i64,
    unix_ms: u64,
    epochs: Vec<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// An administrator restores the backup of the cluster at `source`, from a directory that has notes of all earlier
    /// restores or of none.
    Begin {
        source: usize,
        knows_all: bool,
        clock_error_ms: i64,
    },
    /// The next member chooses its revision.
    Choose {
        known: i64,
        unix_ms: u64,
        start: i64,
    },
    /// The two members other than `absent` elect the first leader.
    Elect {
        absent: usize,
    },
    Meet {
        own: Lineage,
        other: Lineage,
        stops: bool,
    },
}

impl Restores {
    pub fn new(rules: Rules) -> Self {
        Self { rules }
    }

    /// One cluster runs, which was never restored.
    pub fn start(&self, restores_left: u8) -> State {
        let founded = Cluster { predecessors: Vec::new(), epochs: [0; MEMBERS], first: 1, stopped: 0 };
        State { clusters: vec![founded], restores_left, ..State::default() }
    }

    /// The product's decision. A rule is removed by withholding its input.
    fn start_revision(&self, known: i64, unix_ms: u64) -> i64 {
        let has = |rule| self.rules.has(rule);
        let known = if has(Rule::StartAboveKnown) { known } else { 0 };
        Restore::start_above(known, if has(Rule::StartByClock) { unix_ms } else { 0 })
    }

    /// As [`Self::start_revision`].
    fn stops(&self, own: &Lineage, other: &Lineage) -> bool {
        let (mut own, mut other) = (own.clone(), other.clone());
        if !self.rules.has(Rule::SuccessorIsNamed) {
            other.predecessors.retain(|cluster| *cluster != own.cluster);
        }
        if !self.rules.has(Rule::LaterEpochWins) {
            (own.epoch, other.epoch) = (0, 0);
        }
        replaces(&other, &own)
    }
}

impl State {
    fn running(&self, at: usize) -> impl Iterator<Item = Lineage> + '_ {
        let Cluster { predecessors, epochs, stopped, .. } = &self.clusters[at];
        let cluster = at as u64 + 1;
        epochs[*stopped..].iter().map(move |&epoch| Lineage { cluster, predecessors: predecessors.clone(), epoch })
    }

    fn begin(&mut self, source: usize, knows_all: bool, clock_error_ms: i64) {
        let (count, backup) = (self.clusters.len() as u64, self.clusters[source].first);
        let (predecessors, known) = match knows_all {
            true => ((1..=count).collect(), self.clusters.iter().flat_map(|of| of.epochs).fold(backup, i64::max)),
            false => ([&self.clusters[source].predecessors[..], &[source as u64 + 1]].concat(), backup),
        };
        let unix_ms = (FIRST_RESTORE_UNIX_MS + (count - 1) * RESTORE_INTERVAL_MS).saturating_add_signed(clock_error_ms);
        self.restoring = Some(Restoring { predecessors, backup, known, unix_ms, epochs: Vec::new() });
        self.restores_left -= 1;
        self.has_had_wrong_clock |= clock_error_ms != 0;
    }
}

impl Spec for Restores {
    type State = State;
    type Step = Step;

    fn allows(&self, state: &State, step: &Step) -> Allowed {
        match step {
            Step::Begin { knows_all, clock_error_ms, .. } => {
                needs(
                    "a restore has a correct clock or knows of all earlier ones",
                    *knows_all || *clock_error_ms == 0,
                )?;
                self.rules.demand(Rule::AssumeEarlierClocks, *knows_all || !state.has_had_wrong_clock)
            }
            Step::Choose { known, unix_ms, start } => needs(
                "a restore starts above its clock and above the revisions that it knows",
                *start == self.start_revision(*known, *unix_ms),
            ),
            Step::Elect { .. } => Ok(()),
            Step::Meet { own, other, stops } => needs(
                "a member stops exactly if the other cluster has replaced its own",
                *stops == self.stops(own, other),
            ),
        }
    }

    fn apply(&self, state: &mut State, step: &Step) {
        match *step {
            Step::Begin { source, knows_all, clock_error_ms } => state.begin(source, knows_all, clock_error_ms),
            Step::Choose { start, .. } => {
                if let Some(restoring) = &mut state.restoring {
                    restoring.epochs.push(start);
                    restoring.unix_ms += MEMBER_INTERVAL_MS;
                }
            }
            Step::Elect { absent } => {
                let Some(Restoring { predecessors, backup, epochs, .. }) = state.restoring.take() else { return };
                // Raft elects the leader for a term above those of its voters.
                let terms = (0..MEMBERS).filter(|member| *member != absent).map(|member| seed_term(epochs[member]));
                let by_term = (terms.max().unwrap_or(0) + 1) as i64 * REVISIONS_PER_TERM;
                // Otherwise all that they have in common is the backup.
                let first =
                    if self.rules.has(Rule::TermCarriesStart) { by_term } else { Restore::start_above(backup, 0) };
                if state.clusters.iter().any(|earlier| earlier.first + UNKNOWN_WRITES >= first) {
                    state.broken = Some(REWOUND);
                }
                state.clusters.push(Cluster {
                    predecessors,
                    epochs: std::array::from_fn(|at| epochs[at]),
                    first,
                    stopped: 0,
                });
            }
            Step::Meet { ref own, stops, .. } => {
                // A trace names clusters that the state does not have.
                if let Some(cluster) = state.clusters.get_mut((own.cluster as usize).wrapping_sub(1)) {
                    cluster.stopped += usize::from(stops);
                }
            }
        }
    }

    fn broken(&self, state: &State) -> Option<&'static str> {
        state.broken.or(state.clusters.last().is_some_and(|newest| newest.stopped > 0).then_some(NEWEST_STOPS))
    }

    fn unsettled(&self, state: &State) -> Option<&'static str> {
        let is_one = state.restoring.is_none() && state.clusters.iter().rev().skip(1).all(|old| old.stopped == MEMBERS);
        (!is_one).then_some(TWO_CLUSTERS)
    }

    fn work(&self, state: &State) -> Vec<Step> {
        let mut steps = match state.restoring {
            Some(Restoring { known, unix_ms, ref epochs, .. }) if epochs.len() < MEMBERS => {
                vec![Step::Choose { known, unix_ms, start: self.start_revision(known, unix_ms) }]
            }
            Some(_) => (0..MEMBERS).map(|absent| Step::Elect { absent }).collect(),
            None => Vec::new(),
        };
        // The members of a cluster differ only in their epochs, so they stop in one order: the lowest epoch first.
        for own in (0..state.clusters.len()).filter_map(|at| state.running(at).next()) {
            let mut others = (0..state.clusters.len()).flat_map(|at| state.running(at));
            steps.extend(others.find(|other| self.stops(&own, other)).map(|other| Step::Meet {
                own,
                other,
                stops: true,
            }));
        }
        steps
    }

    fn timeouts(&self, _: &State) -> Vec<Step> {
        Vec::new()
    }

    fn faults(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();
        for source in (0..state.clusters.len()).filter(|_| state.restores_left > 0 && state.restoring.is_none()) {
            for knows_all in [false, true] {
                steps.extend(CLOCK_ERRORS_MS.map(|clock_error_ms| Step::Begin { source, knows_all, clock_error_ms }));
            }
        }
        steps
    }
}
