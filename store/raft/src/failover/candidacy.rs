//! Whether this member may stand for election.

use std::sync::atomic::Ordering;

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
    /// Lets this member stand for election, unless it has withdrawn meanwhile.
    pub(crate) fn open_candidacy(&self) {
        self.candidacy.send_modify(|candidacy| {
            if *candidacy == Candidacy::Unchecked {
                *candidacy = Candidacy::Open;
            }
        });
    }

    /// This member never stands for election again.
    pub(crate) fn withdraw_candidacy(&self) {
        self.candidacy.send_replace(Candidacy::Withdrawn);
    }

    /// Whether this member may begin an election by itself.
    pub(crate) fn may_stand(&self) -> bool {
        let is_open = *self.candidacy.borrow() == Candidacy::Open;
        is_open && !self.declines_leadership()
    }

    /// Whether a leader that stops should choose another successor.
    pub(crate) fn declines_leadership(&self) -> bool {
        let is_withdrawn = *self.candidacy.borrow() == Candidacy::Withdrawn;
        is_withdrawn || !self.takes_part.load(Ordering::Acquire) || self.has_no_space()
    }
}
