//! The commands of docs/guides/backup.md on backups, by the binary, on real processes and RocksDB.

// Tests start processes and touch files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod common;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use common::{Running, TIME_MAX, fails, free_address, ok, run};
use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_store_client::{EtcdKv, GrpcKv, GrpcKvOptions};
use tempfile::TempDir;

struct MemberSite {
    data: PathBuf,
    client: String,
    peer: String,
    cluster: String,
}

impl MemberSite {
    fn new(dir: &Path, name: &str) -> Self {
        let peer = format!("http://{}", free_address());
        let cluster = format!("default={peer}");
        Self { data: dir.join(name), client: free_address(), peer, cluster }
    }

    fn data(&self) -> &str {
        self.data.to_str().unwrap()
    }

    /// Starts the member and waits until there is a leader.
    async fn start(&self, more: &[&str]) -> (Running, GrpcKv) {
        let running = self.launch(more);
        (running, self.kv().await)
    }

    fn launch(&self, more: &[&str]) -> Running {
        let arguments = ["store", "--data-dir", self.data(), "--initial-cluster", &self.cluster];
        let client = format!("http://{}", self.client);
        let clients = ["--listen-client-urls", &client, "--advertise-client-urls", &client];
        let peers = ["--listen-peer-urls", &self.peer, "--initial-advertise-peer-urls", &self.peer];
        Running::start(&[&arguments[..], &clients[..], &peers[..], more].concat())
    }

    async fn kv(&self) -> GrpcKv {
        let kv = GrpcKv::new(&Env::os(), GrpcKvOptions::new(vec![self.client.clone()])).unwrap();
        let ready = async {
            while !matches!(kv.status().await, Ok(status) if status.leader != 0) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(TIME_MAX, ready).await.expect("the store starts");
        kv
    }
}

async fn put(kv: &GrpcKv, value: String) -> i64 {
    let request = pb::PutRequest { key: b"a"[..].into(), value: value.into(), ..Default::default() };
    kv.put(request).await.unwrap().header.unwrap().revision
}

async fn get(kv: &GrpcKv) -> (i64, Vec<u8>) {
    let answer = kv.range(pb::RangeRequest { key: b"a"[..].into(), ..Default::default() }).await.unwrap();
    (answer.header.unwrap().revision, answer.kvs[0].value.to_vec())
}

/// Waits until the backup in `dir` holds `revision`. `--status` would report that up to 10 seconds later.
async fn until_backed_up(dir: &str, revision: i64) {
    until_printed(&["store", "verify", dir], &format!(" to {revision}\n")).await;
}

async fn until_printed(command: &[&str], text: &str) {
    let reached = async {
        while !String::from_utf8_lossy(&run(command).stdout).contains(text) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TIME_MAX, reached).await.expect("the backup follows");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_are_made_checked_and_restored() {
    use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
    let dir = TempDir::new().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (snapshot, own, remote, exported) = (path("snapshot.db"), path("own"), path("remote"), path("exported.db"));
    let site = MemberSite::new(dir.path(), "data");
    let (store, kv) = site.start(&["--backup-dir", &own]).await;
    for i in 0..20 {
        put(&kv, format!("before {i}")).await;
    }

    // A snapshot.
    let saved = ok(&["store", "snapshot", "save", &snapshot, "--endpoints", &site.client]);
    assert!(saved.starts_with("snapshot of revision 21 saved"), "{saved}");
    assert!(ok(&["store", "snapshot", "status", &snapshot]).contains(", 21, "));

    // Full backups alone, one a night; old ones go.
    let nightly = path("nightly");
    let mut newest = 21;
    for night in 0..3 {
        let once = ["store", "backup", "--once", "--keep", "2", "--dir", &nightly, "--endpoints", &site.client];
        assert_eq!(ok(&once), format!("full backup of revision {newest}\n"));
        newest = put(&kv, format!("after night {night}")).await;
    }
    let kept = std::fs::read_dir(&nightly)
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().path().extension().is_some_and(|extension| extension == "db"));
    assert_eq!(kept.count(), 2);

    // A backup from another machine, which is killed and goes on.
    let backup = ["store", "backup", "--dir", &remote, "--endpoints", &site.client];
    let backing_up = Running::start(&backup);
    until_backed_up(&remote, newest).await;
    let middle = put(&kv, "middle".into()).await;
    until_backed_up(&remote, middle).await;
    until_backed_up(&own, middle).await;
    let then = time::OffsetDateTime::from(Env::os().wall_now());
    let then = then.format(&time::format_description::well_known::Rfc3339).unwrap();
    backing_up.signal(SIGKILL);
    let last = put(&kv, "last".into()).await;
    let backing_up = Running::start(&backup);
    for dir in [&remote, &own] {
        let complete = format!("complete up to revision {last}, 0 revisions behind");
        until_printed(&["store", "backup", "--dir", dir, "--status"], &complete).await;
    }
    backing_up.signal(SIGTERM);
    store.signal(SIGTERM);

    // Everything is whole, and an export is as good as a snapshot.
    ok(&["store", "verify", &snapshot, &nightly, &own, &remote, site.data()]);
    ok(&["store", "export", "--data-dir", site.data(), &exported]);
    assert!(ok(&["store", "verify", &exported]).contains(&format!("snapshot of revision {last}")));

    // Back to the middle: a new cluster whose revisions are new.
    let back = MemberSite::new(dir.path(), "back");
    let revision = middle.to_string();
    let token = ["--initial-cluster-token", "after-the-accident"];
    let restore = ["store", "restore", "--from", &remote, "--to-revision", &revision, "--data-dir", back.data()];
    ok(&[&restore[..], &["--initial-cluster", &back.cluster], &token].concat());
    let (restored, kv) = back.start(&token).await;
    let (first, value) = get(&kv).await;
    assert!(first > middle + 1_000_000_000 && value == b"middle", "{first}");
    assert_eq!(put(&kv, "on".into()).await, first + 1);
    restored.signal(SIGTERM);

    // The same for a whole master's folder, by the time.
    let master = path("m1");
    let restore = ["store", "restore", "--from", &own, "--to-time", &then, "--data-dir", &master, "--for-server"];
    ok(&[&restore[..], &["--name", "m1", "--initial-cluster", "m1=https://127.0.0.1:1,m2=https://127.0.0.1:2"]]
        .concat());
    assert!(Path::new(&master).join("store/wal").is_dir() && Path::new(&master).join("engine").is_dir());
    let verified = ok(&["store", "verify", &master]);
    assert!(verified.contains(&format!("engine: revision {}, ", middle + 1_000_000_000)), "{verified}");

    // A snapshot file, for each of three members.
    let names = ["a", "b", "c"];
    let mut three = names.map(|name| MemberSite::new(dir.path(), name));
    let cluster = names.iter().zip(&three).map(|(name, site)| format!("{name}={}", site.peer));
    let cluster = cluster.collect::<Vec<_>>().join(",");
    let mut running = Vec::new();
    for (name, site) in names.iter().zip(&mut three) {
        site.cluster.clone_from(&cluster);
        let restore = ["store", "restore", &snapshot, "--name", name, "--data-dir", site.data()];
        ok(&[&restore[..], &["--initial-cluster", &cluster], &token].concat());
        running.push(site.launch(&[&["--name", name][..], &token].concat()));
    }
    for site in &three {
        let (revision, value) = get(&site.kv().await).await;
        assert!(revision > first + 1 && value == b"before 19", "{revision} after {first}");
    }
    put(&three[0].kv().await, "of three".into()).await;
    assert_eq!(get(&three[2].kv().await).await.1, b"of three");
    drop(running);

    // A snapshot that etcd's users import keeps its revisions.
    let moved = MemberSite::new(dir.path(), "moved");
    ok(&["store", "import", &snapshot, "--data-dir", moved.data(), "--initial-cluster", &moved.cluster]);
    let (imported, kv) = moved.start(&[]).await;
    assert_eq!(get(&kv).await, (21, b"before 19".to_vec()));
    imported.signal(SIGTERM);

    // etcdutl's flags add exactly what they say, and a time that cannot be restored names those that can.
    let bumped = ["store", "restore", &snapshot, "--bump-revision", "1000", "--mark-compacted"];
    assert!(ok(&[&bumped[..], &["--data-dir", &path("bumped")]].concat()).starts_with("restored at revision 1021 in"));
    let at = |time| fails(&["store", "restore", "--from", &own, "--to-time", time, "--data-dir", &path("never")]);
    assert!(at("2020-01-31 12:00 UTC").contains("times that can be restored: 2"));
    assert!(at("2220-01-31T12:00:00Z").contains("is in the future"));
    assert!(at("2020-01-31 12:00").contains("needs a time zone"));

    // Nothing is overwritten; damage has a name.
    assert_eq!(run(&["store", "import", &snapshot, "--data-dir", moved.data()]).status.code(), Some(2));
    let mut bytes = std::fs::read(&snapshot).unwrap();
    bytes[5_000] ^= 1;
    std::fs::write(&snapshot, bytes).unwrap();
    let wrong = run(&["store", "verify", &snapshot, &remote]);
    let text = String::from_utf8_lossy(&wrong.stdout).into_owned();
    assert_eq!(wrong.status.code(), Some(1));
    assert!(text.contains("snapshot.db: WRONG: damaged: the snapshot's SHA-256"), "{text}");
    assert!(!run(&["store", "restore", &snapshot, "--data-dir", &path("never")]).status.success());
    assert!(!dir.path().join("never").exists() && !dir.path().join("never.part").exists());
}
