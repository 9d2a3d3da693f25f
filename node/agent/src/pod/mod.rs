//! The plan for one pod, and its status.

mod conditions;
mod container;
mod ending;
mod memory;
mod phase;
mod plan;
mod resize;
mod resources;
mod spec;
mod status;
mod view;

pub use container::{described, logged_run};
pub use ending::Ending;
pub use memory::{ContainerMemory, Failure, PodMemory, ProbeState, backoff_s, lock, pause_s};
pub use plan::{Action, Plan, grace_s, plan};
pub use resize::{Allocation, Refusal, asked, with_given};
pub(crate) use resize::{allocated, asks_for};
pub use spec::{container, ephemerals, own_grace_s, target};
pub use status::status;
pub(crate) use status::{add_mounts, add_second_family};
