//! Finds unused public functions, of which the compiler does not warn.
//!
//! A function counts as unused if its name occurs once in all Rust files. The rule misses a function that shares its
//! name with any other word, and it needs no build. Deprecated functions stay for other programs.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// Nothing in the repository calls these functions. They stay because they were released: other programs may call them.
const RELEASED: [&str; 11] = [
    "has_synced",
    "instant",
    "is_too_many_requests",
    "is_unauthorized",
    "non_negative",
    "not_older_than",
    "observer_source",
    "of_role",
    "resource_version_number",
    "server_timeout",
    "stop_dynamic",
];

/// The code that `#[serde(with = "...")]` generates calls two of these functions, and openraft the others.
const CALLED_BY_FOREIGN_CODE: [&str; 4] = ["deserialize", "serialize", "percentile_stats", "record_n"];

/// This file is left out, so that its lists and tests do not count as uses.
const THIS_FILE: &str = "xtask/src/unused/functions.rs";

/// Adds a fault for each unused public function in these files.
pub fn check(root: &Path, files: &[PathBuf], faults: &mut Vec<String>) {
    let files: Vec<&PathBuf> = files.iter().filter(|file| !file.ends_with(THIS_FILE)).collect();
    let texts: Vec<String> = files.iter().map(|file| fs::read_to_string(file).unwrap_or_default()).collect();
    for (index, name) in unused(&texts) {
        let shown = files[index].strip_prefix(root).unwrap_or(files[index]).display();
        faults.push(format!("{shown}: nothing uses the public function {name}"));
    }
}

/// The unused public functions, each with the index of its text.
fn unused(texts: &[String]) -> Vec<(usize, &str)> {
    let mut functions = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        functions.extend(public_functions(text).map(|name| (index, name)));
    }
    let mut counts: BTreeMap<&str, usize> = functions.iter().map(|(_, name)| (*name, 0)).collect();
    for word in texts.iter().flat_map(|text| words(text)) {
        if let Some(count) = counts.get_mut(word) {
            *count += 1;
        }
    }
    functions.retain(|(_, name)| {
        counts.get(name) == Some(&1) && !RELEASED.contains(name) && !CALLED_BY_FOREIGN_CODE.contains(name)
    });
    functions
}

/// The names of the public functions that are not deprecated.
fn public_functions(text: &str) -> impl Iterator<Item = &str> {
    let mut is_deprecated = false;
    text.lines().map(str::trim_start).filter_map(move |line| {
        is_deprecated |= line.starts_with("#[deprecated");
        let was_deprecated = line.starts_with("pub ") && std::mem::take(&mut is_deprecated);
        public_function(line).filter(|_| !was_deprecated)
    })
}

/// The name of the public function that a line declares. `extern` functions are left out: the linker finds their callers.
fn public_function(line: &str) -> Option<&str> {
    let declaration = line.trim_start().strip_prefix("pub ")?;
    let mut rest = words(declaration).skip_while(|word| ["const", "async", "unsafe"].contains(word));
    match rest.next() {
        Some("fn") => rest.next(),
        _ => None,
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_function_that_no_file_names_is_told() {
        let texts = [
            "pub fn called() {}\npub fn lonely<T>() {}\nfn private() {}\npub(crate) fn inner() {}\npub const N: u8 = 1;",
            "    pub async fn waits() { called(); lonely_too() }\npub const fn fixed() {}",
            "pub fn has_synced() {}\npub fn serialize() {}\npub unsafe extern \"C\" fn linked() {}",
            "#[deprecated(note = \"use new\")]\n#[must_use]\npub fn old() {}\npub fn after() {}",
        ];
        assert_eq!(unused(&texts.map(str::to_owned)), [(0, "lonely"), (1, "waits"), (1, "fixed"), (3, "after")]);
    }
}
