//! A model of what Keelstone adds to Raft and Kubernetes. docs/concepts/model.md says what it proves.
//!
//! There are four state machines: [`store`], [`evidence`], [`restores`] and [`fence`]. Each is a [`Spec`], and is used twice.
//! The tests explore all its states within small bounds, and [`trace`] replays the steps of simulated clusters in it.
//! Both go through the same [`Spec::allows`] and [`Spec::apply`].

pub mod evidence;
pub mod fence;
pub mod restores;
mod rules;
pub mod store;
pub mod trace;

use std::{fmt::Debug, hash::Hash};

use rules::{Allowed, needs};
pub use rules::{Refusal, Rule, Rules};

/// A state machine with its properties.
pub trait Spec {
    type State: Clone + Debug + Eq + Hash;
    type Step: Clone + Debug + PartialEq;

    /// The guard of a step.
    ///
    /// # Errors
    /// Why the step cannot happen in this state.
    fn allows(&self, state: &Self::State, step: &Self::Step) -> Allowed;

    /// The effect of a step that is allowed.
    fn apply(&self, state: &mut Self::State, step: &Self::Step);

    /// Safety: the invariant that this state breaks.
    fn broken(&self, state: &Self::State) -> Option<&'static str>;

    /// Liveness: what must still happen, once faults stop.
    fn unsettled(&self, state: &Self::State) -> Option<&'static str>;

    /// The steps to try that the processes take by themselves, in any order and after any delay.
    fn work(&self, state: &Self::State) -> Vec<Self::Step>;

    /// The steps to try when something is unsettled and no work is left. A timeout that fires too early is a fault.
    fn timeouts(&self, state: &Self::State) -> Vec<Self::Step>;

    /// The steps to try that the environment causes, at any time but only a bounded number of times.
    fn faults(&self, state: &Self::State) -> Vec<Self::Step>;
}
