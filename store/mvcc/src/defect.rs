//! The released names of planted bugs, which forward to [`keelstone_env::bug`].
#![allow(deprecated, reason = "the forwards name each other")]

keelstone_env::deprecated_defects!(
    EarlierOfTwo,
    PresentForPast,
    IncompleteInstall,
    SilentWatch,
    SplitRevision,
    ForgottenLeases,
    DeafMajority,
    ImpatientLock,
    LastingAlarm,
    EarlyPermission,
    ImpatientCandidate,
    QuietForOld
);

#[cfg(test)]
mod tests {
    use keelstone_env::bug::{self, Bug};

    use super::*;

    #[test]
    fn a_defect_is_the_bug_of_its_name() {
        let guard: PutIn = Defect::SilentWatch.put_in();
        assert!(bug::planted(Bug::SilentWatch) && Defect::SilentWatch.is_in() && !Defect::SplitRevision.is_in());
        drop(guard);
        assert!(Defect::ALL.iter().all(|defect| !defect.is_in()));
        assert_eq!((Defect::ALL.len(), Defect::SilentWatch.id()), (12, "silent-watch"));
    }
}
