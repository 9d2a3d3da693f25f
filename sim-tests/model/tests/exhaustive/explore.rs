//! Lets Stateright visit every state of a [`Spec`].
//!
//! Liveness does not use Stateright's `eventually`. That reports a path only if it ends in a state without successors, so it
//! misses every execution that runs in a cycle, and it forgets at a join of two paths that one of them has not met the goal.
//! Instead, liveness is an invariant here: from every reachable state, each execution without further faults ends, and ends
//! with nothing unsettled. [`Explorer::stuck`] decides that by a search of its own, which needs no fairness between steps.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    sync::Mutex,
};

use keelstone_model::Spec;
use stateright::{Checker, HasDiscoveries, Model, Property};

/// An execution without faults that is longer counts as endless. Each cycle leads to one.
const SETTLING_STEPS_MAX: usize = 100;
pub const ENDLESS: &str = "the steps never end";

const SAFETY: &str = "safety";
const LIVENESS: &str = "liveness";

/// A property that does not hold, and the steps that show it.
#[derive(Debug)]
pub struct Counterexample {
    pub what: &'static str,
    pub steps: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// Both properties, depth first, which needs little memory.
    Complete,
    /// Breadth first, for a shortest counterexample.
    Safety,
    Liveness,
}

/// Returns the number of states.
pub fn explore<S>(spec: S, start: S::State, search: Search) -> Result<usize, Counterexample>
where
    S: Spec<State: Send + Sync, Step: Send + Sync> + Send + Sync + 'static,
{
    let explorer = Explorer { spec, start, search, settling: Mutex::default() };
    let builder = explorer.checker().threads(1).finish_when(HasDiscoveries::AnyFailures);
    match search {
        Search::Complete => verdict(&builder.spawn_dfs().join()),
        Search::Safety | Search::Liveness => verdict(&builder.spawn_bfs().join()),
    }
}

fn verdict<S: Spec>(checker: &impl Checker<Explorer<S>>) -> Result<usize, Counterexample> {
    let Some(path) = checker.discovery(SAFETY).or_else(|| checker.discovery(LIVENESS)) else {
        return Ok(checker.unique_state_count());
    };
    let (explorer, last) = (checker.model(), path.last_state().clone());
    let mut steps: Vec<String> = path.into_actions().iter().map(|step| format!("{step:?}")).collect();
    if let Some(what) = explorer.spec.broken(&last) {
        return Err(Counterexample { what, steps });
    }
    let stuck = explorer.stuck(&last, 0).expect("the state was found for this");
    steps.push("no more faults".to_owned());
    steps.extend(stuck.steps);
    Err(Counterexample { what: stuck.what, steps })
}

type Successors<S> = Vec<(<S as Spec>::Step, <S as Spec>::State)>;

struct Explorer<S: Spec> {
    spec: S,
    start: S::State,
    search: Search,
    /// The hashes of the states from which all executions are known to settle.
    settling: Mutex<BTreeSet<u64>>,
}

impl<S: Spec> Explorer<S> {
    /// The steps that are allowed and change something.
    fn successors(&self, state: &S::State, steps: Vec<S::Step>) -> Successors<S> {
        let allowed = steps.into_iter().filter(|step| self.spec.allows(state, step).is_ok());
        let after = |step| {
            let mut next = state.clone();
            self.spec.apply(&mut next, &step);
            (next != *state).then_some((step, next))
        };
        allowed.filter_map(after).collect()
    }

    /// What can happen next without a fault.
    fn progress(&self, state: &S::State) -> Successors<S> {
        let work = self.successors(state, self.spec.work(state));
        match work.is_empty() && self.spec.unsettled(state).is_some() {
            true => self.successors(state, self.spec.timeouts(state)),
            false => work,
        }
    }

    fn all_successors(&self, state: &S::State) -> Successors<S> {
        let mut all = self.progress(state);
        all.extend(self.successors(state, self.spec.faults(state)));
        all
    }

    /// An execution without faults from `state` that never ends, or that ends with something unsettled.
    fn stuck(&self, state: &S::State, depth: usize) -> Option<Counterexample> {
        let known = || self.settling.lock().expect("one thread");
        let hash = hash(state);
        if known().contains(&hash) {
            return None;
        }
        if depth == SETTLING_STEPS_MAX {
            return Some(Counterexample { what: ENDLESS, steps: Vec::new() });
        }
        let successors = self.progress(state);
        if let (true, Some(what)) = (successors.is_empty(), self.spec.unsettled(state)) {
            return Some(Counterexample { what, steps: Vec::new() });
        }
        for (step, next) in successors {
            if let Some(mut stuck) = self.stuck(&next, depth + 1) {
                stuck.steps.insert(0, format!("{step:?}"));
                return Some(stuck);
            }
        }
        // Only now: a state on the present path must not count as known, or a cycle through it would pass.
        known().insert(hash);
        None
    }
}

fn hash(state: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state)
}

/// A step, with the state after it: [`Explorer::progress`] has had to compute that already.
pub struct Move<S: Spec>(S::Step, S::State);

impl<S: Spec> std::fmt::Debug for Move<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl<S: Spec> Clone for Move<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), self.1.clone())
    }
}

impl<S: Spec> PartialEq for Move<S> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<S: Spec> Model for Explorer<S> {
    type State = S::State;
    type Action = Move<S>;

    fn init_states(&self) -> Vec<S::State> {
        vec![self.start.clone()]
    }

    fn actions(&self, state: &S::State, actions: &mut Vec<Move<S>>) {
        actions.extend(self.all_successors(state).into_iter().map(|(step, next)| Move(step, next)));
    }

    fn next_state(&self, _: &S::State, Move(_, next): Move<S>) -> Option<S::State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let safety = Property::always(SAFETY, |of: &Self, state| of.spec.broken(state).is_none());
        let liveness = Property::always(LIVENESS, |of: &Self, state| of.stuck(state, 0).is_none());
        match self.search {
            Search::Complete => vec![safety, liveness],
            Search::Safety => vec![safety],
            Search::Liveness => vec![liveness],
        }
    }
}

#[cfg(test)]
mod tests {
    use keelstone_model::Refusal;

    use super::*;

    /// Goes back and forth between 0 and 1, and may at any time go on to its goal, 2.
    struct Dither;

    impl Spec for Dither {
        type State = u8;
        type Step = u8;

        fn allows(&self, _: &u8, _: &u8) -> Result<(), Refusal> {
            Ok(())
        }

        fn apply(&self, state: &mut u8, step: &u8) {
            *state = *step;
        }

        fn broken(&self, _: &u8) -> Option<&'static str> {
            None
        }

        fn unsettled(&self, state: &u8) -> Option<&'static str> {
            (*state != 2).then_some("not there")
        }

        fn work(&self, state: &u8) -> Vec<u8> {
            (0..=2).filter(|_| *state != 2).collect()
        }

        fn timeouts(&self, _: &u8) -> Vec<u8> {
            Vec::new()
        }

        fn faults(&self, _: &u8) -> Vec<u8> {
            Vec::new()
        }
    }

    impl Model for Dither {
        type State = u8;
        type Action = u8;

        fn init_states(&self) -> Vec<u8> {
            vec![0]
        }

        fn actions(&self, state: &u8, actions: &mut Vec<u8>) {
            actions.extend(self.work(state));
        }

        fn next_state(&self, _: &u8, action: u8) -> Option<u8> {
            Some(action)
        }

        fn properties(&self) -> Vec<Property<Self>> {
            vec![Property::eventually(LIVENESS, |_, state| *state == 2)]
        }
    }

    #[test]
    fn a_cycle_is_found_that_eventually_misses() {
        assert!(Dither.checker().spawn_bfs().join().discoveries().is_empty());
        assert_eq!(explore(Dither, 0, Search::Complete).unwrap_err().what, ENDLESS);
    }
}
