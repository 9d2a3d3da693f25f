//! The verdict on random clusters, compared with what is true of them.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_status::{constants::*, *};
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::json;

/// What is true of a master.
#[derive(Clone, Debug)]
struct Truth {
    presence: Presence,
    writes: Writes,
    is_ready: bool,
    has_slow_disk: bool,
    /// It finds its links to all others slow, which they have not noticed yet.
    is_distant: bool,
    clock_ms: i64,
    issuer: &'static str,
    encryption: &'static str,
    token_keys: &'static [&'static str],
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Presence {
    Current,
    /// Release 0.2.0, which reports none of the other facts.
    Older,
    Down,
    OutdatedCa,
    OtherCluster,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Writes {
    Succeed,
    Hang,
    Fail,
}

fn mostly<T: Clone + std::fmt::Debug + 'static>(usual: T, others: &[T]) -> impl Strategy<Value = T> + use<T> {
    prop_oneof![9 => Just(usual), 1 => select(others.to_vec())]
}

fn truth() -> impl Strategy<Value = Truth> {
    use Presence::*;
    let limit_ms = CLOCK_OFFSET_MS_MAX as i64;
    let facts = (
        mostly(Current, &[Older, Down, OutdatedCa, OtherCluster]),
        mostly(Writes::Succeed, &[Writes::Hang, Writes::Fail]),
        (mostly(true, &[false]), mostly(false, &[true]), mostly(false, &[true])),
        mostly(0, &[limit_ms, limit_ms + 1, -1, -3_600_000, i64::MIN]),
        mostly("a", &["b", "c"]),
        mostly("key 1", &["key 2"]),
        mostly::<&'static [&'static str]>(&["old", "new"], &[&["new", "old"], &["old"], &["new"]]),
    );
    facts.prop_map(
        |(presence, writes, (is_ready, has_slow_disk, is_distant), clock_ms, issuer, encryption, token_keys)| Truth {
            presence,
            writes,
            is_ready,
            has_slow_disk,
            is_distant,
            clock_ms,
            issuer,
            encryption,
            token_keys,
        },
    )
}

fn master(number: usize, truth: &Truth) -> Master {
    let waiting_ms = WRITE_WAIT_MS_MAX + u64::from(truth.writes == Writes::Hang);
    let others = (0..5).filter(|other| truth.is_distant && *other != number);
    let round_trips: BTreeMap<_, _> = others.map(|other| (format!("m{other}"), 300)).collect();
    let mut master = match truth.presence {
        Presence::Current => json!({"role": "follower", "clockOffsetMs": truth.clock_ms, "report": {
            "clusterId": "1", "notReady": (!truth.is_ready).then_some("cannot decrypt"), "tokenKeys": truth.token_keys,
            "writeTest": {"error": (truth.writes == Writes::Fail).then_some("no space"), "waitingMs": waiting_ms},
            "settings": {"service-account-issuer": truth.issuer, "encryption-provider-config": truth.encryption},
            "pace": {"slowSyncMs": truth.has_slow_disk.then_some(300), "slowRoundTripsMs": round_trips},
        }}),
        Presence::Older => json!({"role": "follower", "report": {"version": "0.2.0"}}),
        Presence::Down => json!({"error": "Connection refused"}),
        Presence::OutdatedCa => json!({"error": "invalid peer certificate: UnknownIssuer"}),
        Presence::OtherCluster => json!({"otherCluster": "2"}),
    };
    (master["name"], master["votes"]) = (json!(format!("m{number}")), json!(true));
    serde_json::from_value(master).unwrap()
}

fn status(cluster: &[Truth]) -> ClusterStatus {
    let masters: Vec<Master> = cluster.iter().enumerate().map(|(number, truth)| master(number, truth)).collect();
    let leader = masters.iter().find(|master| master.answers()).map(|master| master.name.clone());
    let observer = leader.clone().unwrap_or_default();
    ClusterStatus::of(Observation { observer, installation: Installation::Init, leader, masters })
}

fn current(cluster: &[Truth]) -> impl Iterator<Item = &Truth> {
    cluster.iter().filter(|truth| truth.presence == Presence::Current)
}

fn answering(cluster: &[Truth]) -> usize {
    cluster.iter().filter(|truth| matches!(truth.presence, Presence::Current | Presence::Older)).count()
}

fn is_healthy(cluster: &[Truth]) -> bool {
    let agree = |a: &Truth, b: &Truth| {
        (a.issuer, a.encryption) == (b.issuer, b.encryption)
            && a.clock_ms.abs_diff(b.clock_ms) <= CLOCK_OFFSET_MS_MAX
            && a.token_keys.contains(&b.token_keys[0])
    };
    let is_well = |a: &Truth| a.writes == Writes::Succeed && a.is_ready && current(cluster).all(|b| agree(a, b));
    let is_fast = |a: &Truth| !a.has_slow_disk && (!a.is_distant || cluster.len() == 1);
    answering(cluster) == cluster.len() && current(cluster).all(|a| is_well(a) && is_fast(a))
}

/// Does what the advice says, to the master that the problem names.
fn follow(problem: &Problem, cluster: &mut [Truth]) {
    let named = problem.master.strip_prefix('m').map(|number| number.parse::<usize>().unwrap());
    for (number, truth) in cluster.iter_mut().enumerate() {
        match problem.reason {
            Reason::TwoClusters if truth.presence == Presence::OtherCluster => truth.presence = Presence::Down,
            Reason::WritesFailing => truth.writes = Writes::Succeed,
            // This advice is for several masters.
            Reason::ClocksDiffer => truth.clock_ms = 0,
            Reason::SettingsDiffer => (truth.issuer, truth.encryption, truth.token_keys) = ("a", "key 1", &["old"]),
            _ if named != Some(number) => {}
            Reason::MasterCannotWrite => truth.writes = Writes::Succeed,
            Reason::SlowDisk => truth.has_slow_disk = false,
            Reason::SlowLink => truth.is_distant = false,
            Reason::MasterNotReady => truth.is_ready = true,
            // A restart does not help against an outdated CA.
            Reason::MasterLost if problem.advice.contains("restart") == (truth.presence == Presence::Down) => {
                truth.presence = Presence::Current;
            }
            _ => {}
        }
    }
}

fn node(number: usize, (first, prefix_len): (u8, u8)) -> NodeFacts {
    let mut node = NodeFacts::default();
    node.name = format!("w{number}");
    node.pod_ranges = vec![format!("10.88.{first}.0/{prefix_len}").parse().unwrap()];
    node
}

#[test]
fn masters_that_differ_during_a_rollout_of_settings_need_no_change() {
    let advice = |odd_flags: &[&str]| {
        let master = |name, retention, flags: &[&str]| {
            let report = json!({"settings": {"history-retention": retention}, "clusterFlags": flags});
            serde_json::from_value(json!({"name": name, "votes": true, "role": "follower", "report": report})).unwrap()
        };
        let masters = vec![master("m1", "0s", &[]), master("m2", "0s", &[]), master("m3", "3600s", odd_flags)];
        let (observer, leader) = ("m1".to_owned(), Some("m1".to_owned()));
        let status = ClusterStatus::of(Observation { observer, installation: Installation::Init, leader, masters });
        status.problems.into_iter().find(|problem| problem.reason == Reason::SettingsDiffer).unwrap().advice
    };
    assert!(advice(&[]).starts_with("Configure all masters alike"));
    assert!(
        advice(&["history-retention: --history-retention=1h"]).starts_with("The masters are restarting one at a time")
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn the_health_is_true(cluster in vec(truth(), 1..=5)) {
        let status = status(&cluster);
        let can_write = current(&cluster).any(|truth| truth.writes == Writes::Succeed)
            || current(&cluster).all(|truth| truth.writes != Writes::Fail);
        let expected = match () {
            () if answering(&cluster) <= cluster.len() / 2 || !can_write => Health::Unavailable,
            () if is_healthy(&cluster) => Health::Healthy,
            () => Health::Degraded,
        };
        prop_assert_eq!(status.health, expected, "{}", status);
        // Metrics and events tell problems apart by these two.
        let keys: BTreeSet<_> = status.problems.iter().map(|problem| (problem.reason, &problem.master)).collect();
        prop_assert_eq!(keys.len(), status.problems.len());
        let has = |reason| status.problems.iter().any(|problem| problem.reason == reason);
        prop_assert!(status.health != Health::Unavailable || !has(Reason::MasterNotReady));
        prop_assert!(!status.to_string().contains("reset"));
        prop_assert_eq!(&serde_json::from_value::<ClusterStatus>(json!(status)).unwrap(), &status);
    }

    #[test]
    fn following_the_advice_ends_the_problems(mut cluster in vec(truth(), 1..=5)) {
        // A second cluster is stopped, its masters return, and then they turn out to fail writes, and not to be ready.
        for _ in 0..5 {
            status(&cluster).problems.iter().for_each(|problem| follow(problem, &mut cluster));
        }
        prop_assert_eq!(status(&cluster).problems, []);
    }

    #[test]
    fn a_single_master_that_differs_is_the_one_named(count in 3..=5_usize, odd in 0..3_usize) {
        let (presence, writes) = (Presence::Current, Writes::Succeed);
        let usual = Truth { presence, writes, is_ready: true, has_slow_disk: false, is_distant: false, clock_ms: 0, issuer: "a", encryption: "", token_keys: &["a"] };
        let mut cluster = vec![usual; count];
        (cluster[odd].clock_ms, cluster[odd].issuer, cluster[odd].token_keys) = (60_000, "b", &["b"]);
        cluster[odd].is_distant = true;
        let named: Vec<_> = status(&cluster).problems.into_iter().map(|problem| (problem.reason, problem.master)).collect();
        prop_assert_eq!(named, [Reason::SettingsDiffer, Reason::ClocksDiffer, Reason::SlowLink].map(|reason| (reason, format!("m{odd}"))));
    }

    #[test]
    fn every_overlap_of_pod_ranges_is_found(ranges in vec((0..32_u8, 21..=24_u8), 0..6)) {
        let nodes: Vec<NodeFacts> = ranges.into_iter().enumerate().map(|(number, range)| node(number, range)).collect();
        let covers = |a: &NodeFacts, b: &NodeFacts| a.name != b.name && a.pod_ranges[0].contains(&b.pod_ranges[0]);
        let mut status = ClusterStatus::default();
        status.check_nodes(&nodes, None);
        prop_assert_eq!(!status.problems.is_empty(), nodes.iter().any(|a| nodes.iter().any(|b| covers(a, b))));
    }
}
