//! Members whose database has rotted, in files that RocksDB needs at start or only when it writes them anew.

use std::{fs, path::PathBuf};

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::{
    common::{Running, eventually, ok},
    site::MemberSite,
};

const KEYS: usize = 400;

struct Cluster {
    _dir: TempDir,
    sites: [MemberSite; 3],
    running: [Option<Running>; 3],
    all: String,
}

impl Cluster {
    /// Three members with `KEYS` keys, of which their logs know nothing: they were restored.
    fn restored() -> Self {
        let dir = TempDir::new().unwrap();
        let first = MemberSite::new(dir.path(), "first");
        let running = first.start_first();
        eventually("the first member takes writes", || first.puts("key 0"));
        assert!((1..KEYS).all(|at| first.puts(&format!("key {at}"))));
        let snapshot = dir.path().join("snapshot.db").display().to_string();
        ok(&["store", "snapshot", "save", &snapshot, "--endpoints", &first.client]);
        running.signal(Signal::SIGTERM);
        let sites = ["m0", "m1", "m2"].map(|name| MemberSite::new(dir.path(), name));
        let all = sites.each_ref().map(|site| format!("{}={}", site.name, site.peer)).join(",");
        for site in &sites {
            let restore = ["store", "restore", &snapshot, "--name", &site.name, "--data-dir", site.data()];
            ok(&[&restore[..], &["--initial-cluster", &all]].concat());
        }
        let mut cluster = Self { _dir: dir, sites, running: [None, None, None], all };
        (0..3).for_each(|at| cluster.start(at));
        eventually("all introduce themselves", || cluster.sites[0].introduced() == 3);
        cluster
    }

    fn start(&mut self, at: usize) {
        self.running[at] = Some(self.sites[at].start(&["--initial-cluster", &self.all]));
    }

    fn stop(&mut self, at: usize) {
        self.running[at].take().unwrap().signal(Signal::SIGTERM);
    }

    /// Acts as a supervisor: starts a member again if it has ended, and says whether it had.
    fn revive(&mut self, at: usize) -> bool {
        let ended = self.running[at].as_mut().unwrap().has_ended();
        if ended {
            self.start(at);
        }
        ended
    }

    /// The files of a member's database, the largest first.
    fn files(&self, at: usize) -> Vec<PathBuf> {
        let files = fs::read_dir(self.sites[at].data.join("engine")).unwrap().map(|file| file.unwrap().path());
        let mut files: Vec<_> = files.filter(|path| path.extension().is_some_and(|end| end == "sst")).collect();
        files.sort_by_key(|path| std::cmp::Reverse(fs::metadata(path).unwrap().len()));
        files
    }

    /// Nothing is left of the damage, and the member is as good as any: with another one away it is needed.
    fn is_whole(&mut self, at: usize) {
        let other = (at + 1) % 3;
        let site = &self.sites[at];
        eventually("it has all keys again", || site.has("key 0") && site.has(&format!("key {}", KEYS - 1)));
        eventually("the damaged database is removed", || !site.data.join("engine.damaged").exists());
        assert!(!site.data.join("state-damaged").exists());
        self.stop(other);
        let site = &self.sites[at];
        eventually("it takes writes", || site.puts("again"));
        assert!(site.defragments() && site.puts("after that") && site.has("key 1"));
        self.start(other);
    }
}

/// Flips one bit in each of the bytes.
fn damage(file: &PathBuf, bytes: impl Iterator<Item = usize>) {
    let mut content = fs::read(file).unwrap();
    bytes.for_each(|at| content[at] ^= 1);
    fs::write(file, content).unwrap();
}

#[test]
fn a_member_replaces_its_rotten_database() {
    let mut cluster = Cluster::restored();
    // Found at start.
    cluster.stop(1);
    for file in cluster.files(1) {
        let length = fs::metadata(&file).unwrap().len() as usize;
        damage(&file, (0..length).step_by(64));
    }
    cluster.start(1);
    cluster.is_whole(1);

    // Found while it runs, by a compaction: then RocksDB takes nothing more, and the member ends.
    cluster.stop(2);
    damage(&cluster.files(2)[0], 64..65);
    cluster.start(2);
    eventually("a compaction meets the damage", || {
        // Either may fail: the member ends some time.
        let site = &cluster.sites[2];
        let _ = site.puts("beside the damage") && site.defragments();
        cluster.revive(2)
    });
    cluster.is_whole(2);
}
