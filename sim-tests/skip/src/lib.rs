//! The one way for a check to say that it did not run, so that a green run means what it says.
//!
//! A check is *skipped* if this machine lacks what it needs; with `COMPLETE=1` that is a failure. A check is *deferred* if
//! it belongs to another target of the Makefile on every machine. Both are printed, and appended to the file
//! `$KEELSTONE_SKIPS`, from which `make test` makes its last lines.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // for tests and tools, outside the simulation

use std::{
    collections::BTreeSet,
    env,
    fmt::Display,
    fs::{self, OpenOptions},
    io::{self, Write},
    panic::Location,
    thread,
};

const FILE: &str = "KEELSTONE_SKIPS";
const SKIPPED: &str = "SKIPPED ";
const DEFERRED: &str = "DEFERRED ";

/// Records that the running test is skipped. The caller then returns.
///
/// # Panics
/// With `COMPLETE=1`.
#[track_caller]
pub fn test(why: impl Display) {
    // The test harness names a test's thread after the test.
    let name = format!("{} ({})", thread::current().name().unwrap_or("a test"), Location::caller().file());
    if let Err(refusal) = check(name, why) {
        panic!("{refusal}");
    }
}

/// Records that a check of a program or of the Makefile is skipped.
///
/// # Errors
/// With `COMPLETE=1`.
pub fn check(name: impl Display, why: impl Display) -> Result<(), String> {
    record(&format!("{SKIPPED}{name}: {why}"));
    match is_complete() {
        true => Err(format!("COMPLETE=1 allows no skip, but {name} cannot run: {why}")),
        false => Ok(()),
    }
}

/// Records that a check is deferred; `why` names the command that runs it.
pub fn defer(name: impl Display, why: impl Display) {
    record(&format!("{DEFERRED}{name}: {why}"));
}

/// Prints each recorded line once, and the counts.
///
/// # Errors
/// The file cannot be read, or it has a skip although `COMPLETE=1`.
pub fn print_summary() -> Result<(), String> {
    let path = env::var(FILE).map_err(|error| format!("${FILE}: {error}"))?;
    let text = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    let lines: BTreeSet<&str> = text.lines().collect();
    lines.iter().for_each(|line| println!("{line}"));
    let skipped = lines.iter().filter(|line| line.starts_with(SKIPPED)).count();
    println!("{skipped} skipped, {} deferred to other targets", lines.len() - skipped);
    match skipped > 0 && is_complete() {
        true => Err("COMPLETE=1 allows no skip".into()),
        false => Ok(()),
    }
}

fn is_complete() -> bool {
    env::var_os("COMPLETE").is_some_and(|value| !value.is_empty())
}

/// Panics if the file cannot be written: a lost line would make a run look complete.
fn record(text: &str) {
    // One line in one write, because tests append side by side.
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ") + "\n";
    // Not `eprint!`, which the test harness hides if the test passes.
    let _ = io::stderr().write_all(line.as_bytes());
    if let Ok(path) = env::var(FILE) {
        let file = OpenOptions::new().create(true).append(true).open(&path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).unwrap_or_else(|error| panic!("{path}: {error}"));
    }
}
