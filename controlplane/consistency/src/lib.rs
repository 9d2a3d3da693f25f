//! Histories of registers: the [`linearizability`] checker, the [`export`] for other checkers, and a run's [`report`].
//!
//! `keelstone experiment`, the simulation and the chaos suite share this code.

pub mod config_maps;
mod ending;
pub mod export;
pub mod figures;
pub mod history;
pub mod line;
pub mod linearizability;
mod register_client;
pub mod report;
pub mod verdict;
mod violation;

pub use ending::{Ended, Ending};
pub use history::{Call, Event, History, Operation, Outcome};
pub use register_client::RegisterClient;
pub use violation::Violation;
