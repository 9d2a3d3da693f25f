//! Statuses of made-up clusters. `UPDATE=1` writes the golden files anew.
#![allow(clippy::disallowed_methods)] // golden files

use keelstone_status::{constants::*, *};
use serde_json::{Value, json};

fn master(name: &str, mut changes: Value) -> Master {
    let mut master = json!({
        "name": name, "role": "follower", "votes": true, "term": 4, "applied": 9_000,
        "report": {
            "version": "0.2.0", "uptimeSeconds": 90_000, "storeBytes": 5 << 20, "quotaBytes": 8_u64 << 30,
            "diskFreeBytes": 40_u64 << 30, "leadsScheduler": name == "m1", "leadsControllers": name == "m1",
            "certificate": {"file": "admin.crt", "leftSeconds": 300 * 86_400, "lifetimeSeconds": 365 * 86_400},
            "backup": {"ageSeconds": 1},
        },
    });
    for (field, value) in std::mem::take(changes.as_object_mut().unwrap()) {
        let owner =
            if ["applied", "alarms", "report"].contains(&&*field) { &mut master } else { &mut master["report"] };
        owner[field] = value;
    }
    serde_json::from_value(master).unwrap()
}

fn down(name: &str) -> Master {
    serde_json::from_value(json!({"name": name, "votes": true})).unwrap()
}

fn status(installation: Installation, leader: &str, masters: Vec<Master>) -> ClusterStatus {
    ClusterStatus::of(Observation { observer: "m2".into(), installation, leader: Some(leader.into()), masters })
}

/// Three masters of which these are down.
fn without(leader: &str, lost: &[&str]) -> ClusterStatus {
    let master = |name| if lost.contains(&name) { down(name) } else { master(name, json!({})) };
    status(Installation::Init, leader, ["m1", "m2", "m3"].map(master).to_vec())
}

fn reasons(changes: Value) -> Vec<Reason> {
    let masters = vec![master("m1", json!({})), master("m2", changes)];
    status(Installation::Other, "m1", masters).problems.iter().map(|problem| problem.reason).collect()
}

fn disagreeing() -> ClusterStatus {
    let settings =
        |range: &str, keys: &str| json!({"service-cluster-ip-range": range, "encryption-provider-config": keys});
    let usual = json!({"settings": settings("10.96.0.0/16", "digest 1"), "tokenKeys": ["a"]});
    let odd = json!({"settings": settings("10.43.0.0/16", "digest 2"), "tokenKeys": ["b"], "notReady": "cannot decrypt",
        "writeTest": {"waitingMs": 800}});
    let mut masters = vec![master("m1", usual.clone()), master("m2", usual), master("m3", odd), down("m4"), down("m5")];
    for (master, offset_ms) in masters.iter_mut().zip([0, 0, 3 * 3_600_000 - 2]) {
        master.clock_offset_ms = Some(offset_ms);
    }
    masters[3].error = Some("invalid peer certificate: UnknownIssuer".into());
    masters[4].other_cluster = Some("5eed".into());
    status(Installation::Init, "m1", masters)
}

fn with_full_disks() -> ClusterStatus {
    let full = json!({"diskFreeBytes": 0, "writeTest": {"error": "etcdserver: mvcc: database space exceeded"},
        "notReady": "etcd: the store has no leader"});
    status(Installation::Init, "m2", vec![master("m2", full)])
}

/// The disk of m1 is slow, m3 is far from the others and behind, and a write takes seconds.
fn on_slow_hardware(leader: &str) -> ClusterStatus {
    let paces = [
        json!({"slowSyncMs": 1_200, "slackMs": 3_000, "slowRoundTripsMs": {"m3": 410}, "lags": {"m3": 40}}),
        json!({"slackMs": 3_000, "slowRoundTripsMs": {"m3": 400}}),
        json!({"slackMs": 3_000, "slowRoundTripsMs": {"m1": 400, "m2": 400}}),
    ];
    let slow = |(pace, name)| master(name, json!({"pace": pace, "writeTest": {"waitingMs": 3_600}}));
    status(Installation::Init, leader, paces.into_iter().zip(["m1", "m2", "m3"]).map(slow).collect())
}

fn with_odd_nodes() -> ClusterStatus {
    let node = |name: &str, range: &str| {
        let mut node = NodeFacts::default();
        (node.name, node.pod_ranges) = (name.into(), vec![range.parse().unwrap()]);
        node
    };
    let mut nodes = [node("w1", "10.88.1.0/24"), node("w2", "10.88.2.0/24"), node("w3", "10.88.2.0/24")];
    nodes[0].pressures.push("DiskPressure".into());
    let mut status = without("m1", &[]);
    status.check_nodes(&nodes, Some(&["w1".into(), "w3".into()].into()));
    status
}

#[test]
fn the_views_of_two_clusters_are_told_apart() {
    let view = |names: &[&str], id: Option<&str>| {
        let masters = names.iter().map(|name| master(name, json!({"clusterId": id}))).collect();
        let (observer, leader) = (names[0].to_owned(), Some(names[0].to_owned()));
        ClusterStatus::of(Observation { observer, installation: Installation::Init, leader, masters })
    };
    let health = |other| ClusterStatus::best_of(&[view(&["m1", "m2"], Some("a")), other]).unwrap().1.health;
    assert_eq!([Some("a"), None].map(|id| health(view(&["m2", "m1"], id))), [Health::Healthy; 2]);
    assert_eq!([view(&["m2", "m1"], Some("b")), view(&["m3"], None)].map(health), [Health::Degraded; 2]);
}

#[test]
fn a_master_that_joins_is_no_problem_and_its_address_is_no_name() {
    let problems = |votes: bool| {
        let mut added = down("10.0.0.13:2380");
        added.votes = votes;
        status(Installation::Init, "m1", vec![master("m1", json!({})), master("m2", json!({})), added]).problems
    };
    assert_eq!(problems(false), []);
    assert!(!problems(true)[0].advice.contains("10.0.0.13"));
}

#[test]
fn the_text_names_each_problem_and_its_next_command() {
    let mut healthy = without("m1", &[]);
    healthy.add_nodes([("w1", true), ("w2", true)].into_iter());
    let ailing = json!({
        "applied": 1, "alarms": ["CORRUPT"], "storeBytes": 7_u64 << 30, "diskFreeBytes": 2_u64 << 30,
        "backup": {"ageSeconds": 700}, "upload": {"error": "403\u{1b}[2J\nAccessDenied"},
        "certificate": {"file": "m2.crt", "leftSeconds": -7_200, "lifetimeSeconds": 86_400},
    });
    let masters = vec![master("m1", json!({"report": null})), master("m2", ailing), down("m3")];
    let mut ailing = status(Installation::Up("/home/o'neil/run".into()), "m1", masters);
    let names: Vec<String> = (0..=NODES_NAMED_MAX).map(|n| format!("w{n}")).collect();
    ailing.add_nodes(names.iter().map(|name| (name.as_str(), false)));
    let full = status(Installation::Other, "m1", vec![master("m1", json!({"alarms": ["NOSPACE"]}))]);
    let mut slow = status(Installation::Other, "m1", vec![master("m1", json!({"tooDistant": true}))]);
    slow.add_faults(&["packets from m1 to m2 take 300 ms longer"], &Installation::Up("run".into()));
    let all =
        [healthy, without("m2", &["m1"]), without("m1", &["m1"]), without("m2", &["m1", "m3"]), ailing, full, slow];
    let all = [
        all.to_vec(),
        vec![disagreeing(), with_full_disks(), with_odd_nodes(), on_slow_hardware("m1"), on_slow_hardware("")],
    ]
    .concat();
    let text = all.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n===\n\n");
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/status.txt");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(file, &text).unwrap();
    }
    assert_eq!(text, std::fs::read_to_string(file).unwrap());
}

#[test]
fn spare_failures_count_voters_only() {
    let spare = |answering: usize, lost: usize| {
        let mut learner = master("learner", json!({}));
        (learner.votes, learner.role) = (false, Role::Learner);
        let voters = (0..answering).map(|n| master(&format!("m{n}"), json!({})));
        let masters = voters.chain((0..lost).map(|n| down(&format!("d{n}")))).chain([learner]).collect();
        let status = status(Installation::Other, "m0", masters);
        (status.spare_failures, status.health)
    };
    use Health::*;
    assert_eq!([(1, 0), (2, 0), (3, 0), (5, 0)].map(|(a, l)| spare(a, l)), [0, 0, 1, 2].map(|n| (n, Healthy)));
    assert_eq!([(2, 1), (4, 1)].map(|(a, l)| spare(a, l)), [(0, Degraded), (1, Degraded)]);
    assert_eq!([(1, 1), (2, 2), (1, 4)].map(|(a, l)| spare(a, l)), [-1, -1, -2].map(|n| (n, Unavailable)));
}

#[test]
fn each_problem_begins_at_its_threshold() {
    let certificate = |left_s: i64, lifetime_s: i64| json!({"leftSeconds": left_s, "lifetimeSeconds": lifetime_s});
    let (age, year_s) = (|age_s: u64| json!({"ageSeconds": age_s}), 365 * 86_400);
    let quota_bytes = (8 << 30) / 100 * QUOTA_PERCENT_MAX;
    for (field, well, ill, reason) in [
        ("applied", json!(9_000 - LAG_ENTRIES_MAX), json!(8_999 - LAG_ENTRIES_MAX), Reason::MasterBehind),
        ("storeBytes", json!(quota_bytes - 1), json!(quota_bytes), Reason::StoreNearlyFull),
        ("diskFreeBytes", json!(DISK_FREE_BYTES_MIN), json!(DISK_FREE_BYTES_MIN - 1), Reason::DiskNearlyFull),
        ("backup", age(BACKUP_AGE_S_MAX), age(BACKUP_AGE_S_MAX + 1), Reason::BackupFailing),
        ("backup", Value::Null, json!({}), Reason::BackupFailing),
        ("upload", age(UPLOAD_AGE_S_MAX), age(UPLOAD_AGE_S_MAX + 1), Reason::UploadFailing),
        ("certificate", certificate(200, 1_000), certificate(199, 1_000), Reason::CertificateEnding),
        (
            "certificate",
            certificate(CERTIFICATE_LEFT_S_MIN, year_s),
            certificate(CERTIFICATE_LEFT_S_MIN - 1, year_s),
            Reason::CertificateEnding,
        ),
    ] {
        assert_eq!((reasons(json!({field: well})), reasons(json!({field: ill}))), (vec![], vec![reason]), "{field}");
    }
    assert_eq!(reasons(json!({"uptimeSeconds": 5, "backup": age(86_400)})), []);
}

#[test]
fn only_a_named_cause_excuses_a_slow_write_and_only_for_a_while() {
    let waiting = |pace: Value, ms: u64| reasons(json!({"pace": pace, "writeTest": {"waitingMs": ms}}));
    let slow = json!({"slackMs": 1_000, "slowSyncMs": 500});
    assert_eq!(waiting(json!({"slackMs": 1_000}), 701), [Reason::MasterCannotWrite]);
    assert_eq!(waiting(slow.clone(), 3_700), [Reason::SlowDisk]);
    assert_eq!(waiting(slow, 3_701), [Reason::MasterCannotWrite, Reason::SlowDisk]);
    assert_eq!(waiting(json!({"syncMs": 5_000}), 0), [], "one slow sync");
}

/// The changes after each of the statuses.
fn told(statuses: &[ClusterStatus]) -> Vec<String> {
    let mut changes = Changes::default();
    let mut next = |status| changes.next(status).into_iter().map(|c| format!("{} {}", c.reason, c.master)).collect();
    statuses.iter().map(|status| -> Vec<String> { next(status) }).map(|all| all.join(", ")).collect()
}

#[test]
fn a_fail_over_is_told_once_and_one_slow_answer_is_not() {
    let (well, lost, back) = (without("m1", &[]), without("m2", &["m1"]), without("m2", &[]));
    let series = [&well, &without("m1", &["m3"]), &well, &lost, &lost, &lost, &back, &lost, &back, &back];
    let expected = ["", "", "", "LeaderChanged m2", "MasterLost m1", "", "", "", "", "MasterReturned m1"];
    assert_eq!(told(&series.map(Clone::clone)), expected);
}

#[test]
fn masters_that_start_together_tell_nothing() {
    let (alone, two, all) = (without("", &["m1", "m3"]), without("m1", &["m3"]), without("m1", &[]));
    let series = [&alone, &alone, &two, &two, &two, &all, &all, &two, &two];
    assert_eq!(told(&series.map(Clone::clone)), ["", "", "", "", "", "", "", "", "MasterLost m3"]);
}

#[test]
fn a_problem_does_not_end_with_its_master() {
    let with = |third: Vec<Master>| {
        status(Installation::Init, "m1", [vec![master("m1", json!({})), master("m2", json!({}))], third].concat())
    };
    let failing = with(vec![master("m3", json!({"backup": {"error": "disk full"}}))]);
    let (lost, removed) = (with(vec![down("m3")]), with(vec![]));
    let series = [&failing, &failing, &lost, &lost, &lost, &removed, &removed];
    assert_eq!(told(&series.map(Clone::clone)), ["", "BackupFailing m3", "", "MasterLost m3", "", "", ""]);
}

#[test]
fn a_status_of_a_newer_release_is_read() {
    let problem = json!({"reason": "New", "master": "", "message": "m", "advice": "a", "more": 1});
    let status: ClusterStatus = serde_json::from_value(json!({"problems": [problem], "more": 1})).unwrap();
    assert_eq!(status.problems[0].reason, Reason::Other);
}

#[test]
fn names_stay_text_in_a_shell() {
    use keelstone_status::shell_word;
    assert_eq!(shell_word("role/system:reader"), "role/system:reader");
    assert_eq!(shell_word("role/a'; rm $x"), r"'role/a'\''; rm $x'");
    assert_eq!(shell_word(""), "''");
}
