//! Faults and plans, as `--replay` reads them.

use std::fmt;

use serde::{Deserialize, Serialize};

pub type Plan = Vec<Fault>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub kind: Kind,
    pub at: Point,
    /// The step after which an old state is shown, or a paused operator resumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Kill,
    LostAnswer,
    Stale,
    Failover,
    Miss,
    Cut,
    Pause,
    Lag,
}

/// A write of the operator, or with the verb `watch` an event for it. Names are no part of a point, as they may be random.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Point {
    /// The step that is under way; 0 is the operator's start.
    pub step: usize,
    pub verb: String,
    /// `pods`, `deployments.apps/status`.
    pub resource: String,
    /// Counts from 1 within the step. Writes that change nothing do not count.
    pub nth: usize,
}

impl Point {
    /// The resource without its subresource.
    pub(crate) fn main_resource(&self) -> &str {
        self.resource.split('/').next().unwrap_or_default()
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.verb == "watch" { "event" } else { &self.verb };
        write!(f, "{verb} {} of {} in step {}", self.nth, self.resource, self.step)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, until) = (&self.at, self.until.unwrap_or(self.at.step));
        match self.kind {
            Kind::Kill => write!(f, "kill: after {at}"),
            Kind::LostAnswer => write!(f, "lost-answer: {at} takes effect and fails"),
            Kind::Stale => write!(f, "stale: restarts after step {until} and sees the state before {at}"),
            Kind::Failover => write!(f, "failover: after step {until} to a master in the state before {at}"),
            Kind::Lag => write!(f, "lag: restarts after step {until} and sees that one resource as before {at}"),
            Kind::Miss => write!(f, "miss: {at}"),
            Kind::Cut => write!(f, "cut: at {at}"),
            Kind::Pause => write!(f, "pause: from {at} until after step {until}, while another copy leads"),
        }
    }
}

pub fn describe(plan: &[Fault]) -> String {
    plan.iter().map(Fault::to_string).collect::<Vec<_>>().join("; ")
}
