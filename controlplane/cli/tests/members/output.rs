//! Commands and servers whose output cannot be written.

use std::{
    fs::File,
    io::{PipeWriter, pipe},
    process::{Command, Stdio},
};

use nix::sys::signal::Signal;

use crate::{
    common::{KEELSTONE, Running, eventually, free_address, run},
    masters::{CONFIG_MAPS, Cluster, words},
};

/// What a command writes to after `head` has exited.
fn closed_pipe() -> PipeWriter {
    pipe().unwrap().1
}

fn full_disk() -> File {
    File::options().write(true).open("/dev/full").unwrap()
}

fn start(arguments: &[&str], stdout: impl Into<Stdio>, stderr: impl Into<Stdio>) -> Running {
    Running::spawn(Command::new(KEELSTONE).args(arguments).env("KEELSTONE_LOG", "info").stdout(stdout).stderr(stderr))
}

fn code_with_closed_pipes(arguments: &[&str]) -> Option<i32> {
    start(arguments, closed_pipe(), closed_pipe()).wait().code()
}

#[test]
fn a_closed_pipe_changes_neither_the_work_nor_the_exit_code() {
    let (cluster, path) = (Cluster::of_one(), format!("{CONFIG_MAPS}/lost"));
    let [dir, kubeconfig] = ["", "kubeconfig"].map(|name| cluster.path(name).display().to_string());
    let revision = cluster.create_and_delete("lost");

    eventually("the status is healthy", || code_with_closed_pipes(&["status", "--kubeconfig", &kubeconfig]) == Some(0));
    for arguments in [
        &["version"][..],
        &["completion", "bash"],
        &["clusters"],
        &["status", "--dir", &dir],
        &["status", "--watch", "--kubeconfig", &kubeconfig],
        &["undo", "configmap/lost", "--to", &revision, "--yes", "--kubeconfig", &kubeconfig],
        &["history", "configmap/lost", "--kubeconfig", &kubeconfig],
        &["down", "--dir", &dir],
        &["up", "--dir", &dir],
    ] {
        assert_eq!(code_with_closed_pipes(arguments), Some(0), "{arguments:?}");
    }
    assert_eq!(cluster.get(0, &path).unwrap()["metadata"]["name"], "lost");
    assert_eq!(code_with_closed_pipes(&["kill", "--dir", &dir, "no-such-process"]), Some(2));
}

#[test]
fn a_command_fails_if_its_result_does_not_fit_on_the_disk() {
    assert_eq!(start(&["completion", "bash"], full_disk(), Stdio::null()).wait().code(), Some(1));
}

#[test]
fn a_master_works_while_its_log_is_on_a_full_disk() {
    let cluster = Cluster::of_one();
    let arguments = cluster.arguments("m1");
    cluster.kill(&["m1"]);
    let mut master = start(&words(&arguments), Stdio::null(), full_disk());
    eventually("the master writes or exits", || master.has_ended() || cluster.creates(0, "unlogged"));
    assert!(!master.has_ended());
    assert!(master.signal(Signal::SIGTERM).success());
}

#[test]
fn a_store_works_while_one_of_its_logs_is_on_a_full_disk() {
    let (dir, clients) = (tempfile::tempdir().unwrap(), format!("http://{}", free_address()));
    let log = dir.path().join("log");
    let arguments = [
        "store".into(),
        format!("--data-dir={}", dir.path().join("data").display()),
        format!("--log-outputs=stderr,{}", log.display()),
        format!("--listen-client-urls={clients}"),
        format!("--advertise-client-urls={clients}"),
        format!("--listen-peer-urls=http://{}", free_address()),
    ];
    let mut store = start(&words(&arguments), Stdio::null(), full_disk());
    let responds = || run(&["store", "member", "list", "--endpoints", &clients]).status.success();
    eventually("the store responds or exits", || store.has_ended() || responds());
    assert!(!store.has_ended());
    assert!(store.signal(Signal::SIGTERM).success());
    assert!(log.metadata().unwrap().len() > 0, "the other output is still written");
}
