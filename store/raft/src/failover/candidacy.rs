//! Whether this member may stand for election.

use std::sync::{atomic::Ordering, MutexGuard, PoisonError};

use crate::core::Core;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Candidacy {
    /// The start checks have not passed yet.
    Unchecked,
    Open,
    /// The member stops, or has stopped.
    Withdrawn,
}

impl Core {
    fn candidacy(&self) -> MutexGuard<'_, Candidacy> {
        self.candidacy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets this member stand for election, unless it has withdrawn meanwhile.
    pub(crate) fn open_candidacy(&self) {
        let mut candidacy = self.candidacy();
        if *candidacy == Candidacy::Unchecked {
            *candidacy = Candidacy::Open;
            self.raft.runtime_config().elect(true);
        }
    }

    /// This member never stands for election again.
    pub(crate) fn withdraw_candidacy(&self) {
        let mut candidacy = self.candidacy();
        *candidacy = Candidacy::Withdrawn;
        self.raft.runtime_config().elect(false);
    }

    /// Whether this member may begin an election by itself.
    pub(crate) fn may_stand(&self) -> bool {
        let is_open = *self.candidacy() == Candidacy::Open;
        is_open && !self.declines_leadership()
    }

    /// Whether a leader that stops should choose another successor.
    pub(crate) fn declines_leadership(&self) -> bool {
        let is_withdrawn = *self.candidacy() == Candidacy::Withdrawn;
        is_withdrawn || !self.takes_part.load(Ordering::Acquire) || self.has_no_space()
    }
}
