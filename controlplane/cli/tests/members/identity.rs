//! Members that are started on a folder that is empty, old or somebody else's.

use std::{fs, path::Path, process::Command, thread::sleep, time::Duration};

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::{
    common::{Running, eventually, ok},
    site::MemberSite,
};

/// Several election time-outs: members that can elect a leader have done so.
const ELECTIONS: Duration = Duration::from_secs(3);

/// Three members that have founded a cluster and said who they are.
struct Three {
    sites: [MemberSite; 3],
    /// The value of `--initial-cluster`.
    all: String,
    dir: TempDir,
}

impl Three {
    fn found() -> (Self, [Running; 3]) {
        let dir = TempDir::new().unwrap();
        let sites = ["m1", "m2", "m3"].map(|name| MemberSite::new(dir.path(), name));
        let all = sites.each_ref().map(|site| format!("{}={}", site.name, site.peer)).join(",");
        let three = Self { sites, all, dir };
        let running = three.sites.each_ref().map(|site| site.start(&three.flags("new")));
        eventually("all have said who they are", || three.sites.iter().all(|site| site.introduced() == 3));
        (three, running)
    }

    fn flags<'a>(&'a self, state: &'a str) -> [&'a str; 4] {
        ["--initial-cluster", &self.all, "--initial-cluster-state", state]
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

#[test]
fn a_member_without_its_log_is_refused_whatever_an_earlier_start_has_left() {
    let (three, [_first, second, _third]) = Three::found();
    let [m1, m2, _] = &three.sites;
    eventually("a write is acknowledged", || m2.puts("acknowledged"));
    second.signal(Signal::SIGTERM);
    fs::remove_dir_all(m2.data.join("wal")).unwrap();
    assert!(m2.refused(&three.flags("new")).contains("is gone and the database is still there"));

    fs::remove_dir_all(&m2.data).unwrap();
    for state in ["new", "existing", "new"] {
        let said = m2.refused(&three.flags(state));
        assert!(said.contains("has run before and its data is gone"), "{state}: {said}");
    }
    // What those starts have left is not in the successor's way.
    let join = ["join", "m2", &m2.peer, "--data-dir", m2.data()];
    eventually("the member is replaced", || crate::common::run(&m1.member(&join)).status.success());
    let _second = m2.start(&three.flags("existing"));
    eventually("its successor votes", || m1.voters() == 3 && m2.has("acknowledged"));
    assert!(ok(&m1.member(&join)).contains("already has data"));
}

#[test]
fn an_old_copy_of_a_folder_makes_no_quorum_with_a_member_that_lags() {
    let (three, [first, second, third]) = Three::found();
    let ([m1, m2, m3], flags) = (&three.sites, three.flags("new"));
    second.signal(Signal::SIGTERM);
    let old = three.dir.path().join("old");
    copy(&m2.data, &old);
    third.signal(Signal::SIGKILL);
    let second = m2.start(&flags);
    eventually("two members acknowledge a write", || m1.puts("acknowledged"));
    first.signal(Signal::SIGKILL);
    second.signal(Signal::SIGKILL);

    fs::remove_dir_all(&m2.data).unwrap();
    fs::rename(&old, &m2.data).unwrap();
    let (second, _third) = (m2.start(&flags), m3.start(&flags));
    sleep(ELECTIONS);
    // A restart does not make it forget that its folder is a copy.
    second.signal(Signal::SIGKILL);
    let _second = m2.start(&flags);
    sleep(ELECTIONS);
    assert!(!m3.page("/readyz").contains("200 OK"), "a leader was elected without the acknowledged write");
    let first = m1.start(&flags);
    eventually("all have the write", || three.sites.iter().all(|site| site.has("acknowledged")));
    first.signal(Signal::SIGKILL);
    eventually("the member that has caught up votes again", || m2.puts("later"));
}

#[test]
fn another_members_folder_is_refused() {
    let (three, [first, second, _third]) = Three::found();
    let [m1, m2, _] = &three.sites;
    first.signal(Signal::SIGTERM);
    second.signal(Signal::SIGTERM);
    let clone = MemberSite::new(three.dir.path(), "m4");
    fs::remove_dir_all(&m2.data).unwrap();
    for site in [m2, &clone] {
        copy(&m1.data, &site.data);
    }
    assert!(m2.refused(&three.flags("existing")).contains("holds the data of m1, not of m2"));
    let _first = m1.start(&three.flags("new"));
    let own = format!("m4={}", clone.peer);
    assert!(
        clone.refused(&["--initial-cluster", &own]).contains("is a copy of the data directory of the member that runs")
    );
}

#[test]
fn a_recovery_leaves_one_cluster() {
    let (three, [first, second, third]) = Three::found();
    let ([m1, m2, m3], flags) = (&three.sites, three.flags("new"));
    first.signal(Signal::SIGTERM);
    eventually("the other two go on", || m2.puts("old"));
    let recover = ["store", "recover", "--data-dir", m1.data(), "--yes"];
    for _ in 0..2 {
        ok(&recover);
        assert!(m1.refused(&flags).contains("still accepts writes"));
    }

    second.signal(Signal::SIGKILL);
    third.signal(Signal::SIGKILL);
    assert!(m1.refused(&flags).contains("recover or restore this member again"), "no restart ends the old cluster");
    ok(&recover);
    let _first = m1.start(&flags);
    eventually("the recovered member goes on", || m1.puts("new"));
    for site in [m2, m3] {
        assert!(site.refused(&flags).contains("has replaced this member's cluster"));
    }
}
