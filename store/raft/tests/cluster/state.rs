//! States that differ: found, quarantined, repaired.

use std::time::Duration;

use keelstone_env::fault::Point;
use keelstone_etcd_api::{
    ApiError,
    pb::{self, alarm_request::AlarmAction},
};
use keelstone_mvcc::{Command, Entry, Mvcc, Op, Payload};
use keelstone_raft::{Limits, MemberChange};

use crate::harness::{Cluster, eventually, local_get, pause, short_log};

fn corrupt(id: u64) -> pb::AlarmMember {
    pb::AlarmMember { member_id: id, alarm: pb::AlarmType::Corrupt.into() }
}

/// Makes a member take something for the next entry that the log does not have there.
fn plant(cluster: &mut Cluster, id: u64, key: &str) {
    let mvcc = cluster.member(id).mvcc();
    let applied = mvcc.applied();
    let put = pb::PutRequest { key: key.to_owned().into(), value: "wrong".into(), ..Default::default() };
    let command = Command { caller: None, proposer_term: 1, op: Some(Op::Put(put)) };
    let entry = Entry { index: applied.index + 1, term: 1, log_id: applied.log_id, payload: Payload::Command(command) };
    mvcc.apply(vec![entry]).unwrap()[0].as_ref().unwrap();
}

fn found_and_repaired(planted_on_leader: bool) {
    let mut cluster = Cluster::start(3, Limits::default());
    let damaged = if planted_on_leader { cluster.leader() } else { cluster.follower() };
    for at in 0..20 {
        cluster.put_surely(damaged, &format!("key {at}"), "x");
    }
    cluster.converge();
    plant(&mut cluster, damaged, "key 3");
    let other = (1..=3).find(|id| *id != damaged).unwrap();
    // A leader that skips it has no answer of its own.
    let put = pb::PutRequest { key: "key 4".into(), value: "y".into(), ..Default::default() };
    let node = cluster.member(other).node();
    let _ = cluster.run(node.propose(Op::Put(put)));
    drop(node);
    let mvcc = cluster.member(damaged).mvcc();
    // It may be over between two looks: only a member with the alarm is repaired.
    let is_repaired = || local_get(&mvcc, "key 3").as_deref() == Some("x");
    eventually("the alarm is raised", || mvcc.alarms().contains(&corrupt(damaged)) || is_repaired());
    // The others go on meanwhile.
    cluster.put_surely(other, "key 5", "y");
    eventually("the alarm is taken back", || cluster.up().all(|member| member.mvcc().alarms().is_empty()));
    cluster.put_surely(other, "key 6", "y");
    cluster.converge();
    assert_eq!(local_get(&mvcc, "key 3").as_deref(), Some("x"));
    assert_eq!(local_get(&mvcc, "key 4").as_deref(), Some("y"));
    // The repaired state survives a crash.
    cluster.member(damaged).crash();
    cluster.put_surely(other, "key 7", "y");
    cluster.member(damaged).start();
    assert_eq!(cluster.get(damaged, "key 7").unwrap().as_deref(), Some("y"));
    cluster.converge();
}

#[test]
fn a_follower_that_differs_is_repaired() {
    found_and_repaired(false);
}

#[test]
fn a_leader_that_differs_is_repaired_by_the_others() {
    found_and_repaired(true);
}

#[test]
fn a_member_is_repaired_although_a_rolled_back_majority_uses_its_term_again() {
    let mut cluster = Cluster::start(3, Limits::default());
    let first = cluster.leader();
    let (behind, ahead) = (first % 3 + 1, (first + 1) % 3 + 1);
    cluster.put_surely(first, "key", "on all");
    cluster.converge();
    cluster.member(behind).crash();
    cluster.put_surely(first, "key", "on two");
    cluster.member(first).crash();
    let roll_back = cluster.member(behind).disk_snapshot();
    // Each time only the longer log can win the next term.
    cluster.member(behind).start();
    (0..5).for_each(|_| _ = cluster.put_surely(ahead, "key", "rolled back"));
    cluster.member(ahead).crash();
    cluster.member(behind).crash();
    roll_back();
    cluster.member(first).start();
    cluster.member(behind).start();
    (0..10).for_each(|_| _ = cluster.put_surely(first, "key", "new"));
    cluster.member(ahead).start();
    let mvcc = cluster.member(ahead).mvcc();
    eventually("it takes entries again", || local_get(&mvcc, "key").as_deref() == Some("new"));
    cluster.converge();
}

const LOST: &str = "a value on a block that rots";

/// A cluster in which one member has lost the first version of a key on its disk. Newer ones may be in memory.
fn with_damage(on_leader: bool) -> (Cluster, u64, pb::RangeRequest) {
    let mut cluster = Cluster::start(3, Limits::default());
    let damaged = if on_leader { cluster.leader() } else { cluster.follower() };
    let revision = cluster.put_surely(damaged, "key", LOST);
    cluster.put_surely(damaged, "key", "newer");
    cluster.converge();
    if on_leader {
        // A leader hands over first, to one that is there.
        let dead = (1..=3).find(|id| *id != damaged).unwrap();
        cluster.member(dead).crash();
    }
    for member in cluster.up() {
        // Long enough for the alarm to be seen.
        member.faults.pause_at(Point::SnapshotChunk, Duration::from_millis(200));
    }
    cluster.member(damaged).damage(LOST);
    (cluster, damaged, pb::RangeRequest { key: "key".into(), revision, ..Default::default() })
}

fn is_repaired_after(mut cluster: Cluster, damaged: u64, lost: &pb::RangeRequest) {
    let whole = cluster.up().find(|member| member.id() != damaged).unwrap().mvcc();
    eventually("it says that it is damaged", || whole.alarms().contains(&corrupt(damaged)));
    let mvcc = cluster.member(damaged).mvcc();
    eventually("the alarm is taken back", || whole.alarms().is_empty() && mvcc.alarms().is_empty());
    assert_eq!(read(&mvcc, lost).unwrap(), LOST);
    drop((whole, mvcc));
    for id in 1..=3 {
        if !cluster.member(id).is_up() {
            cluster.member(id).start();
        }
    }
    cluster.put_surely(damaged, "later", "x");
    cluster.converge();
}

fn read(mvcc: &Mvcc, request: &pb::RangeRequest) -> Result<String, ApiError> {
    let found = mvcc.range(request)?.kvs.remove(0);
    Ok(String::from_utf8(found.value.to_vec()).unwrap())
}

#[test]
fn a_member_that_reads_damaged_data_replaces_its_state() {
    for on_leader in [false, true] {
        let (mut cluster, damaged, lost) = with_damage(on_leader);
        assert_eq!(read(&cluster.member(damaged).mvcc(), &lost), Err(ApiError::Corrupt));
        is_repaired_after(cluster, damaged, &lost);
    }
}

#[test]
fn a_member_that_needs_damaged_data_to_go_on_replaces_its_state() {
    for on_leader in [false, true] {
        let (cluster, damaged, lost) = with_damage(on_leader);
        let through = cluster.up().find(|member| member.id() != damaged).unwrap().node();
        let read = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(lost.clone())) };
        let answer =
            cluster.run(through.propose(Op::Txn(pb::TxnRequest { success: vec![read], ..Default::default() })));
        assert_eq!(answer.is_err(), on_leader, "{answer:?}");
        is_repaired_after(cluster, damaged, &lost);
    }
}

#[test]
fn a_leader_whose_state_is_in_doubt_gives_it_to_nobody() {
    let mut cluster = Cluster::start(1, short_log());
    cluster.fill_log(1);
    let node = cluster.member(1).node();
    let set_alarm = |cluster: &Cluster, action: AlarmAction| {
        let alarm = pb::AlarmType::Corrupt.into();
        let request = pb::AlarmRequest { action: action.into(), member_id: 1, alarm };
        cluster.run(node.propose(Op::Alarm(request))).unwrap();
    };
    set_alarm(&cluster, AlarmAction::Activate);
    // There is nobody to lead in its place, nor to take another state from.
    let joined = cluster.join(1);
    let mvcc = cluster.member(joined).mvcc();
    pause(Duration::from_secs(1));
    assert_eq!(local_get(&mvcc, "key"), None);
    set_alarm(&cluster, AlarmAction::Deactivate);
    eventually("it gets the state", || local_get(&mvcc, "key").as_deref() == Some("199"));
}

/// A cluster, a member that has crashed and whose log no longer begins with the first entry, and the leader.
fn with_one_away() -> (Cluster, u64, u64) {
    let mut cluster = Cluster::start(3, short_log());
    let lost = cluster.follower();
    cluster.fill_log(lost);
    cluster.member(lost).crash();
    let through = cluster.leader();
    (cluster, lost, through)
}

#[test]
fn a_member_without_its_database_takes_another_members() {
    let (mut cluster, lost, through) = with_one_away();
    cluster.put_surely(through, "key", "while it is away");
    cluster.member(lost).lose_state();
    // It starts when it has a state.
    cluster.member(lost).start();
    let mvcc = cluster.member(lost).mvcc();
    assert!(local_get(&mvcc, "key").is_some());
    cluster.converge();
    assert_eq!(local_get(&mvcc, "key").as_deref(), Some("while it is away"));
    drop(mvcc);
    // It votes: with another one away it is needed.
    let other = (1..=3).find(|id| *id != lost && *id != through).unwrap();
    cluster.member(other).crash();
    cluster.put_surely(lost, "key", "later");
}

#[test]
fn a_member_without_its_database_learns_that_it_was_removed() {
    let (mut cluster, lost, through) = with_one_away();
    let node = cluster.member(through).node();
    eventually("its silence is noticed", || {
        cluster.run(node.change_members(MemberChange::Remove { id: lost })).is_ok()
    });
    cluster.member(lost).lose_state();
    let refused = cluster.member(lost).try_start().unwrap_err();
    assert!(refused.contains("removed this member"), "{refused}");
}

#[test]
fn a_member_that_is_alone_says_that_it_lacks_its_database() {
    let mut cluster = Cluster::start(1, short_log());
    cluster.fill_log(1);
    cluster.member(1).crash();
    cluster.member(1).lose_state();
    let refused = cluster.member(1).try_start().unwrap_err();
    assert!(refused.contains("no other member"), "{refused}");
}
