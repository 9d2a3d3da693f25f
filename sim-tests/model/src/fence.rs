//! Fenced terms with early take-over (docs/decisions/0023-fenced-leaders.md): three masters and one candidate without a fence
//! compete for a Lease. The store is linearizable here, which is what [`crate::store`] is about.
//!
//! A master may take the Lease at any time, which stands for wrong evidence and wrong clocks. A deposed master never finds out.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::fence::FencingToken;

use crate::{Allowed, Rule, Rules, Spec, needs};

pub const LATE_WRITE: &str = "a write commits after the end of its term";
pub const PASSED_BARRIER: &str = "a write commits after the barrier that follows it";
pub const STALE_CACHE: &str = "a write rests on a cache that lacks writes of an earlier term";
pub const CUT_SHORT: &str = "a holder without a fence loses its Lease before it expires";
pub const WAITED: &str = "the Lease of a dead master is waited out";
pub const STUCK_WRITE: &str = "a write is neither committed nor refused";

const MASTERS: [u64; 3] = [1, 2, 3];
/// A candidate such as client-go's. It leaves the annotation as it finds it.
const STRANGER: u64 = 4;

#[derive(Clone, Debug, Default)]
pub struct Fence {
    rules: Rules,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Token {
    pub holder: u64,
    pub epoch: u64,
    pub barrier: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Lease {
    pub holder: Option<u64>,
    pub epoch: u64,
    annotation: Option<Token>,
    /// The number of this term, and whether its holder is fenced. No candidate can read these.
    term: usize,
    is_fenced: bool,
}

/// What a master believes about its last term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Leader {
    token: Token,
    term: usize,
    /// The writes that were committed before the term began.
    earlier_writes: u64,
    /// The writes that its cache shows.
    cached_writes: u64,
}

/// A write at an API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Write {
    /// Its sender, when it was sent.
    by: Leader,
    /// The revision of the Lease that its transaction compares.
    revision: Option<usize>,
    /// The API server asks the store for the Lease, not its cache.
    is_retry: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// The Lease at each of its revisions.
    pub(crate) history: Vec<Lease>,
    leaders: BTreeMap<u64, Leader>,
    dead: BTreeSet<u64>,
    in_flight: Vec<Write>,
    committed_writes: u64,
    left: Bounds,
    broken: Option<&'static str>,
}

/// How often each fault may happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Bounds {
    /// Acquisitions and releases, with the first.
    pub changes: u8,
    pub renewals: u8,
    pub writes: u8,
    pub deaths: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A compare-and-set of the Lease, after it has expired unless `is_early`.
    Acquire {
        holder: u64,
        epoch: u64,
        is_fenced: bool,
        is_early: bool,
    },
    Release,
    /// With a higher barrier, the holder gives up its writes in flight.
    Renew {
        barrier: u64,
    },
    Die(u64),
    /// This master's cache shows all committed writes.
    CatchUp(u64),
    Send(Token),
    /// The API server finds the token of this write in the Lease at this revision.
    Check {
        write: usize,
        revision: usize,
    },
    Commit(usize),
    /// The write's comparison has failed.
    Retry(usize),
    /// The write is answered with `Fenced`.
    Refuse(usize),
}

impl Fence {
    pub fn new(rules: Rules) -> Self {
        Self { rules }
    }

    /// The Lease does not exist yet.
    pub fn start(&self, left: Bounds) -> State {
        State { left, ..State::default() }
    }

    /// The token that counts as the holder's.
    fn token_in(&self, lease: Lease) -> Option<Token> {
        let is_of_term = |token: &Token| {
            let Token { holder, epoch, barrier } = *token;
            let holder_identity = lease.holder.map(|holder| holder.to_string()).unwrap_or_default();
            FencingToken { epoch, barrier, member: holder, holder: holder.to_string() }
                .is_of(&holder_identity, lease.epoch)
        };
        lease.annotation.filter(|token| is_of_term(token) || !self.rules.has(Rule::TokenNamesTerm))
    }

    fn admits(&self, lease: Lease, token: Token) -> Allowed {
        let held = self.token_in(lease).filter(|held| (held.holder, held.epoch) == (token.holder, token.epoch));
        needs("a write carries a token of the Lease's term", held.is_some())?;
        self.rules.demand(Rule::BarrierIsCompared, held == Some(token))
    }

    fn acquisitions(&self, state: &State, holders: &[u64], is_early: bool) -> Vec<Step> {
        let epoch = state.lease().epoch + u64::from(self.rules.has(Rule::NewEpoch));
        let acquire = |&holder| Step::Acquire { holder, epoch, is_fenced: holder != STRANGER, is_early };
        // The masters are alike, so one of those that have never led stands for all of them.
        let unused = MASTERS.iter().find(|id| !state.leaders.contains_key(id));
        let is_distinct = |id: &&u64| **id == STRANGER || state.leaders.contains_key(id) || Some(*id) == unused;
        holders.iter().filter(is_distinct).filter(|id| !state.dead.contains(id)).map(acquire).collect()
    }
}

impl State {
    pub(crate) fn lease(&self) -> Lease {
        self.history.last().copied().unwrap_or_default()
    }

    fn is_holder_dead(&self) -> bool {
        self.lease().holder.is_some_and(|holder| self.dead.contains(&holder))
    }

    fn is_latest(&self, revision: usize) -> bool {
        revision + 1 == self.history.len()
    }
}

fn spend(left: &mut u8) {
    *left = left.saturating_sub(1);
}

impl Spec for Fence {
    type State = State;
    type Step = Step;

    fn allows(&self, state: &State, step: &Step) -> Allowed {
        let (lease, rules) = (state.lease(), self.rules);
        match *step {
            Step::Acquire { epoch, is_early, .. } => {
                rules.demand(Rule::NewEpoch, state.history.is_empty() || epoch > lease.epoch)?;
                needs("Leases are taken early", !is_early || rules.has(Rule::EarlyTakeOver))?;
                rules.demand(Rule::OnlyFencedEarly, !is_early || self.token_in(lease).is_some())
            }
            Step::Renew { barrier } => {
                needs("barriers grow", !lease.is_fenced || lease.annotation.is_some_and(|old| barrier >= old.barrier))
            }
            Step::Send(Token { holder, .. }) => {
                let Some(leader) = state.leaders.get(&holder) else { return needs("the sender has had a term", false) };
                rules.demand(Rule::CachesCatchUp, leader.cached_writes >= leader.earlier_writes)
            }
            Step::Check { write, revision } => {
                let write = state.in_flight[write];
                needs("the write waits for its check", write.revision.is_none())?;
                needs("a retry reads the latest Lease", !write.is_retry || state.is_latest(revision))?;
                self.admits(state.history[revision], write.by.token)
            }
            Step::Commit(write) => match state.in_flight[write].revision {
                Some(revision) => rules.demand(Rule::CompareInTransaction, state.is_latest(revision)),
                None => needs("the write was checked", false),
            },
            Step::Retry(write) => {
                needs("writes are retried", rules.has(Rule::RetryAfterRenewal))?;
                needs("the Lease has changed", state.in_flight[write].revision.is_some_and(|at| !state.is_latest(at)))
            }
            Step::Refuse(write) => {
                let Write { by, revision, .. } = state.in_flight[write];
                needs("the latest Lease has another token", revision.is_none() && self.admits(lease, by.token).is_err())
            }
            Step::Release | Step::Die(_) | Step::CatchUp(_) => Ok(()),
        }
    }

    fn apply(&self, state: &mut State, step: &Step) {
        let (lease, term) = (state.lease(), state.history.len() + 1);
        match *step {
            Step::Acquire { holder, epoch, is_fenced, is_early } => {
                spend(&mut state.left.changes);
                if is_early && !lease.is_fenced {
                    state.broken = Some(CUT_SHORT);
                } else if !is_early && lease.is_fenced && state.is_holder_dead() {
                    state.broken = Some(WAITED);
                }
                let token = Token { holder, epoch, barrier: 0 };
                if is_fenced {
                    let earlier_writes = state.committed_writes;
                    state.leaders.insert(holder, Leader { token, term, earlier_writes, cached_writes: 0 });
                }
                let annotation = if is_fenced { Some(token) } else { lease.annotation };
                state.history.push(Lease { holder: Some(holder), epoch, annotation, term, is_fenced });
            }
            Step::Release => {
                spend(&mut state.left.changes);
                state.history.push(Lease { holder: None, term, is_fenced: false, ..lease });
            }
            Step::Renew { barrier } => {
                spend(&mut state.left.renewals);
                let own = lease.annotation.filter(|_| lease.is_fenced).map(|token| Token { barrier, ..token });
                if let Some(token) = own {
                    state.leaders.entry(token.holder).and_modify(|leader| leader.token = token);
                }
                state.history.push(Lease { annotation: own.or(lease.annotation), ..lease });
            }
            Step::Die(holder) => {
                spend(&mut state.left.deaths);
                state.dead.insert(holder);
            }
            Step::CatchUp(holder) => {
                state.leaders.entry(holder).and_modify(|leader| leader.cached_writes = state.committed_writes);
            }
            Step::Send(token) => {
                spend(&mut state.left.writes);
                let by = Leader { token, ..state.leaders[&token.holder] };
                state.in_flight.push(Write { by, revision: None, is_retry: false });
            }
            Step::Check { write, revision } => state.in_flight[write].revision = Some(revision),
            Step::Commit(write) => {
                let Write { by, .. } = state.in_flight.remove(write);
                state.committed_writes += 1;
                if by.term != lease.term {
                    state.broken = Some(LATE_WRITE);
                } else if lease.annotation != Some(by.token) {
                    state.broken = Some(PASSED_BARRIER);
                } else if by.cached_writes < by.earlier_writes {
                    state.broken = Some(STALE_CACHE);
                }
            }
            Step::Retry(write) => {
                state.in_flight[write] = Write { revision: None, is_retry: true, ..state.in_flight[write] }
            }
            Step::Refuse(write) => drop(state.in_flight.remove(write)),
        }
    }

    fn broken(&self, state: &State) -> Option<&'static str> {
        state.broken
    }

    fn unsettled(&self, state: &State) -> Option<&'static str> {
        if state.lease().holder.is_none() || state.is_holder_dead() {
            return Some("no live candidate holds the Lease");
        }
        (!state.in_flight.is_empty()).then_some(STUCK_WRITE)
    }

    fn work(&self, state: &State) -> Vec<Step> {
        let behind = state.leaders.iter().filter(|(_, leader)| leader.cached_writes < leader.earlier_writes);
        let mut steps: Vec<Step> = behind.map(|(holder, _)| Step::CatchUp(*holder)).collect();
        for write in 0..state.in_flight.len() {
            steps.extend((0..state.history.len()).map(|revision| Step::Check { write, revision }));
            steps.extend([Step::Commit(write), Step::Retry(write), Step::Refuse(write)]);
        }
        if state.lease().holder.is_none() || state.is_holder_dead() {
            steps.extend(self.acquisitions(state, &MASTERS, state.is_holder_dead()));
        }
        steps
    }

    /// The Lease expires.
    fn timeouts(&self, state: &State) -> Vec<Step> {
        self.acquisitions(state, if state.is_holder_dead() { &MASTERS } else { &[] }, false)
    }

    fn faults(&self, state: &State) -> Vec<Step> {
        let (lease, left, mut steps) = (state.lease(), state.left, Vec::new());
        if left.writes > 0 {
            let alive = state.leaders.iter().filter(|(holder, _)| !state.dead.contains(holder));
            steps.extend(alive.map(|(_, leader)| Step::Send(leader.token)));
        }
        if left.changes > 0 && !state.is_holder_dead() {
            steps.extend(self.acquisitions(state, &MASTERS, false));
            steps.extend(self.acquisitions(state, &[STRANGER], false));
        }
        let Some(holder) = lease.holder.filter(|_| !state.is_holder_dead()) else { return steps };
        if left.changes > 0 {
            steps.push(Step::Release);
            steps.extend(self.acquisitions(state, &MASTERS, true));
        }
        if left.renewals > 0 {
            let barrier = lease.annotation.map_or(0, |token| token.barrier);
            steps.extend([barrier, barrier + 1].map(|barrier| Step::Renew { barrier }));
        }
        steps.extend((left.deaths > 0).then_some(Step::Die(holder)));
        steps
    }
}
