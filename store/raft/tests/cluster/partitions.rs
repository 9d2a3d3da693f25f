//! Members that reach only some of the others, or only slowly.

use std::time::Duration;

use keelstone_raft::{Limits, Timing};

use crate::harness::{Cluster, Member, eventually, pause};

/// Leaves the leader one of five members and cuts another member off. The three others are a quorum, but only with the
/// vote of the member that still hears the leader.
fn three_write_without(cluster: &Cluster, leader: u64) {
    let others: Vec<_> = cluster.up().filter(|member| member.id() != leader).collect();
    let [with_leader, one, two, alone] = others[..] else { panic!("there are five members") };
    let old = cluster.up().find(|member| member.id() == leader).unwrap();
    for (member, cut) in [(one, old), (two, old), (alone, old), (alone, with_leader), (alone, one), (alone, two)] {
        member.faults.cut_off([cut.port()]);
        cut.faults.cut_off([member.port()]);
    }
    cluster.put_surely(one.id(), "key", "value");
    assert_eq!(cluster.get(two.id(), "key").unwrap().as_deref(), Some("value"));
}

#[test]
fn a_leader_that_reaches_one_of_five_keeps_no_majority_from_electing_another() {
    let cluster = Cluster::start(5, Limits::default());
    three_write_without(&cluster, cluster.leader());
}

#[test]
fn the_one_member_that_hears_the_leader_may_have_a_longer_election_timeout() {
    let mut cluster = Cluster::start(5, Limits::default());
    let leader = cluster.leader();
    let patient = cluster.member(if leader == 1 { 2 } else { 1 });
    patient.crash();
    // Longer than measured pauses of the leader make any time-out.
    patient.config_mut().timing = Timing::new(Duration::from_secs(8), Duration::from_millis(100));
    patient.start();
    cluster.converge();
    // It tells its time-out in the answer to a heartbeat.
    pause(Duration::from_millis(500));
    three_write_without(&cluster, leader);
}

#[test]
fn a_leader_that_started_as_one_of_three_keeps_no_majority_of_five_from_electing_another() {
    let mut cluster = Cluster::start(3, Limits::default());
    for _ in 0..2 {
        let joining = cluster.add_member();
        let info = cluster.info(joining);
        eventually("the new member votes", || {
            // On a busy machine the leader may change in between, so both steps are repeated. The first may be done already.
            let leader = cluster.up().find(|member| member.node().status().is_leader());
            let Some(node) = leader.map(Member::node) else { return false };
            let _ = cluster.run(node.add_learner(joining, info.clone()));
            cluster.run(node.change_voters(1..=joining)).is_ok()
        });
    }
    cluster.converge();
    let mut leader = 0;
    eventually("one of the first three members leads", || {
        leader = cluster.leader();
        if leader > 3 {
            let node = cluster.member(leader).node();
            // The next round shows whether it worked.
            let _ = cluster.run(node.transfer_leader(1));
        }
        leader <= 3
    });
    three_write_without(&cluster, leader);
}

#[test]
fn members_that_are_farther_apart_than_their_lease_take_writes_and_renew_leases() {
    let cluster = Cluster::start(3, Limits::default());
    let leader = cluster.leader();
    cluster.up().for_each(|member| member.faults.slow_links(Duration::from_millis(400)));
    // The leader's lease from before ends.
    pause(Duration::from_secs(1));
    cluster.put_surely(leader, "key", "value");
    for member in cluster.up() {
        eventually("it answers a keep-alive", || cluster.run(member.node().lease_keep_alive(7)).is_ok());
    }
}

/// The virtual IP relies on this: two members that both think they lead would fight over it.
#[test]
fn on_slow_links_all_hear_the_leader_until_it_is_cut_off() {
    let cluster = Cluster::start(3, Limits::default());
    cluster.up().for_each(|member| member.faults.slow_links(Duration::from_millis(300)));
    cluster.put_surely(1, "key", "value");
    eventually("all hear the leader", || cluster.up().all(|member| member.node().hears_leader()));
    let leader = cluster.leader();
    let (old, others): (Vec<_>, Vec<_>) = cluster.up().partition(|member| member.id() == leader);
    for other in &others {
        other.faults.cut_off([old[0].port()]);
        old[0].faults.cut_off([other.port()]);
    }
    eventually("the old leader misses its quorum", || !old[0].node().hears_leader());
}

#[test]
fn a_leader_behind_a_slow_link_is_replaced() {
    let mut cluster = Cluster::start(3, Limits::default());
    cluster.put_surely(1, "key", "before");
    cluster.converge();
    let leader = cluster.leader();
    cluster.member(leader).faults.slow_links(Duration::from_millis(300));
    eventually("another member leads", || {
        cluster.up().any(|one| one.id() != leader && one.node().status().is_leader())
    });
    cluster.put_surely(leader % 3 + 1, "key", "value");
}
