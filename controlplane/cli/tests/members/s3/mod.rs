//! Backups in a bucket of a real server, as docs/guides/backup.md has them (`make e2e-s3`).

mod measure;
mod server;

use std::{fs, net::Shutdown, process::Command, time::Duration};

use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_store_client::{EtcdKv, GrpcKv};
use nix::sys::signal::Signal;
use server::{ACCESS_KEY, S3Server, SECRET, URL, write_credentials};
use tempfile::TempDir;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use tokio::runtime::Runtime;

use crate::{
    common::{KEELSTONE, Running, TIME_MAX, eventually, fails, ok, run},
    load::store,
    masters::{CONFIG_MAPS, Cluster, replace_value, words},
};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.path(name).display().to_string()
}

fn bucket_flags(cluster: &Cluster, endpoint: &str) -> Vec<String> {
    let files = [("s3-credentials", "s3.credentials"), ("s3-ca", "pki/ca.crt"), ("key", "pki/recovery.key")];
    let files = files.into_iter().flat_map(|(flag, name)| [format!("--backup-{flag}-file"), path(cluster, name)]);
    files.chain(["--backup-s3-endpoint".to_owned(), endpoint.to_owned()]).collect()
}

/// Ends a master of `keelstone up`, and returns its flags with those of a backup to `endpoint`.
fn with_backup(cluster: &Cluster, name: &str, endpoint: &str) -> Vec<String> {
    let backup = ["--backup-url", URL, "--backup-dir", &path(cluster, &format!("{name}-backup"))].map(str::to_owned);
    let flags = [cluster.arguments(name), backup.to_vec(), bucket_flags(cluster, endpoint)].concat();
    cluster.kill(&[name]);
    flags
}

/// A metric of a master; 0 while it does not answer.
fn metric(cluster: &Cluster, master: usize, name: &str) -> i64 {
    let text = cluster.ask(master, "GET", "/metrics", "");
    let value = text.lines().find_map(|line| line.strip_prefix(&format!("keelstone_backup_{name} ")));
    value.map_or(0, |value| value.parse().unwrap())
}

/// Makes a ConfigMap, and returns a revision that has it.
fn create(cluster: &Cluster, name: &str) -> i64 {
    let mut revision = None;
    eventually("an object is made", || {
        cluster.creates(0, name);
        let made = cluster.get(0, &format!("{CONFIG_MAPS}/{name}")).unwrap_or_default();
        revision = made["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
        revision.is_some()
    });
    revision.unwrap()
}

fn until_uploaded(cluster: &Cluster, master: usize, revision: i64) {
    eventually("the bucket has the revision", || metric(cluster, master, "s3_revision") >= revision);
}

/// The revision at which `keelstone store restore` has made `data_dir`.
fn restore(data_dir: &str, flags: &[&str]) -> i64 {
    let _ = fs::remove_dir_all(data_dir);
    let said = ok(&[&["store", "restore", "--from", URL, "--data-dir", data_dir], flags].concat());
    assert!(!fs::exists(format!("{data_dir}.download")).unwrap());
    said.split("restored at revision ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap()
}

async fn put(store: &GrpcKv, key: String, bytes: usize) -> i64 {
    let mut value = vec![0; bytes];
    Env::os().random().fill(&mut value);
    let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    store.put(request).await.unwrap().header.unwrap().revision
}

#[test]
#[ignore = "needs SeaweedFS on PATH and a network of its own: make e2e-s3"]
fn masters_that_lost_their_disks_come_back_from_the_bucket() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let s3 = S3Server::beside(&cluster);
    let mut flags = NAMES.map(|name| with_backup(&cluster, name, &s3.https()));
    let bucket = bucket_flags(&cluster, &s3.https());
    let bucket = words(&bucket);
    fs::create_dir_all(cluster.path("m1-backup/keys")).unwrap();
    fs::write(cluster.path("m1-backup/keys/record"), "the-early-record").unwrap();
    let masters = flags.each_ref().map(|flags| Running::start(&words(flags)));

    let early = create(&cluster, "the-early-one");
    (0..3).for_each(|master| until_uploaded(&cluster, master, early));
    let moment = OffsetDateTime::now_utc().format(&Rfc3339).unwrap();
    let late = create(&cluster, "the-late-one");
    for master in 0..3 {
        until_uploaded(&cluster, master, late);
        eventually("the first trial succeeds", || metric(&cluster, master, "trial_success_unix_seconds") > 0);
    }
    let said = ok(&[&["store", "trial-restore", URL], &bucket[..], &words(&cluster.store_flags(1))].concat());
    assert!(said.contains("equal to the store's"), "{said}");
    let said = ok(&[&["store", "verify", URL, &path(&cluster, "m1-backup")], &bucket[..]].concat());
    assert_eq!(said.matches(": ok: 1 full backups").count(), 4, "{said}");

    drop(masters);
    for object in s3.list("cluster/") {
        let content = String::from_utf8_lossy(&s3.get(&object.key)).into_owned();
        assert!(content.starts_with("KSSEAL") && !content.contains("the-early") && !content.contains("/registry"));
    }
    let all = replace_value(&mut flags[0], "--initial-cluster", str::to_owned);
    for name in NAMES {
        fs::remove_dir_all(cluster.path(&format!("{name}-backup"))).unwrap();
        let member = ["--for-server", "--name", name, "--initial-cluster", &all, "--initial-cluster-token", "again"];
        // The masters' copies have each change at a slightly different time, but all choose the same copy.
        restore(&path(&cluster, name), &[&member[..], &["--to-time", &moment], &bucket[..]].concat());
    }
    let _masters = flags.each_ref().map(|flags| Running::start(&words(flags)));
    eventually("all masters have the early object", || cluster.agree("the-early-one"));
    assert!(!cluster.agree("the-late-one"));

    // The new cluster writes to the same URL: it is the newest, and the old one's moments stay.
    let after = create(&cluster, "after");
    until_uploaded(&cluster, 0, after);
    let (other, kept) = (path(&cluster, "other"), [&bucket[..], &["--keep-revisions"]].concat());
    assert!(restore(&other, &kept) >= after);
    assert_eq!(restore(&other, &[&kept[..], &["--to-revision", &late.to_string()]].concat()), late);
}

#[test]
#[ignore = "needs SeaweedFS on PATH and a network of its own: make e2e-s3"]
fn a_master_outlasts_its_bucket_and_mistakes_are_named() {
    let cluster = Cluster::of_one();
    let mut s3 = S3Server::beside(&cluster);
    let (flags, log) = (with_backup(&cluster, "m1", &s3.https()), cluster.path("log"));
    write_credentials(&cluster, "mistyped");
    let master = Running::spawn(Command::new(KEELSTONE).args(&flags).stderr(fs::File::create(&log).unwrap()));
    let log = || fs::read_to_string(&log).unwrap();
    let revision = create(&cluster, "refused");
    eventually("the log names the cause", || log().contains("check the credentials"));
    assert_eq!(metric(&cluster, 0, "s3_failing"), 1);
    write_credentials(&cluster, SECRET);
    until_uploaded(&cluster, 0, revision);

    s3.kill();
    let revision = create(&cluster, "meanwhile");
    eventually("the failure shows", || metric(&cluster, 0, "s3_failing") == 1);
    assert!(cluster.ask(0, "GET", "/readyz", "").contains(" 200 ") && metric(&cluster, 0, "s3_revision") < revision);
    s3.start();
    until_uploaded(&cluster, 0, revision);
    assert!(master.signal(Signal::SIGTERM).success());
    assert!(log().contains("works again") && !log().contains("X-Amz") && !log().contains(SECRET), "{}", log());

    let data_dir = path(&cluster, "restored");
    let mistake = |url: &str, flag: &str, value: &str| {
        let mut bucket = bucket_flags(&cluster, &s3.https());
        replace_value(&mut bucket, flag, |_| value.to_owned());
        fails(&[&["store", "restore", "--from", url, "--data-dir", &data_dir], &words(&bucket)[..]].concat())
    };
    fs::write(cluster.path("other.key"), Env::os().random().uuid()).unwrap();
    for (url, flag, value, expected) in [
        (URL, "--backup-key-file", path(&cluster, "other.key"), "wrong key"),
        (URL, "--backup-key-file", path(&cluster, "pki/ca.crt"), "a key is one line"),
        (URL, "--backup-key-file", path(&cluster, "none"), "pass its key with --backup-key-file"),
        (URL, "--backup-s3-ca-file", path(&cluster, "pki/store-ca.crt"), "--backup-s3-ca-file names"),
        (URL, "--backup-s3-credentials-file", path(&cluster, "other.key"), "aws_access_key_id = ..."),
        ("s3://backups/other", "--backup-s3-endpoint", s3.https(), "s3://backups/other holds no backup"),
        ("s3://others/cluster", "--backup-s3-endpoint", s3.https(), "the bucket others does not exist"),
    ] {
        let said = mistake(url, flag, &value);
        assert!(said.contains(expected) && !fs::exists(&data_dir).unwrap(), "{flag} {value}: {said}");
    }

    // Settings from variables, and a listing of more than a page.
    (0..1_001).for_each(|number| s3.put(&format!("cluster/0-{number}"), b""));
    assert_eq!(s3.list("cluster/0-").len(), 1_001);
    let mut trial = Command::new(KEELSTONE);
    trial.args([
        "store",
        "trial-restore",
        URL,
        "--no-compare",
        "--backup-key-file",
        &path(&cluster, "pki/recovery.key"),
    ]);
    trial.envs([("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
    assert!(trial.env("AWS_ENDPOINT_URL_S3", s3.http()).status().unwrap().success());
}

#[test]
#[ignore = "needs SeaweedFS on PATH and a network of its own: make e2e-s3"]
fn a_large_backup_survives_a_kill_and_shows_every_damage() {
    let cluster = Cluster::of_one();
    let s3 = S3Server::beside(&cluster);
    let revision = Runtime::new().unwrap().block_on(async {
        let (store, mut revision) = (store(&cluster), 0);
        for number in 0..20 {
            revision = put(&store, format!("large/{number}"), 1 << 20).await;
        }
        revision
    });
    let (stalling, stalls) = s3.stalling_after(12 << 20);
    let (mut flags, bucket) = (with_backup(&cluster, "m1", &stalling), bucket_flags(&cluster, &s3.http()));
    let (bucket, data_dir) = (words(&bucket), path(&cluster, "restored"));
    let restore_fails =
        || fails(&[&["store", "restore", "--from", URL, "--data-dir", &data_dir], &bucket[..]].concat());
    let pieces = || Vec::from_iter(s3.list("cluster/").into_iter().filter(|object| object.key.contains("/full-")));

    let master = Running::start(&words(&flags));
    let stalled = stalls.recv_timeout(TIME_MAX).unwrap();
    create(&cluster, "while-stalled");
    drop(master);
    stalled.shutdown(Shutdown::Both).unwrap();
    let left = pieces();
    assert_eq!(left.len(), 1, "{left:?}");
    assert!(restore_fails().contains("holds no backup"));

    replace_value(&mut flags, "--backup-s3-endpoint", |_| s3.http());
    let master = Running::start(&words(&flags));
    until_uploaded(&cluster, 0, revision);
    eventually("the first trial succeeds", || metric(&cluster, 0, "trial_success_unix_seconds") > 0);
    drop(master);
    assert!(restore(&data_dir, &[&bucket[..], &["--keep-revisions"]].concat()) >= revision);
    fs::remove_dir_all(&data_dir).unwrap();

    let whole = Vec::from_iter(pieces().into_iter().map(|object| object.key).filter(|key| *key != left[0].key));
    assert_eq!(whole.len(), 3, "{whole:?}");
    let (victim, content) = (&whole[0], s3.get(&whole[0]));
    s3.delete(victim);
    assert!(restore_fails().contains(&format!("{victim} is missing")));
    let mut changed = content.clone();
    changed[1_000] ^= 1;
    for damaged in [content[..content.len() - 1].to_vec(), [&content[..], b"more"].concat(), s3.get(&whole[1]), changed]
    {
        s3.put(victim, &damaged);
        assert!(restore_fails().contains(&format!("{victim}: it was changed, truncated or renamed")));
    }
    let verified = run(&[&["store", "verify", URL], &bucket[..]].concat());
    assert!(!verified.status.success() && String::from_utf8_lossy(&verified.stdout).contains(victim));

    // The master's trial finds the damage and mends it, and what the kill left is deleted.
    flags.push("--backup-trial-interval=10s".into());
    let _master = Running::start(&words(&flags));
    eventually("a trial fails", || metric(&cluster, 0, "trial_failing") == 1);
    eventually("the next one succeeds", || metric(&cluster, 0, "trial_failing") == 0);
    ok(&[&["store", "verify", URL], &bucket[..]].concat());
    std::thread::sleep(Duration::from_secs(30));
    eventually("the leftover is gone", || !pieces().contains(&left[0]));
}
