//! The rule for a member whose log may lack entries that it has acknowledged: its folder is a copy, or it is a founder that
//! comes late. Every quorum that it was part of had another member too, so the others know how far it must get. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::LogId;

/// How far a member has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub term: u64,
    pub last_log_id: Option<LogId>,
}

/// Another voter's answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Report {
    pub position: Position,
    /// False if that voter may have forgotten something itself.
    pub is_reliable: bool,
}

/// The position that covers all that member `own` can have promised, in each of the sets of voters `configs`. `None` while
/// the voters without a reliable report are a quorum together with it; once all have answered, there is nobody else to ask.
pub(crate) fn target(own: u64, configs: &[BTreeSet<u64>], reports: &BTreeMap<u64, Report>) -> Option<Position> {
    let is_covered = |voters: &BTreeSet<u64>| {
        let unsure = voters.iter().filter(|id| !reports.get(id).is_some_and(|report| report.is_reliable)).count();
        unsure <= voters.len() / 2 || voters.iter().all(|id| *id == own || reports.contains_key(id))
    };
    let positions = || reports.values().map(|report| report.position);
    configs.iter().all(is_covered).then(|| Position {
        term: positions().map(|position| position.term).max().unwrap_or(0),
        last_log_id: positions().filter_map(|position| position.last_log_id).max(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    /// The target's index for member 1 of `size`, if the others report these indexes; a negative one is not reliable.
    fn index(size: u64, reported: &[i64]) -> Option<u64> {
        let report = |index: &i64| Report {
            position: Position { term: 2, last_log_id: Some(log_id(2, index.unsigned_abs())) },
            is_reliable: *index > 0,
        };
        let reports = (2..).zip(reported.iter().map(report)).collect();
        target(1, &[(1..=size).collect()], &reports).map(|target| target.last_log_id.map_or(0, |last| last.index()))
    }

    #[test]
    fn the_target_is_known_once_every_quorum_has_a_member_that_answered() {
        assert_eq!(index(1, &[]), Some(0));
        assert_eq!((index(2, &[]), index(2, &[4])), (None, Some(4)));
        assert_eq!((index(3, &[4]), index(3, &[4, 9])), (None, Some(9)));
        assert_eq!((index(4, &[4]), index(4, &[9, 4])), (None, Some(9)));
        assert_eq!((index(5, &[4, 9]), index(5, &[4, 9, 5])), (None, Some(9)));
    }

    #[test]
    fn members_that_catch_up_themselves_count_only_when_all_have_answered() {
        assert_eq!(index(5, &[-4, 5, 5]), None);
        assert_eq!(index(5, &[-4, 5, 5, 9]), Some(9));
        assert_eq!(index(3, &[-4, -6]), Some(6), "a whole cluster that has moved to other disks");
    }

    #[test]
    fn both_sets_of_voters_count_while_they_change() {
        let report = Report { position: Position::default(), is_reliable: true };
        let configs = [[1, 2, 3].into(), [1, 3, 4].into()];
        assert_eq!(target(1, &configs, &[(2, report), (3, report)].into()), None);
        assert!(target(1, &configs, &[(2, report), (3, report), (4, report)].into()).is_some());
    }
}
