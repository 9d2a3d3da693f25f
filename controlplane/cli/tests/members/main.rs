//! The commands of docs/guides/members.md on members, masters, disasters and upgrades, by the binary, on real processes
//! and RocksDB.

// Tests start processes and touch files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

#[path = "../common/mod.rs"]
mod common;
mod controllers;
mod credentials;
#[path = "../common/curl.rs"]
mod curl;
mod damage;
#[path = "../common/etcdctl.rs"]
mod etcdctl;
mod hardening;
mod history;
mod identity;
mod kms;
mod load;
mod local;
mod masters;
mod output;
mod released;
mod restarts;
mod restore;
mod rootless;
mod s3;
mod site;
mod slow;
mod space;
mod status;
mod upgrade;

use common::{eventually, fails, free_address, ok, run};
use nix::sys::signal::Signal;
use site::MemberSite;
use tempfile::TempDir;

#[test]
fn a_cluster_grows_replaces_a_dead_member_shrinks_and_outlives_its_quorum() {
    let dir = TempDir::new().unwrap();
    let [mut m0, m1, m2] = ["m0", "m1", "m2"].map(|name| MemberSite::new(dir.path(), name));
    let first = m0.start_first();
    eventually("the first member takes writes", || m0.puts("alone"));

    let second = m1.start_added(&ok(&m0.member(&["add", "m1", &m1.peer])));
    eventually("the second member votes", || m0.voters() == 2);
    let third = m2.start_added(&ok(&m0.member(&["add", "m2", &m2.peer])));
    eventually("the third member votes", || m0.voters() == 3);
    assert!(m2.puts("three") && m1.has("alone"));
    assert!(fails(&m0.member(&["add", "m9", &m1.peer])).contains("Peer URLs already exists"));
    assert!(fails(&m0.member(&["promote", "m1"])).contains("can only promote a learner member"));
    let behind = ok(&["store", "member", "list", "--endpoints", &m0.client]);
    assert_eq!(behind, ok(&m0.member(&["list"])), "flags may stand behind the subcommand");
    assert!(fails(&m0.member(&["remove", "m7"])).contains("no member \"m7\""));

    // The first member moves. As with etcd, the flags of its next start may say so as if it was its first.
    let elsewhere = format!("http://{}", free_address());
    ok(&m1.member(&["update", "m0", &elsewhere]));
    first.signal(Signal::SIGTERM);
    m0.peer = elsewhere;
    let first = m0.start_first();
    eventually("it is reached at its new address", || m0.puts("moved") && m1.has("moved"));

    // A dead member, whose disk is gone too: one command, then its successor is started.
    third.signal(Signal::SIGKILL);
    std::fs::remove_dir_all(&m2.data).unwrap();
    assert!(m0.puts("without m2"));
    let taken = fails(&m0.member(&["replace", "m2", "--peer-url", &m1.peer]));
    assert!(taken.contains("another member's peer URL"), "{taken}");
    let mut said = String::new();
    eventually("the dead member is replaced", || {
        // While it still counts as answering, its loss would be one too many.
        let output = run(&m0.member(&["replace", "m2"]));
        said = String::from_utf8_lossy(&output.stdout).into_owned();
        output.status.success()
    });
    let third = m2.start_added(&said);
    eventually("its successor votes", || m0.voters() == 3 && m2.has("without m2"));
    // Started again with the flags of its first start: the folder knows better.
    third.signal(Signal::SIGTERM);
    let all = [&m0, &m1, &m2].map(|site| format!("{}={}", site.name, site.peer)).join(",");
    let third = m2.start(&["--initial-cluster", &all, "--initial-cluster-state", "existing"]);
    eventually("it is there again", || m2.puts("again"));

    // Shrink: the removed member ends in order, and stays away.
    assert!(ok(&m0.member(&["remove", "m2"])).starts_with("removed "));
    assert_eq!(third.wait().code(), Some(0));
    let again = m2.start(&["--initial-cluster", &all, "--initial-cluster-state", "existing"]);
    assert_eq!(again.wait().code(), Some(1));
    eventually("two are left", || m0.voters() == 2 && m1.puts("two"));

    // One of two is lost for good: no quorum, ever. What is left goes on alone.
    first.signal(Signal::SIGKILL);
    std::fs::remove_dir_all(&m0.data).unwrap();
    assert!(!m1.puts("nobody"));
    assert!(fails(&["store", "recover", "--data-dir", m1.data()]).contains("use"), "it runs");
    second.signal(Signal::SIGTERM);
    let plan = ok(&["store", "recover", "--data-dir", m1.data()]);
    assert!(plan.contains("LOST: whatever the cluster acknowledged after entry") && plan.contains(" m0"), "{plan}");
    assert!(plan.contains("nothing was changed"), "{plan}");
    assert!(ok(&["store", "recover", "--data-dir", m1.data(), "--yes"]).contains("done: start this member as before"));
    let alone = m1.start(&["--initial-cluster", &all, "--initial-cluster-state", "existing"]);
    eventually("it goes on alone", || m1.puts("recovered") && m1.has("two") && m1.voters() == 1);
    let grown = m0.start_added(&ok(&m1.member(&["add", "m0", &m0.peer])));
    eventually("it grows again", || m1.voters() == 2 && m0.has("recovered"));
    for member in [alone, grown] {
        assert_eq!(member.signal(Signal::SIGTERM).code(), Some(0));
    }
}
