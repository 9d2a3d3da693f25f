//! Compares Keelstone's agent with a kubelet.
//!
//! A [`Program`] creates one pod on each of two nodes, and then plays its user and its processes. After each step, both
//! pods must come to rest in the same state.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts a kubelet and reads /proc

mod cluster;
mod compare;
mod conflicts;
mod generate;
mod intended;
mod process;
mod program;
mod run;
mod state;
#[cfg(test)]
mod tests;

pub use compare::Nodes;
pub use intended::INTENDED;
pub use program::Program;
