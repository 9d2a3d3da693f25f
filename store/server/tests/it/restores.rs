//! Restores, again and again: there is one cluster, and its revisions never go back.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use keelstone_backup::archive::{Folder, Lineage, RecorderOptions, Target, read_progress};
use keelstone_engine::{MemEngine, MemOptions};
use keelstone_env::{Env, WallClock};
use keelstone_etcd_api::pb;
use keelstone_store_server::{InitialMember, Restore, RunningStore, StoreConfig, StoreServer};
use tempfile::TempDir;

use crate::common::{etcd::free_ports, get, put};

const TIME_MAX: Duration = Duration::from_secs(30);
const DAY_S: i64 = 86_400;

struct Fixed(Duration);

impl WallClock for Fixed {
    fn since_unix_epoch(&self) -> Duration {
        self.0
    }
}

/// A machine whose clock is wrong by `seconds`.
fn with_clock(seconds: i64) -> Env {
    Env::os().with_wall(Arc::new(Fixed(Duration::from_secs((Env::os().unix_time_s() + seconds).cast_unsigned()))))
}

/// One member's disk.
struct Disk(StoreConfig);

impl Disk {
    fn engine(&self) -> Arc<MemEngine> {
        Arc::new(MemEngine::open(Env::os(), self.0.data_dir.with_extension("engine"), MemOptions::default()).unwrap())
    }

    fn backup(&self) -> PathBuf {
        self.0.data_dir.with_extension("backup")
    }

    /// A copy of the backup directory as it is now.
    fn copy_backup(&self, name: &str) -> PathBuf {
        let (env, copy) = (Env::os(), self.0.data_dir.with_extension(name));
        env.disk().create_dir_all(&copy).unwrap();
        for file in env.disk().list(&self.backup()).unwrap() {
            env.disk()
                .write_atomically(&copy.join(file.file_name().unwrap()), &env.disk().read(&file).unwrap())
                .unwrap();
        }
        copy
    }

    async fn start(&self) -> RunningStore {
        StoreServer::start(Env::os(), self.0.clone(), self.engine()).await.unwrap()
    }

    async fn restore(&self, restore: &Restore) {
        restore.run(&Env::os(), &self.0, self.engine()).await.unwrap();
    }

    /// Starts the member, which must stop and stay stopped.
    async fn is_ended(&self) {
        let member = self.start().await;
        until("the old member stops", || member.status().failed.is_some()).await;
        member.shutdown().await;
        let refused = StoreServer::start(Env::os(), self.0.clone(), self.engine()).await.err().unwrap().to_string();
        assert!(refused.contains("has replaced this member's cluster"), "{refused}");
    }

    /// Runs the only member of a cluster until a write is in its backup, and returns the revision of the write.
    async fn run_alone(&self) -> i64 {
        let member = self.start().await;
        let revision = write(&member).await;
        self.until_backed_up(revision).await;
        member.shutdown().await;
        revision
    }

    async fn until_backed_up(&self, revision: i64) {
        let folder = Folder::new(&Env::os(), self.backup());
        until("the backup follows", || matches!(read_progress(&folder), Ok(Some(said)) if said.revision >= revision))
            .await;
    }
}

/// The disks of a new cluster at `ports`, with a random token.
fn cluster(dir: &TempDir, ports: &[u16]) -> Vec<Disk> {
    let token = Env::os().random().uuid();
    let member = |port| InitialMember { name: format!("{token}-{port}"), peer_url: format!("http://127.0.0.1:{port}") };
    let members = Vec::from_iter(ports.iter().map(member));
    let disk = |own: &InitialMember| {
        let mut disk = Disk(StoreConfig::new(&own.name, members.clone(), dir.path().join(&own.name)));
        disk.0.cluster_token.clone_from(&token);
        disk.0.backup =
            Some(RecorderOptions { flush_interval: Duration::from_millis(20), ..RecorderOptions::new(disk.backup()) });
        disk
    };
    members.iter().map(disk).collect()
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let held = keelstone_env::eventually(TIME_MAX, Duration::from_millis(10), || std::future::ready(holds())).await;
    assert!(held, "not in time: {what}");
}

async fn write(member: &RunningStore) -> i64 {
    let writing = async {
        loop {
            match member.kv().put(put("key", "value")).await {
                Ok(answer) => return answer.header.unwrap().revision,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::time::timeout(TIME_MAX, writing).await.expect("the cluster takes a write")
}

async fn plan(env: &Env, dir: &std::path::Path) -> Restore {
    Restore::plan(env, dir, Target::Latest).await.unwrap()
}

/// A cluster of three that has run and is stopped.
async fn stopped_cluster(dir: &TempDir, ports: &[u16]) -> Vec<Disk> {
    let disks = cluster(dir, ports);
    let members = futures::future::join_all(disks.iter().map(Disk::start)).await;
    let revision = write(&members[0]).await;
    for disk in &disks {
        disk.until_backed_up(revision).await;
    }
    futures::future::join_all(members.into_iter().map(RunningStore::shutdown)).await;
    disks
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_members_stop_for_good_wherever_the_restored_member_is() {
    for at_an_old_address in [true, false] {
        let (dir, ports) = (TempDir::new().unwrap(), free_ports(4));
        let old = stopped_cluster(&dir, &ports[..3]).await;
        let new = cluster(&dir, &[ports[if at_an_old_address { 0 } else { 3 }]]).remove(0);
        let peers = ports[..3].iter().filter(|_| !at_an_old_address).map(|port| format!("127.0.0.1:{port}"));
        new.restore(&plan(&Env::os(), &old[0].backup()).await.old_peers(peers)).await;
        let restored = new.start().await;
        write(&restored).await;
        tokio::join!(old[1].is_ended(), old[2].is_ended());
        write(&restored).await;
        restored.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_restore_ends_the_earlier_ones_and_starts_above_them() {
    let (dir, ports) = (TempDir::new().unwrap(), free_ports(4));
    let peers = || ports.iter().map(|port| format!("127.0.0.1:{port}"));
    let [first, second, third, fourth] = [0, 1, 2, 3].map(|at| cluster(&dir, &[ports[at]]).remove(0));
    let mut revisions = vec![first.run_alone().await];
    // The second and the third know nothing of each other.
    for (disk, copy) in [(&second, first.copy_backup("one")), (&third, first.copy_backup("two"))] {
        disk.restore(&plan(&Env::os(), &copy).await.old_peers(peers())).await;
        revisions.push(disk.run_alone().await);
    }
    // The fourth is at none of the addresses that it calls, and knows the second only as a relative.
    assert!(!Lineage::predecessors(&Folder::new(&Env::os(), third.backup())).is_empty());
    fourth.restore(&plan(&Env::os(), &third.backup()).await.old_peers(peers().take(3))).await;
    let newest = fourth.start().await;
    revisions.push(write(&newest).await);
    tokio::join!(first.is_ended(), second.is_ended(), third.is_ended());
    revisions.push(write(&newest).await);
    assert!(revisions.is_sorted_by(|a, b| a < b) && revisions[4] < 1 << 53, "{revisions:?}");
    newest.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_are_restored_at_different_times_agree_on_new_revisions() {
    let (dir, ports) = (TempDir::new().unwrap(), free_ports(3));
    let source = cluster(&dir, &ports[..1]).remove(0);
    let mut highest = source.run_alone().await;
    for round in 0..2 {
        let disks = cluster(&dir, &ports);
        for (at, disk) in (0..).zip(&disks) {
            let copy = source.copy_backup(&format!("copy{round}{at}"));
            disk.restore(&plan(&with_clock(round * DAY_S + at * 60), &copy).await).await;
        }
        let mut members = futures::future::join_all(disks[..2].iter().map(Disk::start)).await;
        let revision = write(&members[0]).await;
        assert!(revision > highest + 1, "{revision} after {highest}");
        // The latest one comes late.
        members.push(disks[2].start().await);
        let last = write(&members[2]).await;
        assert!(last - revision < 100);
        for member in &members {
            until("all have the same revision", || member.mvcc().revision() >= last).await;
            assert_eq!(member.mvcc().hash_kv(last), members[0].mvcc().hash_kv(last));
            let from_before = pb::RangeRequest { revision: highest, ..get("key") };
            assert_eq!(member.mvcc().range(&from_before), Err(keelstone_etcd_api::ApiError::Compacted));
        }
        highest = last;
        futures::future::join_all(members.into_iter().map(RunningStore::shutdown)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_clock_or_time_is_named_and_known_revisions_outweigh_the_clock() {
    let (dir, ports) = (TempDir::new().unwrap(), free_ports(1));
    let source = cluster(&dir, &ports).remove(0);
    let revision = source.run_alone().await;
    let (env, backup) = (Env::os(), source.backup());
    let now_ms = u64::try_from(env.wall_now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    for (unix_ms, why) in [(now_ms + 3_600_000, "is in the future"), (1_000, "the backup starts at")] {
        let said = Restore::plan(&env, &backup, Target::Time(unix_ms)).await.err().unwrap().to_string();
        assert!(said.contains(why) && said.contains("times that can be restored: 2"), "{said}");
    }
    let right = plan(&env, &backup).await;
    right.check_clock().unwrap();
    let contents = right.contents(&env, Arc::new(MemEngine::volatile())).await.unwrap();
    assert_eq!(contents.get(b"key").await.unwrap().unwrap().mod_revision, revision);
    assert!(plan(&with_clock(-DAY_S), &backup).await.check_clock().unwrap_err().to_string().contains("set the clock"));
    let (too_late, disk) = (plan(&with_clock(300 * 365 * DAY_S), &backup).await, cluster(&dir, &ports).remove(0));
    assert!(too_late.run(&env, &disk.0, disk.engine()).await.unwrap_err().to_string().contains("JSON numbers"));

    let soon = plan(&with_clock(10), &backup).await;
    let by_clock = soon.start_revision();
    assert_eq!(
        soon.above(right.start_revision()).start_revision(),
        by_clock,
        "a third restore may know only the clock"
    );
    let ahead = plan(&with_clock(700 * DAY_S), &backup).await;
    assert!(right.above(ahead.start_revision()).start_revision() > ahead.start_revision());
    disk.restore(&ahead).await;
    assert!(plan(&env, &backup).await.start_revision() > ahead.start_revision(), "the directory remembers");
}
