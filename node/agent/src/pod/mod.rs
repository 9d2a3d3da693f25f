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
pub use memory::{backoff_s, lock, pause_s, ContainerMemory, Failure, PodMemory, ProbeState};
pub use plan::{grace_s, plan, Action, Plan};
pub(crate) use resize::{allocated, asks_for};
pub use resize::{asked, with_given, Allocation, Refusal};
pub use spec::{container, ephemerals, own_grace_s, target};
pub use status::status;
pub(crate) use status::{add_mounts, add_second_family};
