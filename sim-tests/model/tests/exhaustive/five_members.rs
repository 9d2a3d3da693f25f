//! A limit that docs/guides/members.md names: with five members, a copy needs the answers of only three.

use keelstone_model::{
    Rules,
    store::{Bounds, Entry, Report, Step, Store, TWO_LEADERS, Vote, raft, starts},
    trace::Replay,
};

#[test]
fn a_copy_votes_twice_if_it_cannot_reach_the_candidate_that_has_its_vote() {
    let spec = Store::new(Rules::default(), 5);
    let mut replay = Replay::new(spec.clone(), spec.running(Bounds::default()));
    let log = Entry { term: 1, index: 1 };
    let grant = |voter, node| Step::Raft(voter, raft::Step::Grant(Vote { term: 2, node }, log));
    let copy = |step| Step::Start(3, step);
    let report = Report { term: 1, log, is_reliable: true, is_new: false };
    let round = [1, 4, 5].map(|from| copy(starts::Step::Hear(from, report)));

    let mut steps = vec![Step::Raft(2, raft::Step::Stand(2)), grant(3, 2)];
    steps.push(copy(starts::Step::Boot(Vote { term: 1, node: 1 }, log)));
    for _ in 0..2 {
        steps.extend(round.iter().cloned().chain([copy(starts::Step::Conclude)]));
    }
    steps.extend([copy(starts::Step::Resume(log)), Step::Raft(4, raft::Step::Stand(2)), grant(3, 4), grant(5, 4)]);
    steps.extend([Step::Raft(4, raft::Step::Win), grant(1, 2)]);
    steps.into_iter().try_for_each(|step| replay.take(step)).unwrap();
    assert!(replay.take(Step::Raft(2, raft::Step::Win)).unwrap_err().story.starts_with(TWO_LEADERS));
}
