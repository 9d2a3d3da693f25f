//! Extended resources that claims serve. A pod asks for `example.com/gpu: 1`; on a node without a device plug-in for that
//! name it gets devices of the DeviceClass that stands for the name, by a claim that the scheduler makes.
//!
//! `plan` decides which claim a pod needs on a node, and `requests` what that claim asks for. `write` makes and removes it.

mod plan;
mod requests;
pub mod write;

pub use plan::Extended;
