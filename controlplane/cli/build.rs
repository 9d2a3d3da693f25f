//! Finds the git commit that the program is built from.
//!
//! Only this crate asks, so a new commit recompiles nothing else. `KEELSTONE_COMMIT` and `KEELSTONE_COMMIT_DATE` replace
//! git's answers, for builds from a source archive. The date is the commit's, which keeps builds reproducible.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // runs at build time

use std::{env, path::PathBuf, process::Command};

const COMMIT: &str = "KEELSTONE_COMMIT";
const DATE: &str = "KEELSTONE_COMMIT_DATE";

fn main() {
    let given = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let (commit, date) = match given(COMMIT) {
        Some(commit) => (commit, String::new()),
        None => head().unwrap_or_default(),
    };
    for (name, value) in [(COMMIT, commit), (DATE, given(DATE).unwrap_or(date))] {
        println!("cargo::rerun-if-env-changed={name}");
        println!("cargo::rustc-env=BUILT_{name}={value}");
    }
}

/// The hash and the date of `HEAD`.
fn head() -> Option<(String, String)> {
    // A source archive may be unpacked inside another project's repository.
    git(&["rev-parse", "--show-prefix"]).filter(|prefix| prefix == "controlplane/cli/")?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    let refs = git_path("reftable").filter(|table| table.exists()).or_else(|| git_path(&branch?));
    for path in git_path("HEAD").iter().chain(&refs) {
        // A packed branch has no file until its next commit, and cargo would take a missing file as always changed.
        println!("cargo::rerun-if-changed={}", path.ancestors().find(|path| path.exists())?.display());
    }
    let date = "--date=format-local:%Y-%m-%dT%H:%M:%SZ";
    let line = git(&["log", "-1", "--no-show-signature", "--format=%H %cd", date])?;
    line.split_once(' ').map(|(commit, date)| (commit.to_owned(), date.to_owned()))
}

fn git_path(name: &str) -> Option<PathBuf> {
    git(&["rev-parse", "--git-path", name]).map(PathBuf::from)
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).env("TZ", "UTC").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
