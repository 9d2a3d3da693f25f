//! The programs `ip` and `bridge`, and the kernel's settings for routing.
#![allow(clippy::disallowed_methods)] // a leaf: it changes settings of the kernel

use std::io;

use keelstone_programs::output;
use serde_json::Value;

use crate::Family;

/// Turns on a setting below `/proc/sys/net/ipv4`. In a container it may be right and read-only.
pub fn turn_on(setting: &str) -> io::Result<()> {
    let path = format!("/proc/sys/net/ipv4/{setting}");
    if std::fs::read_to_string(&path).is_ok_and(|text| text.trim() == "1") {
        return Ok(());
    }
    std::fs::write(&path, "1").map_err(|error| io::Error::new(error.kind(), format!("{path}: {error}")))
}

/// The option of `ip` that selects a family.
pub fn option(family: Family) -> &'static str {
    if family == Family::V4 { "-4" } else { "-6" }
}

/// The entries that `ip` or `bridge` lists.
pub async fn list(program: &str, words: &str) -> io::Result<Vec<Value>> {
    let listed = run(program, &format!("-json {words}"), String::new()).await?;
    match listed.trim() {
        "" => Ok(Vec::new()),
        listed => serde_json::from_str(listed).map_err(|error| io::Error::other(format!("{program} {words}: {error}"))),
    }
}

/// Runs commands, each by itself: one that fails holds up no other.
pub async fn batch(program: &str, commands: String) -> io::Result<()> {
    if !commands.is_empty() {
        run(program, "-force -batch -", commands).await?;
    }
    Ok(())
}

pub async fn run(program: &str, words: &str, input: String) -> io::Result<String> {
    let output = output(program, &words.split(' ').collect::<Vec<_>>(), input).await?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => {
            let said = String::from_utf8_lossy(&output.stderr);
            Err(io::Error::other(format!("{program}: {}", said.lines().next().unwrap_or("it failed"))))
        }
    }
}
