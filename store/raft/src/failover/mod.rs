//! The end of a member, planned or not: the evidence that it is gone, what the others do on it, and the hand-over.
//!
//! Evidence only decides when to act, never what is safe: wrong evidence costs a change of leader.

pub(crate) mod candidacy;
pub(crate) mod election;
mod gone;
mod hand_over;
mod planned_stop;
mod probe;
pub(crate) mod timer;
