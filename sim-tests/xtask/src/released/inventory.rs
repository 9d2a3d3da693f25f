//! The things that a tree offers, as text and in comparison.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::signature;

/// The entry of a type whose members other crates must name completely: in a struct literal, a `match` or a trait
/// implementation. Its signature lists those members, separated by commas.
pub const EXHAUSTIVE: &str = "{all}";

/// Names with their signatures, grouped by parent: a module, a type, a command, or `make`, `metric` and `script`.
///
/// As text, a parent has one line, on which its `name` or `name signature` entries follow, separated by tabs.
#[derive(Default)]
pub struct Inventory {
    parents: BTreeMap<String, BTreeMap<String, String>>,
    /// Pairs of an alias and the name that it stands for. A signature may have the second where it had the first.
    pub aliases: BTreeSet<(String, String)>,
}

impl Inventory {
    pub fn parse(text: &str) -> Self {
        let mut inventory = Self::default();
        for (parent, entries) in text.lines().filter_map(|line| line.split_once('\t')) {
            for entry in entries.split('\t') {
                let (name, signature) = entry.split_once(' ').unwrap_or((entry, ""));
                inventory.insert(parent, name, signature);
            }
        }
        inventory
    }

    pub fn insert(&mut self, parent: &str, name: &str, signature: &str) {
        self.parents.entry(parent.to_owned()).or_default().insert(name.to_owned(), signature.to_owned());
    }

    /// Removes what `other` has with the same signature.
    pub fn remove(&mut self, other: &Self) {
        self.parents.retain(|parent, entries| {
            entries.retain(|name, signature| other.signature(parent, name) != Some(signature));
            !entries.is_empty()
        });
    }

    /// The full names that `current` lacks, has with another signature or adds to an exhaustive type, each with its
    /// problem. The contents of a missing parent are not named one by one.
    pub fn broken_in(&self, current: &Self) -> Vec<(String, String)> {
        let mut gone = BTreeSet::new();
        let mut broken = Vec::new();
        for (parent, entries) in &self.parents {
            let separator = if parent.starts_with("keelstone_") { "::" } else { " " };
            for (name, released) in entries {
                if name == EXHAUSTIVE {
                    if !gone.contains(parent) {
                        broken.extend(additions(parent, released, current.signature(parent, name)));
                    }
                    continue;
                }
                let full_name = format!("{parent}{separator}{name}");
                match current.signature(parent, name) {
                    Some(now) if signature::matches(released, now, &current.aliases) => {}
                    Some(now) => broken.push((full_name, format!("was `{released}` and is `{now}`"))),
                    None => {
                        if !gone.contains(parent) {
                            broken.push((full_name.clone(), "is gone".to_owned()));
                        }
                        gone.insert(full_name);
                    }
                }
            }
        }
        broken
    }

    fn signature(&self, parent: &str, name: &str) -> Option<&String> {
        self.parents.get(parent)?.get(name)
    }
}

/// Compares two [`EXHAUSTIVE`] entries of the type `path`. Removed members are reported through their own entries.
fn additions(path: &str, released: &str, current: Option<&String>) -> Vec<(String, String)> {
    let Some(current) = current else {
        return vec![(path.to_owned(), "is no longer exhaustive".to_owned())];
    };
    let added = current.split_terminator(',').filter(|member| !released.split(',').any(|old| old == *member));
    added
        .map(|member| (format!("{path}::{member}"), "is a new member that other crates must name".to_owned()))
        .collect()
}

impl fmt::Display for Inventory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (parent, entries) in &self.parents {
            write!(f, "{parent}")?;
            for (name, signature) in entries {
                write!(f, "\t{}", format!("{name} {signature}").trim_end())?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
