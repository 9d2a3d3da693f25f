//! The forms in which masters compare their configuration files. All who may read the status see them.
//!
//! Masters of different releases compare these texts, so a form must not change.

use std::path::Path;

use keelstone_machinery::codec::decode_yaml;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// A digest of a YAML file, whatever its comments, layout and order of keys; empty without a file.
pub fn of_yaml(file: Option<&Path>) -> String {
    file.map(|file| digest(document(file))).unwrap_or_default()
}

/// As [`of_yaml`] for an AdmissionConfiguration, with the files of its plug-ins.
pub fn of_admission(file: Option<&Path>) -> String {
    let Some(file) = file else { return String::new() };
    let own = document(file);
    let paths = own["plugins"].as_array().into_iter().flatten().filter_map(|plugin| plugin["path"].as_str());
    let named: Vec<Value> = paths.map(|path| document(&file.with_file_name(path))).collect();
    digest(named.into_iter().chain([own]).collect())
}

/// A digest of the users in a token file. It leaves the tokens out, so that nobody can test guesses against it.
pub fn of_token_users(text: &str) -> String {
    let mut users: Vec<&str> = text.lines().filter_map(|line| Some(line.split_once(',')?.1.trim())).collect();
    users.sort_unstable();
    if users.is_empty() {
        return String::new();
    }
    digest(users.into())
}

/// Null if it cannot be read, which the master logs where it uses the file.
fn document(file: &Path) -> Value {
    crate::commands::read_text(file)
        .ok()
        .and_then(|text| decode_yaml(text.as_bytes()).ok())
        .map(|yaml| yaml.object)
        .unwrap_or_default()
}

fn digest(mut value: Value) -> String {
    value.sort_all_objects();
    format!("digest {}", base16ct::lower::encode_string(&Sha256::digest(value.to_string())[..8]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_meaning_of_a_file_counts_and_no_token_does() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        let yaml = |text| of_yaml(Some(&write("a.yaml", text)));
        assert_eq!(yaml("a: 1\nb: [x]\n"), yaml("# a comment\nb:\n- x\na: 1\n"));
        assert_eq!(yaml("a: 1\n"), "digest 015abd7f5cc57a2d");
        assert_ne!(yaml("a: 1\nb: [x]\n"), yaml("a: 2\nb: [x]\n"));

        let main = write("admission.yaml", "plugins: [{name: PodSecurity, path: pods.yaml}]");
        let admission = |text| {
            write("pods.yaml", text);
            of_admission(Some(&main))
        };
        assert_ne!(admission("enforce: baseline"), admission("enforce: restricted"));

        assert_eq!(of_token_users("one,ann,1\ntwo,bob,2\n"), of_token_users("three,bob,2\nfour,ann,1"));
        assert_ne!(of_token_users("one,ann,1"), of_token_users("one,ann,1,admins"));
    }
}
