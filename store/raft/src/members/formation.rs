//! The rules for a member without a log. A member that has lost its log, votes and all, must not take part as if it
//! were new: so it asks the others first. Pure.

use std::collections::BTreeMap;

/// Another member's answer about itself and this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Answer {
    pub cluster_id: u64,
    /// The member has no log, or nothing but the first entry in it.
    pub is_new: bool,
    /// This member is in its membership.
    pub lists_this_member: bool,
    /// This member has started before, as its membership says.
    pub knows_this_member: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    TakePart,
    /// Too few have answered to be sure.
    Wait,
    /// Why it never may.
    Refuse(String),
}

/// Judges by what others (of `members` first ones, this one included) have said, for a member of `cluster_id`.
///
/// It may take part if it cannot have taken part before: either enough other members answered that every quorum it
/// can have been in had one of them, and none of them knows it; or, with it, a majority is new.
///
/// With three members: both others that do not know it, or one that is as new as it is.
pub(crate) fn judge(cluster_id: u64, members: usize, answers: &BTreeMap<u64, Answer>) -> Verdict {
    let quorum = members / 2 + 1;
    if let Some(why) = answers.values().find_map(|answer| objection(cluster_id, answer)) {
        return Verdict::Refuse(why);
    }
    let new_members = answers.values().filter(|answer| answer.is_new).count();
    let enough = if quorum > 1 { members - quorum + 1 } else { 0 };
    if new_members + 1 >= quorum || answers.len() >= enough { Verdict::TakePart } else { Verdict::Wait }
}

/// Why one answer alone keeps a founder of `cluster_id` out.
pub(crate) fn objection(cluster_id: u64, answer: &Answer) -> Option<String> {
    if answer.cluster_id != cluster_id && answer.is_new {
        return Some(format!(
            "another founding member would create cluster {:x}, and this one cluster {cluster_id:x}: give all \
             founding members the same --initial-cluster and token",
            answer.cluster_id
        ));
    }
    if answer.cluster_id != cluster_id {
        return Some(cluster_exists(answer.cluster_id));
    }
    if answer.knows_this_member {
        return Some(
            "this member has run before and its data is gone: it must be replaced (`keelstone machines --replace` or \
             `keelstone store member replace`)"
                .to_owned(),
        );
    }
    let is_stranger = !answer.is_new && !answer.lists_this_member;
    is_stranger.then(|| "the cluster already exists and this member does not belong to it: it must be added".to_owned())
}

/// The refusal for a founder that has met a member of `cluster_id`.
pub(crate) fn cluster_exists(cluster_id: u64) -> String {
    format!(
        "this member has no data and would create a second cluster in addition to cluster {cluster_id:x}: if it has \
         lost its data, replace it (`keelstone machines --replace` or `keelstone store member replace`); for a new \
         cluster, stop the members of the old one first"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: Answer = Answer { cluster_id: 7, is_new: true, lists_this_member: false, knows_this_member: false };
    const OLD: Answer = Answer { cluster_id: 7, is_new: false, lists_this_member: true, knows_this_member: false };

    fn verdict(members: usize, answers: &[Answer]) -> Verdict {
        judge(7, members, &(2..).zip(answers.iter().copied()).collect())
    }

    #[test]
    fn new_members_form_a_cluster_as_soon_as_they_are_a_majority() {
        assert_eq!(verdict(1, &[]), Verdict::TakePart);
        assert_eq!(verdict(2, &[]), Verdict::Wait);
        assert_eq!(verdict(2, &[NEW]), Verdict::TakePart);
        assert_eq!(verdict(3, &[]), Verdict::Wait);
        assert_eq!(verdict(3, &[NEW]), Verdict::TakePart);
        assert_eq!(verdict(5, &[NEW]), Verdict::Wait);
        assert_eq!(verdict(5, &[NEW, NEW]), Verdict::TakePart);
    }

    #[test]
    fn a_late_member_needs_the_word_of_all_that_could_know_it() {
        assert_eq!(verdict(3, &[OLD]), Verdict::Wait, "the other one may have had a quorum with it");
        assert_eq!(verdict(3, &[OLD, OLD]), Verdict::TakePart);
        assert_eq!(verdict(5, &[OLD, OLD]), Verdict::Wait);
        assert_eq!(verdict(5, &[OLD, OLD, OLD]), Verdict::TakePart);
    }

    #[test]
    fn whoever_has_been_there_is_refused() {
        let knows = Answer { knows_this_member: true, ..OLD };
        assert!(matches!(verdict(3, &[NEW, knows]), Verdict::Refuse(why) if why.contains("replace")));
        let gone = Answer { lists_this_member: false, ..OLD };
        assert!(matches!(verdict(3, &[gone]), Verdict::Refuse(why) if why.contains("must be added")));
        let stranger = Answer { cluster_id: 8, ..NEW };
        assert!(matches!(verdict(3, &[stranger]), Verdict::Refuse(why) if why.contains("cluster 8")));
    }
}
