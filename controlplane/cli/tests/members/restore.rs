//! The restore of whole masters, as docs/guides/backup.md has it.

use std::fs;

use tempfile::TempDir;

use crate::{
    common::{Running, eventually, ok, refuses, run},
    masters::{Cluster, replace_value, words},
};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

#[test]
fn masters_are_restored_from_a_snapshot_and_start_with_the_flags_that_they_had() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let path = |name: &str| cluster.path(name).display().to_string();
    let store = cluster.store_flags(0);
    let tool = |arguments: &[&str]| ok(&[&["store"], arguments, &words(&store)].concat());
    assert!(cluster.creates(0, "saved"));
    tool(&["backup", "--once", "--dir", &path("backup")]);

    // A founder whose fellows were replaced, and one of their successors.
    let mut flags = NAMES.map(|name| cluster.arguments(name));
    let all = replace_value(&mut flags[0], "--initial-cluster", |all| all.split(',').next().unwrap().to_owned());
    flags[0].extend(["--backup-dir".to_owned(), path("backup")]);
    flags[1].push("--initial-cluster-state=existing".to_owned());

    cluster.kill(&["m2", "m3"]);
    eventually("the quorum is lost", || !cluster.ask(0, "GET", "/readyz", "").contains(" 200 "));
    tool(&["snapshot", "save", &path("snapshot.db")]);
    cluster.kill(&["m1"]);

    let restore = |folder: &str, name: &str, more: &[&str]| {
        fs::remove_dir_all(path(folder)).unwrap();
        let from = ["store", "restore", &path("snapshot.db"), "--data-dir", &path(folder), "--name", name];
        ok(&[&from[..], &["--initial-cluster", &all, "--initial-cluster-token", "after-the-accident"], more].concat());
    };
    restore("m2", "m1", &[]);
    assert!(refuses(&words(&flags[1])).contains("restore it with --name m2"));
    restore("m1", "m1", &["--for-server"]);
    restore("m2", "m2", &[]);
    restore("m3", "m3", &[]);
    let _masters = flags.each_ref().map(|flags| Running::start(&words(flags)));
    eventually("all masters have the saved object", || cluster.agree("saved"));
    assert!(cluster.creates(1, "after"));

    let status = |dir: &str| String::from_utf8(run(&["store", "backup", "--status", "--dir", dir]).stdout).unwrap();
    let revision = |status: String| status.split([' ', ',']).find_map(|word| word.parse::<i64>().ok());
    eventually("the restored cluster is backed up", || revision(status(&path("backup"))) > Some(1_000_000_000));
    let mut entries = fs::read_dir(path("backup")).unwrap().map(Result::unwrap);
    let aside = entries.find(|entry| entry.file_name().to_string_lossy().starts_with("cluster-"));
    ok(&["store", "verify", aside.expect("the old backup is kept").path().to_str().unwrap()]);
}
