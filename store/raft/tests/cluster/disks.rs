//! Members whose disks are slow or full or lose writes, and the folder that a member makes on its disk.

use std::{sync::Arc, time::Duration};

use keelstone_env::Env;
use keelstone_etcd_api::ApiError;
use keelstone_raft::{Limits, RaftError, Timing, constants::FEATURE_LEVEL, lock_data_dir};

use crate::{
    faults::Faults,
    harness::{Cluster, Member, eventually, local_get},
};

#[test]
fn a_leader_whose_disk_is_slow_hands_over() {
    let mut cluster = Cluster::start(3, Limits::default());
    let slow = cluster.leader();
    let other = cluster.follower();
    cluster.put_surely(other, "before", "x");
    cluster.member(slow).faults.slow_disk(Duration::from_millis(1_500));
    let node = cluster.member(other).node();
    eventually("another leads", || {
        // Whether it succeeds or not: there must be something to write.
        let _ = cluster.put(other, "meanwhile", "x");
        node.status().leader.is_some_and(|leader| leader != slow)
    });
    for at in 0..50 {
        cluster.put_surely(other, &format!("after {at}"), "x");
    }
    assert_ne!(node.status().leader, Some(slow), "its disk is still slow");
    cluster.member(slow).faults.slow_disk(Duration::ZERO);
    cluster.converge();
}

/// A vote counts only once it is on the voter's disk, and nobody has measured these disks before the election.
#[test]
fn members_whose_disks_are_slow_elect_a_leader() {
    let mut cluster = Cluster::start(3, Limits::default());
    let (leader, other) = (cluster.leader(), cluster.follower());
    cluster.put_surely(other, "before", "x");
    cluster.members.iter().for_each(|member| member.faults.slow_disk(Duration::from_millis(500)));
    cluster.member(leader).crash();
    // No write succeeds before the two others have elected a leader.
    cluster.put_surely(other, "after", "y");
    let (node, mvcc) = (cluster.member(other).node(), cluster.member(other).mvcc());
    eventually("it has both writes", || ["before", "after"].iter().all(|key| local_get(&mvcc, key).is_some()));
    eventually("its time-outs follow the disks", || node.pace().election_timeout >= Duration::from_millis(1_500));
}

#[test]
fn a_leader_keeps_its_place_when_all_disks_are_slow() {
    // Long enough that a busy machine causes no election.
    let timing = Timing::new(Duration::from_secs(2), Timing::default().heartbeat);
    let mut cluster = Cluster::start_with(3, |config| config.timing = timing);
    let leader = cluster.leader();
    let node = cluster.member(leader).node();
    // A write in progress while the disks become slow would find only some of them slow.
    eventually("all members have published their levels", || node.status().feature_level == FEATURE_LEVEL);
    cluster.put_surely(leader, "before", "x");
    cluster.converge();
    let term = node.status().term;
    cluster.members.iter().for_each(|member| member.faults.slow_disk(Duration::from_millis(1_500)));
    cluster.put_surely(leader, "slow", "y");
    assert_eq!(node.status().term, term);
}

#[test]
fn a_follower_whose_disk_lost_the_end_of_its_log_gets_it_again_from_the_same_leader() {
    let mut cluster = Cluster::start(3, Limits::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.put_surely(leader, "before", "x");
    cluster.converge();
    let (env, segment) = (Env::os(), cluster.member(follower).wal_dir().join("0000000000000001.wal"));
    let older = env.disk().read(&segment).unwrap();
    for at in 0..20 {
        cluster.put_surely(leader, &format!("lost {at}"), "x");
    }
    cluster.converge();
    cluster.member(follower).crash();
    env.disk().write_atomically(&segment, &older).unwrap();
    cluster.member(follower).start();
    cluster.converge();
    assert_eq!(cluster.get(follower, "lost 19").unwrap().as_deref(), Some("x"));
}

#[test]
fn a_leader_whose_state_has_no_space_hands_over() {
    let mut cluster = Cluster::start(3, Limits::default());
    let first = cluster.leader();
    cluster.put_surely(first, "before", "x");
    let faults = cluster.member(first).faults.clone();
    faults.fill_state(true);
    let other = cluster.up().map(Member::id).find(|id| *id != first).unwrap();
    cluster.put_surely(other, "meanwhile", "y");
    assert_eq!(cluster.get(other, "meanwhile").unwrap().as_deref(), Some("y"));
    faults.fill_state(false);
    cluster.converge();
}

#[test]
fn a_single_member_whose_state_has_no_space_refuses_writes_until_it_has_some() {
    let mut cluster = Cluster::start(1, Limits::default());
    assert_eq!(cluster.leader(), 1);
    cluster.put_surely(1, "before", "x");
    let faults = cluster.member(1).faults.clone();
    faults.fill_state(true);
    let refused = cluster.put(1, "refused", "y");
    faults.fill_state(false);
    assert!(matches!(refused, Err(RaftError::Api(ApiError::NoSpace))), "{refused:?}");
    cluster.put_surely(1, "after", "z");
    assert_eq!(cluster.get(1, "before").unwrap().as_deref(), Some("x"));
    assert_eq!(cluster.get(1, "refused").unwrap(), None);
}

#[tokio::test]
async fn the_names_of_new_data_folders_are_made_durable() {
    let (os, dir, faults) = (Env::os(), tempfile::tempdir().unwrap(), Faults::default());
    let env = os.with_file_hooks(Arc::new(faults.clone()));
    // The second time the folder is there, and nothing is synced.
    for _ in 0..2 {
        drop(lock_data_dir(&env, &dir.path().join("new/data")).await.unwrap());
        assert_eq!(faults.synced_folders(), [dir.path().join("new"), dir.path().to_owned()]);
    }
}

#[test]
fn a_disk_with_hooks_reads_a_file_that_claims_to_be_empty() {
    let env = Env::os().with_file_hooks(Arc::new(Faults::default()));
    assert_eq!(env.disk().read("/proc/sys/kernel/ostype".as_ref()).unwrap(), b"Linux\n");
}
