//! Claims of devices: makes the claims that pods describe by a template, and frees the devices of pods that have ended.
//! The scheduler gives devices to claims.

mod keeper;
mod maker;
pub mod plan;

pub use keeper::ClaimKeeper;
pub use maker::ClaimMaker;
