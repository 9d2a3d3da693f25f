//! Written traces for the parts of the validation whose planted bugs take long to simulate.

use keelstone_checkers::{
    Event as LogEvent, Violation,
    fence::{FencedWrite, Trace},
    objects::Change,
};
use keelstone_model::{
    Rule,
    trace::{Coverage, check_leases, check_members},
};
use keelstone_raft::model::{
    Entry, Lineage, Testimony, Vote,
    trace::{Event, Process, record},
};
use serde_json::json;

const ORIGIN: Entry = Entry { term: 0, index: 0 };

/// Validates the events of the members 1 to 3, which have started and take part.
fn members(events: Vec<(usize, Event)>) -> Result<Coverage, Violation> {
    let ((), trace) = record(|| {
        let started =
            |member| Event::Started { cluster: 1, member, vote: Vote::default(), log: ORIGIN, is_restored: false };
        let processes = [1, 2, 3].map(|member| Process::begin(|| started(member)));
        for process in processes {
            process.did(|| Event::Voters(vec![[1, 2, 3].into()]));
            process.did(|| Event::TakesPart);
        }
        events.into_iter().for_each(|(member, event)| processes[member - 1].did(|| event));
    });
    check_members(&trace, false)
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(verdict: Result<T, Violation>, demand: &str) {
    let story = verdict.unwrap_err().story;
    assert!(story.starts_with(&format!("the model demands that {demand}")), "{story}");
}

#[test]
fn a_grant_counts_although_it_is_reported_after_the_next_vote() {
    let vote = |term, node| Vote { term, node };
    let voted = |term, node, has_won| Event::Voted { vote: vote(term, node), has_won };
    let granted = |node| Event::Granted { vote: vote(1, node), log: ORIGIN };
    let election = |node| {
        let votes = [(1, voted(1, 1, false)), (2, voted(1, 1, false)), (2, voted(2, 3, false))];
        members([&votes[..], &[(2, granted(node)), (1, voted(1, 1, true))]].concat())
    };
    assert_eq!(election(1).unwrap().cut_short, 0);
    assert_refused(election(3), "a member has one vote in a term");
}

#[test]
fn a_lone_or_invented_witness_is_refused() {
    let leader = Vote { term: 1, node: 1 };
    let said = Testimony { about: 1, is_refused: true, follows: Some(leader), log: ORIGIN, may_stand: true };
    let deposed = |spoke: &[usize], counted: &[u64]| {
        let deposes = Event::Deposes { leader, witnesses: counted.iter().map(|id| (*id, said)).collect() };
        members(spoke.iter().map(|id| (*id, Event::Testified(said))).chain([(2, deposes)]).collect())
    };
    deposed(&[2, 3], &[2, 3]).unwrap();
    assert_refused(deposed(&[2, 3], &[2]), Rule::WitnessQuorum.text());
    assert_refused(deposed(&[2], &[2, 3]), "each witness has given this answer");
}

#[test]
fn a_restore_that_ignores_its_clock_or_leaves_the_old_cluster_running_is_refused() {
    let restored = |start| members(vec![(1, Event::Restored { known: 7, unix_ms: 1_800_000_000_000, start })]);
    restored(1_800_000_000_000_000).unwrap();
    assert_refused(restored(1_000_000_007), "a restore starts above its clock");

    let (own, other) =
        (Lineage { cluster: 1, ..Lineage::default() }, Lineage { cluster: 2, predecessors: vec![1], epoch: 9 });
    let met = |stops| members(vec![(1, Event::Met { own: own.clone(), other: other.clone(), stops })]);
    met(true).unwrap();
    assert_refused(met(false), "a member stops exactly if");
}

/// The Lease has these holders, epochs and annotations at the revisions 10, 20 and so on.
fn leases(lease: &[(&str, u64, &str)], write: (i64, &str), taken_early: &str) -> Result<u64, Violation> {
    let change = |((holder, epoch, token), at): (&(&str, u64, &str), i64)| Change {
        revision: 10 * at,
        resource: "leases".into(),
        name: "kube-system/l".into(),
        object: Some(json!({
            "metadata": {"annotations": {"keelstone.io/fence": token}},
            "spec": {"holderIdentity": holder, "leaseTransitions": epoch},
        })),
    };
    let (revision, token) = write;
    let writes = [FencedWrite { lease: "kube-system/l".into(), token: token.into(), trace: Trace::Revision(revision) }];
    let (log, changes) = ([LogEvent { revision, key: "k".into(), value: None }], lease.iter().zip(1..).map(change));
    check_leases(&writes, &log, &Vec::from_iter(changes), &[("l".to_owned(), taken_early.to_owned())].into())
}

#[test]
fn a_late_write_or_an_early_take_over_without_a_fence_is_refused() {
    let terms = [("a", 0, "0 0 1 a"), ("a", 0, "0 1 1 a"), ("stranger", 1, "0 1 1 a"), ("b", 2, "2 0 2 b")];
    assert_eq!(leases(&terms, (15, "0 0 1 a"), "a"), Ok(8));
    assert_refused(leases(&terms, (25, "0 0 1 a"), "a"), Rule::BarrierIsCompared.text());
    assert_refused(leases(&terms, (35, "0 1 1 a"), "a"), "a write carries a token of the Lease's term");
    assert_refused(leases(&terms, (15, "0 0 1 a"), "stranger"), Rule::OnlyFencedEarly.text());
    assert_refused(leases(&[terms[0], ("b", 0, "0 0 2 b")], (15, "0 0 1 a"), ""), Rule::NewEpoch.text());
}
