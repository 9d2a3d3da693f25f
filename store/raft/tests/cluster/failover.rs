//! Members that die, fall silent or stop in order, and faults that must not pass for that.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use keelstone_env::fault::Point;
use keelstone_etcd_api::pb;
use keelstone_mvcc::Op;
use keelstone_raft::{Limits, MemberChange, RaftError, Timing};
use tokio::{task::JoinHandle, time::Instant};

use crate::harness::{Cluster, Member, eventually, pause};

/// With this election time-out the timers need 3.3 s for an election, and silence counts after 6.6 s.
const SLOW_ELECTION: Duration = Duration::from_secs(4);
/// Leaves a busy machine room, and is still too short for those timers.
const WITHOUT_TIMERS: Duration = Duration::from_secs(3);

fn with_slow_timers(size: u64) -> Cluster {
    let cluster =
        Cluster::start_with(size, |config| config.timing = Timing::new(SLOW_ELECTION, config.timing.heartbeat));
    write_through_all(&cluster);
    cluster
}

/// Afterwards all members take part and have their connections.
fn write_through_all(cluster: &Cluster) {
    cluster.leader();
    cluster.up().for_each(|member| _ = cluster.put_surely(member.id(), "key", "value"));
}

fn others(cluster: &Cluster, but: u64) -> Vec<&Member> {
    cluster.up().filter(|member| member.id() != but).collect()
}

/// Each other member waits for the end of `id`; the task's result is the time at which its wait ended.
fn await_end(cluster: &Cluster, id: u64) -> Vec<JoinHandle<Instant>> {
    let wait = |member: &Member| {
        let node = member.node();
        member.spawn(async move {
            node.wait_gone(id).await;
            Instant::now()
        })
    };
    others(cluster, id).into_iter().map(wait).collect()
}

/// When the wait of the leader ended; those of the followers must go on.
fn end_noticed(cluster: &Cluster, waits: Vec<JoinHandle<Instant>>) -> Instant {
    eventually("the leader notices the end", || waits.iter().any(JoinHandle::is_finished));
    let mut ended: Vec<_> = waits.into_iter().filter(JoinHandle::is_finished).collect();
    assert_eq!(ended.len(), 1, "a follower has reported the end too");
    cluster.run(ended.remove(0)).unwrap()
}

fn put_op(key: String) -> Op {
    Op::Put(pb::PutRequest { key: key.into(), value: "x".into(), ..Default::default() })
}

#[test]
fn a_killed_leader_is_replaced_and_reported_without_a_time_out() {
    for size in [3, 5] {
        let mut cluster = with_slow_timers(size);
        let (leader, survivor) = (cluster.leader(), cluster.follower());
        let waits = await_end(&cluster, leader);
        let killed = Instant::now();
        cluster.member(leader).crash();
        cluster.put_surely(survivor, "after", "x");
        let (written, reported) = (killed.elapsed(), end_noticed(&cluster, waits) - killed);
        println!("{size} members, leader killed: written after {written:?}, reported after {reported:?}");
        assert!(written.max(reported) < WITHOUT_TIMERS, "written after {written:?}, reported after {reported:?}");
    }
}

/// On a busy machine, answers of witnesses come late, so two members take themselves for the best candidate.
#[test]
fn a_split_vote_after_a_kill_is_repeated_without_a_time_out() {
    let mut cluster = with_slow_timers(5);
    let leader = cluster.leader();
    let [first, second, _, last] = others(&cluster, leader)[..] else { panic!("four members follow") };
    // The second hears nothing of the first. The third votes for the first, and the last for the second.
    second.faults.cut_off([first.port()]);
    first.faults.cut_off([last.port()]);
    first.faults.pause_at(Point::PeerVote, Duration::from_millis(100));
    second.faults.pause_at(Point::PeerVote, Duration::from_millis(150));
    assert_replaced_without_timers(&mut cluster, leader);
}

#[test]
fn a_killed_leader_is_replaced_without_a_time_out_although_the_best_candidate_does_not_stand() {
    let mut cluster = with_slow_timers(5);
    let leader = cluster.leader();
    let [best, rest @ ..] = &others(&cluster, leader)[..] else { panic!("four members follow") };
    best.faults.cut_off(rest.iter().map(|member| member.port()));
    assert_replaced_without_timers(&mut cluster, leader);
}

fn assert_replaced_without_timers(cluster: &mut Cluster, leader: u64) {
    let killed = Instant::now();
    cluster.member(leader).crash();
    eventually("another member leads", || cluster.up().any(|member| member.node().status().is_leader()));
    assert!(killed.elapsed() < WITHOUT_TIMERS, "elected after {:?}", killed.elapsed());
}

#[test]
fn a_killed_follower_is_reported_without_a_time_out() {
    let mut cluster = with_slow_timers(3);
    let follower = cluster.follower();
    let waits = await_end(&cluster, follower);
    pause(Duration::from_millis(200));
    let killed = Instant::now();
    cluster.member(follower).crash();
    let reported = end_noticed(&cluster, waits) - killed;
    println!("follower killed: reported after {reported:?}");
    assert!(reported < WITHOUT_TIMERS, "{reported:?}");
}

#[test]
fn a_frozen_member_is_reported_after_a_second_whether_it_led_or_followed() {
    for (role, choose) in [("leader", Cluster::leader as fn(&Cluster) -> u64), ("follower", Cluster::follower)] {
        let mut cluster = Cluster::start(3, Limits::default());
        write_through_all(&cluster);
        let victim = choose(&cluster);
        let waits = await_end(&cluster, victim);
        let frozen = Instant::now();
        cluster.member(victim).freeze();
        let reported = end_noticed(&cluster, waits) - frozen;
        println!("{role} frozen: reported after {reported:?}");
        assert!((Duration::from_millis(700)..Duration::from_secs(3)).contains(&reported), "{role}: {reported:?}");
    }
}

#[test]
fn a_removed_member_is_reported_although_it_answers() {
    let mut cluster = with_slow_timers(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let (waits, node) = (await_end(&cluster, follower), cluster.member(leader).node());
    eventually("the member is removed", || {
        cluster.run(node.change_members(MemberChange::Remove { id: follower })).is_ok()
    });
    end_noticed(&cluster, waits);
}

#[test]
fn a_port_that_refuses_one_member_neither_ends_the_term_nor_is_reported() {
    let mut cluster = with_slow_timers(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let term = cluster.member(leader).node().status().term;
    let waits: Vec<_> = (1..=3).flat_map(|id| await_end(&cluster, id)).collect();
    for (from, to) in [(follower, leader), (leader, follower)] {
        let port = cluster.member(to).port();
        cluster.member(from).faults.refuse(port);
        // A connection that is idle notices the fault with its next heartbeat.
        pause(Duration::from_secs(1));
    }
    assert!(cluster.up().all(|member| member.node().status().term == term), "there was an election");
    assert!(!waits.iter().any(JoinHandle::is_finished), "a member was reported gone");
}

#[test]
fn neither_a_hand_over_nor_a_cut_link_nor_a_slow_disk_gets_a_member_reported() {
    let mut cluster = Cluster::start(3, Limits::default());
    write_through_all(&cluster);
    let waits: Vec<_> = (1..=3).flat_map(|id| await_end(&cluster, id)).collect();
    let (old, new) = (cluster.leader(), cluster.follower());
    let node = cluster.member(old).node();
    // It fails if a busy machine has changed the leader already, which serves as well.
    let _ = cluster.run(node.transfer_leader(new));
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let port = cluster.member(follower).port();
    cluster.member(leader).faults.cut_off([port]);
    pause(Duration::from_millis(1_500));
    cluster.member(6 - leader - follower).faults.slow_disk(Duration::from_millis(1_500));
    // Only there to make the slow disk work.
    let _ = cluster.put(leader, "key", "value");
    assert!(!waits.iter().any(JoinHandle::is_finished), "a member was reported gone");
}

#[test]
fn calls_to_a_frozen_leader_end_when_its_successor_is_known() {
    let mut cluster = Cluster::start(3, Limits::default());
    write_through_all(&cluster);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let node = cluster.member(follower).node();
    cluster.member(leader).freeze();
    let (writer, reader) = (node.clone(), node.clone());
    let write = cluster.spawn(async move { writer.propose(put_op("key".into())).await });
    let read = cluster.spawn(async move { reader.read_index().await });
    eventually("another member leads", || node.status().leader.is_some_and(|new| new != leader));
    let elected = Instant::now();
    assert!(matches!(cluster.run(write).unwrap(), Err(RaftError::Unknown(why)) if why.contains("was replaced")));
    cluster.run(read).unwrap().unwrap();
    println!("calls to the frozen leader ended {:?} after the election", elected.elapsed());
    assert!(elected.elapsed() < Duration::from_secs(1), "{:?}", elected.elapsed());
}

/// Writers on one member that never retry.
struct Writers {
    stopped: Arc<AtomicBool>,
    /// Each ends with its slowest write, or its first error.
    tasks: Vec<JoinHandle<Result<Duration, RaftError>>>,
}

impl Writers {
    fn start(cluster: &Cluster, member: &Member) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let start = |writer| {
            let (node, stopped, key) = (member.node(), Arc::clone(&stopped), format!("{} {writer}", member.id()));
            cluster.spawn(async move {
                let mut slowest = Duration::ZERO;
                while !stopped.load(Ordering::Relaxed) {
                    let began = Instant::now();
                    node.propose(put_op(key.clone())).await?;
                    slowest = slowest.max(began.elapsed());
                }
                Ok(slowest)
            })
        };
        Self { tasks: (0..3).map(start).collect(), stopped }
    }

    fn stop(self, cluster: &Cluster) -> Duration {
        self.stopped.store(true, Ordering::Relaxed);
        self.tasks.into_iter().map(|task| cluster.run(task).unwrap().expect("no write fails")).max().unwrap()
    }
}

fn prepare_shutdown(cluster: &mut Cluster, id: u64) {
    let node = cluster.member(id).node();
    let prepared = cluster.member(id).spawn(async move { node.prepare_shutdown().await });
    cluster.run(prepared).unwrap();
}

#[test]
fn members_that_are_restarted_in_turn_fail_no_write() {
    let mut cluster = with_slow_timers(3);
    // Each member once, and then whichever leads.
    for id in [Some(1), Some(2), Some(3), None, None] {
        let id = id.unwrap_or_else(|| cluster.leader());
        let own = Writers::start(&cluster, cluster.up().find(|member| member.id() == id).unwrap());
        let rest: Vec<_> = others(&cluster, id).into_iter().map(|member| Writers::start(&cluster, member)).collect();
        pause(Duration::from_millis(50));
        prepare_shutdown(&mut cluster, id);
        assert_ne!(cluster.leader(), id);
        let slowest_own = own.stop(&cluster);
        let node = cluster.member(id).node();
        cluster.run(async move { node.shutdown().await });
        cluster.member(id).crash();
        cluster.member(id).start();
        eventually("the member has caught up", || cluster.get(id, "key").is_ok());
        let slowest = rest.into_iter().map(|writers| writers.stop(&cluster)).fold(slowest_own, Duration::max);
        println!("restart of member {id}: the slowest write took {slowest:?}");
        assert!(slowest < WITHOUT_TIMERS, "{slowest:?}");
    }
}

#[test]
fn a_leader_that_stops_answers_what_was_forwarded_to_it() {
    let mut cluster = with_slow_timers(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let (node, faults) = (cluster.member(follower).node(), cluster.member(leader).faults.clone());
    faults.pause_at(Point::ApplyBatch, Duration::from_millis(200));
    let write = cluster.spawn(async move { node.propose(put_op("key".into())).await });
    eventually("the leader has the write", || faults.has_paused_at(Point::ApplyBatch));
    prepare_shutdown(&mut cluster, leader);
    // The peer listener of a server leaves the last answers this time too.
    pause(Duration::from_millis(50));
    cluster.member(leader).crash();
    cluster.run(write).unwrap().unwrap();
}

#[test]
fn members_that_stop_are_not_made_leaders() {
    let mut cluster = with_slow_timers(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let last = 6 - leader - follower;
    for id in [follower, leader, last] {
        prepare_shutdown(&mut cluster, id);
    }
    assert_eq!(cluster.leader(), last, "the last one finds no successor");
    cluster.put(follower, "key", "value").unwrap();
    cluster.member(last).crash();
    pause(SLOW_ELECTION + Duration::from_millis(300));
    assert!(cluster.up().all(|member| !member.node().status().is_leader()));
}
