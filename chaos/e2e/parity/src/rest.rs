//! Decides when two systems have done all that a step gives them to do.

use std::time::Duration;

use tokio::time::{Instant, sleep};

pub(crate) struct Pace {
    pub poll_interval: Duration,
    /// They are at rest after this time without a change.
    pub quiet_time: Duration,
    /// If they differ, they get this long without a change to agree.
    pub patience: Duration,
    /// If they never come to rest, they are compared after this time.
    pub step_time_max: Duration,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Seen {
    NothingToCompare,
    /// They have just come to rest. If they differ, the wait goes on.
    AtRest,
    /// Their differences are final.
    Late,
}

/// One wait, which follows a `T` that changes whenever either system does.
pub(crate) struct Rest<T> {
    pace: &'static Pace,
    begun: Instant,
    changed: Instant,
    last: Option<T>,
    was_at_rest: bool,
}

impl<T: PartialEq> Rest<T> {
    pub fn new(pace: &'static Pace) -> Self {
        Self { pace, begun: Instant::now(), changed: Instant::now(), last: None, was_at_rest: false }
    }

    pub async fn pause(&self) {
        sleep(self.pace.poll_interval).await;
    }

    /// `None` means that a system is busy, which counts as a change.
    pub fn see(&mut self, now: Option<T>) -> Seen {
        if now.is_none() || now != self.last {
            (self.last, self.changed, self.was_at_rest) = (now, Instant::now(), false);
        }
        if self.changed.elapsed() >= self.pace.patience || self.begun.elapsed() >= self.pace.step_time_max {
            Seen::Late
        } else if self.changed.elapsed() >= self.pace.quiet_time && !std::mem::replace(&mut self.was_at_rest, true) {
            Seen::AtRest
        } else {
            Seen::NothingToCompare
        }
    }
}
