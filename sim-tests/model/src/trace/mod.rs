//! Trace validation: what the product did in a simulated run must be a sequence of steps that the model allows, through states
//! that keep its invariants.

mod leases;
mod members;

use std::collections::VecDeque;

use keelstone_checkers::Violation;
pub use leases::check_leases;
pub use members::{Coverage, check_members};

use crate::{Refusal, Spec};

pub const INVARIANT: &str = "steps of the model";

/// A violation shows so many steps, with the one that failed.
const SHOWN_STEPS_MAX: usize = 16;

/// One model, in the state that a trace has led it to.
pub struct Replay<S: Spec> {
    spec: S,
    state: S::State,
    recent: VecDeque<S::Step>,
    steps: u64,
}

impl<S: Spec<State: Default> + Default> Default for Replay<S> {
    fn default() -> Self {
        Self::new(S::default(), S::State::default())
    }
}

impl<S: Spec> Replay<S> {
    pub fn new(spec: S, state: S::State) -> Self {
        Self { spec, state, recent: VecDeque::new(), steps: 0 }
    }

    /// # Errors
    /// If the model does not allow the step, or the step breaks an invariant.
    pub fn take(&mut self, step: S::Step) -> Result<(), Violation> {
        let wrong = match self.spec.allows(&self.state, &step) {
            Ok(()) => {
                self.spec.apply(&mut self.state, &step);
                self.spec.broken(&self.state).map(str::to_owned)
            }
            Err(Refusal { unmet, .. }) => Some(format!("the model demands that {unmet}")),
        };
        if self.recent.len() == SHOWN_STEPS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(step);
        self.steps += 1;
        let Some(wrong) = wrong else { return Ok(()) };
        let shown: Vec<String> = self.recent.iter().map(|step| format!("{step:?}")).collect();
        Err(Violation::new(INVARIANT, format!("{wrong}, at the last of these steps:\n  {}", shown.join("\n  "))))
    }

    fn allows(&self, step: &S::Step) -> bool {
        self.spec.allows(&self.state, step).is_ok()
    }
}
