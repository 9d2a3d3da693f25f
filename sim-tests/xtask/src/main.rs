//! Chores of the repository: `cargo run -p keelstone-xtask -- <chore>`.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a tool for people, outside the simulation

mod facts;
mod named;
mod promises;
mod release_check;
mod released;
mod tidy;
mod unit;
mod unused;
mod wording;

use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        Some("facts") => facts::run(std::env::args().skip(2).collect()),
        Some("gates") => facts::gates::run(&std::env::args().skip(2).collect::<Vec<_>>()),
        Some("licences") => licences(),
        Some("release-check") => release_check::run(std::env::args().nth(2)),
        Some("released") => released::run(&std::env::args().skip(2).collect::<Vec<_>>()),
        Some("tidy") => tidy::run(),
        Some("unit") => unit::run(std::env::args().nth(2)),
        _ => {
            eprintln!("usage: keelstone-xtask facts|gates|licences|release-check|released|tidy|unit");
            ExitCode::from(2)
        }
    }
}

/// The old name of `make deny`.
fn licences() -> ExitCode {
    let made = Command::new("make").args(["-C", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."), "deny"]).status();
    match made.inspect_err(|error| eprintln!("make: {error}")) {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}
