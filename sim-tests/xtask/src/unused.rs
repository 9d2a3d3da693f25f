//! Dependencies that nobody uses: each costs every build its time.

pub mod functions;

use std::{collections::BTreeSet, fs, path::Path};

/// Named by code that a build script or a macro writes.
const NAMED_BY_GENERATED_CODE: [&str; 3] = ["prost", "serde", "tonic-prost"];

/// The dependencies of `[dependencies]` that no source of the crate names.
pub fn of_crate(manifest: &str, sources: &str) -> Vec<String> {
    let words: BTreeSet<&str> = sources.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
    let is_used = |name: &String| {
        NAMED_BY_GENERATED_CODE.contains(&name.as_str()) || words.contains(name.replace('-', "_").as_str())
    };
    names(manifest, &["dependencies"]).into_iter().filter(|name| !is_used(name)).collect()
}

/// The dependencies in the workspace's list that no crate's manifest names.
pub fn of_workspace(manifest: &str, crates: &[String]) -> Vec<String> {
    let used: BTreeSet<String> = crates
        .iter()
        .flat_map(|manifest| names(manifest, &["dependencies", "dev-dependencies", "build-dependencies"]))
        .collect();
    names(manifest, &["workspace"]).into_iter().filter(|name| !used.contains(name)).collect()
}

/// The names in these sections, also in a target's sections. For `workspace`: in its list of dependencies.
fn names(manifest: &str, sections: &[&str]) -> Vec<String> {
    let table: toml::Table = manifest.parse().unwrap_or_default();
    let targets = table.get("target").and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::values);
    let tables = std::iter::once(&table).chain(targets.filter_map(toml::Value::as_table));
    tables
        .flat_map(|table| sections.iter().filter_map(|section| table.get(*section)))
        .filter_map(|section| section.get("dependencies").or(Some(section)).and_then(toml::Value::as_table))
        .flat_map(|dependencies| dependencies.keys().cloned())
        .collect()
}

/// All Rust sources of a crate as one text.
pub fn sources(folder: &Path) -> String {
    let mut files = Vec::new();
    super::tidy::rust_files(folder, &mut files);
    files.iter().map(|file| fs::read_to_string(file).unwrap_or_default()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = "[dependencies]\nhyper-util.workspace = true\nbytes = \"1\"\nserde = \"1\"\n\
                            [target.'cfg(madsim)'.dependencies]\nmadsim = \"1\"\n[dev-dependencies]\ntempfile = \"3\"\n";

    #[test]
    fn a_dependency_that_no_source_names_is_told() {
        assert_eq!(of_crate(MANIFEST, "use hyper_util::rt; madsim::run()"), ["bytes"]);
        assert_eq!(of_crate(MANIFEST, "use hyper::rt; use bytes::Bytes;"), ["hyper-util", "madsim"]);
    }

    #[test]
    fn a_listed_dependency_that_no_crate_names_is_told() {
        let workspace = "[workspace.dependencies]\nbytes = \"1\"\nhex = \"1\"\ntempfile = \"3\"\n";
        assert_eq!(of_workspace(workspace, &[MANIFEST.to_owned()]), ["hex"]);
    }
}
