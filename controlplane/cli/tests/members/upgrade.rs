//! A rolling upgrade. There are no older releases yet: what a member says that it can do tells them apart.

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::{
    common::{Running, eventually, run},
    site::MemberSite,
};

struct Member {
    site: MemberSite,
    running: Option<Running>,
}

impl Member {
    /// Starts it as a release of `level`, or the one that runs anew.
    fn start(&mut self, level: u32, how: &[&str]) {
        if let Some(old) = self.running.take() {
            assert_eq!(old.signal(Signal::SIGTERM).code(), Some(0));
        }
        self.running = Some(self.site.start_with(&[("KEELSTONE_FEATURE_LEVEL", &level.to_string())], how));
    }

    fn is_ready(&self) -> bool {
        self.site.page("/readyz").starts_with("HTTP/1.1 200")
    }

    fn says(&self, metric: &str) -> bool {
        self.site.page("/metrics").lines().any(|line| line == metric)
    }

    fn is_of(&self, level: u32) -> bool {
        self.says(&format!("keelstone_store_feature_level {level}"))
    }
}

#[test]
fn a_cluster_is_upgraded_member_by_member_and_never_goes_back() {
    let dir = TempDir::new().unwrap();
    let mut members = ["m0", "m1", "m2"].map(|name| Member { site: MemberSite::new(dir.path(), name), running: None });
    let all = members.each_ref().map(|member| format!("{}={}", member.site.name, member.site.peer)).join(",");
    let how = ["--initial-cluster", &all];
    members.iter_mut().for_each(|member| member.start(1, &how));
    eventually("three members of the first level", || members.iter().all(|m| m.is_ready() && m.is_of(1)));
    eventually("all have said what they can do", || members[0].site.introduced() == 3);

    // One is lost for good before the upgrade. Older releases can remove it, but not add its successor: the command
    // that is left to do is told.
    let lost = &mut members[2];
    lost.running.take().unwrap().signal(Signal::SIGKILL);
    std::fs::remove_dir_all(&lost.site.data).unwrap();
    let mut said = String::new();
    eventually("the lost member is removed", || {
        said = String::from_utf8(run(&members[0].site.member(&["replace", "m2"])).stderr).unwrap();
        said.contains("m2 is removed")
    });
    let left = said.split('`').nth(1).and_then(|command| command.strip_prefix("keelstone store member ")).unwrap();
    let left: Vec<&str> = left.split(' ').collect();
    for member in &mut members[..2] {
        member.start(2, &how);
        eventually("it is ready again", || member.is_ready());
    }
    let mut added = String::new();
    eventually("the successor can be added", || {
        let output = run(&members[0].site.member(&left));
        added = String::from_utf8(output.stdout).unwrap();
        output.status.success()
    });
    let successor = members[2].site.flags_in(&added);
    members[2].start(2, &successor);
    eventually("three members of the second level", || members.iter().all(|m| m.is_ready() && m.is_of(2)));
    eventually("all of them vote", || members[0].site.voters() == 3);

    // Followers first; writes go on, and nothing of the next level is used before the last one has it.
    members.sort_by_key(|member| member.says("etcd_server_is_leader 1"));
    for at in 0..3 {
        assert!(members.iter().all(|member| member.is_of(2)));
        members[at].start(3, &how);
        eventually("the others take writes meanwhile", || members[(at + 1) % 3].site.puts(&format!("without {at}")));
        eventually("it is ready again", || members[at].is_ready());
    }
    eventually("three members of the third level", || members.iter().all(|member| member.is_of(3)));
    assert!((0..3).all(|at| members[at].site.has("without 2")));

    members[0].start(2, &how);
    let refused = members[0].running.take().unwrap().wait();
    assert_eq!(refused.code(), Some(1), "an older release must not come back");
}
