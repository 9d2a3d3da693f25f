//! Skips are seen, counted and, with `COMPLETE=1`, refused. Each case is a process, for the sake of its variables.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    env,
    path::Path,
    process::{Command, Output},
};

use tempfile::NamedTempFile;

const PROGRAM: &str = env!("CARGO_BIN_EXE_keelstone-skip");
/// Makes the first test play one that lacks something.
const LACKING: &str = "KEELSTONE_SKIP_LACKING";
const FIRST_TEST: &str = "a_skipped_test_is_named_and_fails_only_a_complete_run";

fn run(program: impl AsRef<Path>, arguments: &[&str], file: &NamedTempFile, complete: &str) -> Output {
    let mut command = Command::new(program.as_ref());
    command.args(arguments).env("KEELSTONE_SKIPS", file.path()).env("COMPLETE", complete).env(LACKING, "1");
    command.output().unwrap()
}

#[test]
fn a_skipped_test_is_named_and_fails_only_a_complete_run() {
    if env::var_os(LACKING).is_some() {
        keelstone_skip::defer("a long one", "make nightly");
        return keelstone_skip::test("there is\nno etcd");
    }
    let (tests, file) = (env::current_exe().unwrap(), NamedTempFile::new().unwrap());
    let line = format!("SKIPPED {FIRST_TEST} ({}): there is no etcd\n", file!());

    let passed = run(&tests, &[FIRST_TEST], &file, "");
    assert!(passed.status.success() && String::from_utf8_lossy(&passed.stderr).contains(&line), "{passed:?}");
    assert!(!run(&tests, &[FIRST_TEST], &file, "1").status.success());

    let summary = run(PROGRAM, &["summary"], &file, "");
    assert!(summary.status.success());
    let expected = format!("DEFERRED a long one: make nightly\n{line}1 skipped, 1 deferred to other targets\n");
    assert_eq!(String::from_utf8_lossy(&summary.stdout), expected);
}

#[test]
fn a_complete_run_allows_what_is_deferred_and_no_skipped_check() {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, "DEFERRED a long one: make nightly\n").unwrap();
    assert!(run(PROGRAM, &["summary"], &file, "1").status.success());

    let skip = ["check", "e2e", "there is no kubectl"];
    assert!(run(PROGRAM, &skip, &file, "").status.success());
    assert!(!run(PROGRAM, &skip, &file, "1").status.success());
    assert!(!run(PROGRAM, &["summary"], &file, "1").status.success());
}
