//! The binary on some seeds: green as it is, red with bugs and defects put in. With `--cfg madsim` only (`make madsim`).
#![cfg(madsim)]
#![allow(clippy::disallowed_methods, reason = "one seed per process")]

use std::process::Command;

/// The output and the exit code of a run with these arguments.
fn run(arguments: &[&str]) -> (String, Option<i32>) {
    let output = Command::new(env!("CARGO_BIN_EXE_keelstone-interleavings")).args(arguments).output();
    let output = output.expect("the binary starts");
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (said.concat(), output.status.code())
}

#[test]
fn openrafts_suite_passes_on_madsim() {
    keelstone_raft::pass_suite();
}

#[test]
fn the_core_keeps_its_invariants_and_a_seed_decides_its_run() {
    let (said, code) = run(&["--seeds", "1..12", "--twice-first", "4", "--jobs", "2"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("12 seeds: 0 failed; 0 of the 4 that ran twice had other hashes"), "{said}");
    assert!(said.contains("PowerLoss") && said.contains("Isolate"), "no fault struck: {said}");
    assert!(said.contains("members=3") && said.contains("members=5"), "all clusters have one size: {said}");
}

/// Each planted bug is found by its check in one of several seeds.
#[test]
fn known_bugs_are_found() {
    for (bug, check) in [
        ("etcd-13766", "equal state (4)"),
        ("etcd-14370", "commit on quorum (1)"),
        ("etcd-15220", "watch (5)"),
        ("etcd-15271", "watch (5)"),
        ("openraft-1802", "commit on quorum (1)"),
        ("raft-dev-2015", "one leader a term"),
    ] {
        let (said, code) = run(&["--seeds", "1..8", "--jobs", "2", "--plant", bug]);
        assert!(code == Some(0) && said.contains(&format!("violation: {check}")), "{bug}: {said}");
    }
}

/// One of the seeds must end in a violation whose text begins with `violation`.
fn is_found(defect: &str, seeds: &str, violation: &str) {
    let (said, code) = run(&["--seeds", seeds, "--jobs", "2", "--plant", defect]);
    assert!(code == Some(0) && said.contains(&format!("violation: {violation}")), "{defect}: {said}");
}

#[test]
fn a_silent_watch_is_found() {
    is_found("silent-watch", "1..6", "watch tells all (5)");
}

/// The defect drops keys that end with 3. Only a key that is never written again ends so: the state hash stays right.
#[test]
fn an_incomplete_install_is_found_by_the_data() {
    is_found("incomplete-install", "1..6", "equal state (4): members of one state hash have other data");
}

#[test]
fn the_present_in_place_of_the_past_is_found() {
    is_found("present-for-past", "1..1", "reads of the log (2)");
}

#[test]
fn forgotten_leases_are_found() {
    is_found("forgotten-leases", "1..4", "leases end (6)");
}

#[test]
fn a_defect_of_the_server_is_refused() {
    assert_eq!(run(&["--plant", "impatient-lock", "--seed", "1"]).1, Some(2));
}

#[test]
fn wrong_arguments_are_refused_with_code_2() {
    for wrong in [&["--seeds", "5..1"][..], &["--seed", "x"], &["--plant", "nothing", "--seed", "1"], &[]] {
        assert_eq!(run(wrong).1, Some(2));
    }
}
