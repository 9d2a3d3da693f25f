//! Members whose database lies on a file system that fills up, while their log lies on another one.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    sys::signal::Signal,
};
use tempfile::TempDir;

use crate::{
    common::{Running, eventually},
    site::MemberSite,
};

/// RocksDB takes writes again only when one of its write buffers, 16 MiB, would fit.
const DISK_SIZE: &str = "size=96m";
/// Keys that are written in each phase of a test.
const KEYS: usize = 10;

/// Runs `test` on a thread with a mount namespace of its own, which its processes inherit. No mount outlives them.
fn with_own_mounts(test: fn(&Path)) {
    let thread = std::thread::spawn(move || {
        let (nothing, private) = (None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE);
        let made = unshare(CloneFlags::CLONE_NEWNS).and_then(|()| mount(nothing, "/", nothing, private, nothing));
        made.map(|()| test(TempDir::new().unwrap().path()))
    });
    if let Err(error) = thread.join().unwrap() {
        keelstone_skip::test(format!("a mount namespace cannot be made: {error}"));
    }
}

/// A member whose data folder is a small file system.
struct SmallMember {
    site: MemberSite,
    wal_dir: PathBuf,
    messages: PathBuf,
}

impl SmallMember {
    fn new(dir: &Path, name: &str) -> Self {
        let site = MemberSite::new(dir, name);
        fs::create_dir(&site.data).unwrap();
        mount(Some("tmpfs"), &site.data, Some("tmpfs"), MsFlags::empty(), Some(DISK_SIZE)).unwrap();
        Self { site, wal_dir: dir.join(format!("{name}-wal")), messages: dir.join(format!("{name}.log")) }
    }

    fn start(&self, all: &str) -> Running {
        let (wal_dir, messages) = (self.wal_dir.to_str().unwrap(), self.messages.to_str().unwrap());
        let how = ["--initial-cluster", all, "--wal-dir", wal_dir, "--log-outputs", messages];
        self.site.start_with(&[("KEELSTONE_LOG", "warn,openraft=off")], &how)
    }

    /// Takes all space, and writes through `writer` until this member's database waits for space. Returns the keys
    /// that were acknowledged meanwhile.
    fn fill(&self, writer: &MemberSite) -> Vec<String> {
        let mut filler = File::create(self.site.data.join("filler")).unwrap();
        assert_eq!(io::copy(&mut io::repeat(0), &mut filler).unwrap_err().kind(), ErrorKind::StorageFull);
        let mut acknowledged = Vec::new();
        eventually("the database waits for space", || {
            // RocksDB learns of a full disk at its next flush, and defragmenting begins with one.
            self.site.defragments();
            let key = format!("filling {}", acknowledged.len());
            if writer.puts(&key) {
                acknowledged.push(key);
            }
            fs::read_to_string(&self.messages).unwrap().contains("writes wait for space")
        });
        acknowledged
    }

    fn free(&self) {
        fs::remove_file(self.site.data.join("filler")).unwrap();
    }
}

impl Drop for SmallMember {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}:\n{}", self.site.name, fs::read_to_string(&self.messages).unwrap_or_default());
        }
        // A mount point cannot be removed with the temporary folder.
        let _ = umount2(&self.site.data, MntFlags::MNT_DETACH);
    }
}

/// Writes [`KEYS`] keys, each until it is acknowledged, and returns them.
fn write(site: &MemberSite, phase: &str) -> Vec<String> {
    let keys: Vec<String> = (0..KEYS).map(|at| format!("{phase} {at}")).collect();
    keys.iter().for_each(|key| eventually(&format!("{key} is acknowledged"), || site.puts(key)));
    keys
}

fn has_all(site: &MemberSite, keys: &[String]) {
    keys.iter().for_each(|key| eventually(&format!("{} has {key}", site.name), || site.has(key)));
}

#[test]
fn a_cluster_goes_on_while_the_database_of_its_leader_has_no_space() {
    with_own_mounts(|dir| {
        let members = ["m0", "m1", "m2"].map(|name| SmallMember::new(dir, name));
        let all = members.each_ref().map(|member| format!("{}={}", member.site.name, member.site.peer)).join(",");
        let mut running = Vec::from(members.each_ref().map(|member| member.start(&all)));
        eventually("all introduce themselves", || members[0].site.introduced() == 3);
        let mut keys = write(&members[0].site, "before");
        let mut leader = None;
        eventually("a member leads", || {
            leader = members.iter().position(|member| member.site.page("/metrics").contains("etcd_server_is_leader 1"));
            leader.is_some()
        });
        let at = leader.unwrap();
        let (full, other) = (&members[at], &members[(at + 1) % 3].site);

        keys.extend(full.fill(other));
        keys.extend(write(other, "meanwhile"));
        has_all(other, &keys);

        full.free();
        keys.extend(write(&full.site, "after"));
        members.iter().for_each(|member| has_all(&member.site, &keys));
        // What RocksDB wrote while it recovered is good for a start.
        running.remove(at).signal(Signal::SIGKILL);
        running.push(full.start(&all));
        has_all(&full.site, &keys);
    });
}

#[test]
fn a_single_member_whose_database_has_no_space_says_so_and_recovers() {
    with_own_mounts(|dir| {
        let member = SmallMember::new(dir, "m0");
        let site = &member.site;
        let _running = member.start(&format!("m0={}", site.peer));
        let mut keys = write(site, "before");

        keys.extend(member.fill(site));
        eventually("it says why it refuses", || site.put("refused").contains("database space exceeded"));
        eventually("it answers serializable reads", || site.has_itself(&keys[0]));

        member.free();
        keys.extend(write(site, "after"));
        has_all(site, &keys);
    });
}
