//! The checks of the Pod Security Standards: one function each, in the table that says since when it holds.

mod app_armor;
mod capabilities;
mod host;
mod privileges;
mod proc_mount;
mod se_linux;
mod seccomp;
mod sysctls;
mod table;
mod users;
mod volumes;

pub use table::violations;

use super::pod::Pod;

/// A rule that a pod breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub reason: &'static str,
    /// The parts of the pod that break the rule, and how they break it.
    pub detail: String,
}

/// One check of the Pod Security Standards.
type CheckFn = fn(Pod<'_>) -> Option<Violation>;

fn violation(reason: &'static str, detail: String) -> Option<Violation> {
    Some(Violation { reason, detail })
}
