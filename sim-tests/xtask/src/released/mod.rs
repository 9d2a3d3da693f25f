//! Checks that everything a release offered is still there: commands, flags, metrics, make targets, scripts and public
//! Rust items with their signatures. Also checks that no released type gains a member that breaks other crates: a field
//! of an exhaustive struct, a variant of an exhaustive enum, or a trait item without a default.
//!
//! `released/REVISION.txt` lists what that release added to the ones before it. `keelstone-xtask released add REVISION`
//! writes such a file. Everything is read from source, so nothing is built. Items that procedural macros or `.proto` files
//! generate, trait implementations and generic bounds are not compared.

mod commands;
mod inventory;
mod items;
mod macros;
pub mod names;
mod signature;
mod workspace;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use inventory::Inventory;
use items::Members;
use workspace::Workspace;

const LISTS: &str = "sim-tests/xtask/released";
/// Lines of `REVISION NAME` for what cannot be kept, below a comment that says why. A line covers only that name.
const EXCEPTIONS: &str = "exceptions";

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

pub fn run(arguments: &[String]) -> ExitCode {
    let root = repository();
    let outcome = match arguments {
        [] => check(&root),
        [add, revision] if add == "add" => add_release(&root, revision).map(|()| Vec::new()),
        _ => Err("usage: keelstone-xtask released [add REVISION]".into()),
    };
    let faults = outcome.unwrap_or_else(|error| vec![error.to_string()]);
    faults.iter().for_each(|fault| eprintln!("released: {fault}"));
    if faults.is_empty() {
        println!("released: ok");
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// What the tree at `root` offers.
fn inventory(root: &Path, members: Members) -> Result<Inventory> {
    let workspace = Workspace::read(root)?;
    let mut inventory = Inventory::default();
    commands::list(&workspace, &mut inventory)?;
    names::list(root, &workspace, &mut inventory)?;
    items::list(&workspace, members, &mut inventory);
    Ok(inventory)
}

/// The committed lists, by revision.
fn releases(root: &Path) -> Result<Vec<(String, Inventory)>> {
    let mut releases = Vec::new();
    for entry in fs::read_dir(root.join(LISTS))? {
        let path = entry?.path();
        let revision = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if revision != EXCEPTIONS {
            releases.push((revision, Inventory::parse(&fs::read_to_string(&path)?)));
        }
    }
    releases.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(releases)
}

/// One line for each released thing that is gone or changed, and for each exception that is not needed.
fn check(root: &Path) -> Result<Vec<String>> {
    let current = inventory(root, Members::AtEveryPath)?;
    let exceptions = fs::read_to_string(root.join(LISTS).join(EXCEPTIONS).with_extension("txt"))?;
    let exceptions: BTreeSet<&str> = exceptions.lines().filter(|l| !l.is_empty() && !l.starts_with('#')).collect();
    let mut unneeded = exceptions.clone();
    let mut faults = Vec::new();
    for (revision, released) in releases(root)? {
        for (name, problem) in released.broken_in(&current) {
            let name = format!("{revision} {name}");
            match exceptions.get(name.as_str()) {
                Some(exception) => drop(unneeded.remove(exception)),
                None => faults.push(format!("{name} {problem}")),
            }
        }
    }
    faults.extend(unneeded.iter().map(|name| format!("{name} is not broken: remove it from {EXCEPTIONS}.txt")));
    Ok(faults)
}

fn add_release(root: &Path, revision: &str) -> Result<()> {
    let list = root.join(LISTS).join(format!("{revision}.txt"));
    if list.exists() {
        return Err(format!("{LISTS}/{revision}.txt exists already").into());
    }
    let folder = tempfile::tempdir()?;
    let archive = folder.path().join("tree.tar");
    succeed(Command::new("git").current_dir(root).args(["archive", revision, "--output"]).arg(&archive))?;
    succeed(Command::new("tar").current_dir(&folder).arg("-xf").arg(&archive))?;
    let mut added = inventory(folder.path(), Members::AtFirstPath)?;
    releases(root)?.iter().for_each(|(_, earlier)| added.remove(earlier));
    Ok(fs::write(list, added.to_string())?)
}

fn succeed(command: &mut Command) -> Result<()> {
    match command.status()? {
        status if status.success() => Ok(()),
        status => Err(format!("{command:?}: {status}").into()),
    }
}

#[cfg(test)]
mod tests;
