//! Decides which content of the files counts, and in which order their objects are applied.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use keelstone_machinery::{codec::decode_manifests, meta};
use serde_json::Value;

use super::directory::Files;

/// The fields that `kubectl get` prints, and with which an apply would fail as soon as the object changes.
const OF_THE_SERVER: [&str; 3] = ["resourceVersion", "uid", "managedFields"];

/// What went wrong, by file.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Failures(pub BTreeMap<PathBuf, Vec<String>>);

impl Failures {
    pub fn add(&mut self, file: &Path, why: String) {
        self.0.entry(file.to_owned()).or_default().push(why);
    }
}

/// A file's new content counts once two successive reads show it. Half of a file that is being written may be valid,
/// and applying it would remove fields.
pub(super) fn settle(settled: &Files, before: &Files, now: &Files) -> Files {
    let of_file = |(path, content): (&PathBuf, &_)| {
        let counts = before.get(path).filter(|earlier| *earlier == content).or(settled.get(path))?;
        Some((path.clone(), counts.clone()))
    };
    now.iter().filter_map(of_file).collect()
}

/// The objects with their files: those that others need come first, and otherwise the order is that of the files.
pub(super) fn objects(files: &Files) -> (Vec<(PathBuf, Value)>, Failures) {
    let (mut all, mut failures) = (Vec::new(), Failures::default());
    for (path, content) in files {
        match content.clone().and_then(|content| decode_manifests(&content)) {
            Ok(objects) => all.extend(objects.into_iter().map(|object| (path.clone(), object))),
            Err(why) => failures.add(path, why),
        }
    }
    for (_, object) in &mut all {
        OF_THE_SERVER.iter().for_each(|field| meta::set(object, field, Value::Null));
    }
    all.sort_by_key(|(_, object)| !matches!(meta::kind(object), "CustomResourceDefinition" | "Namespace"));
    (all, failures)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn files(contents: &[(&str, &str)]) -> Files {
        contents.iter().map(|(name, text)| (PathBuf::from(name), Ok(text.as_bytes().into()))).collect()
    }

    #[test]
    fn a_file_that_is_changing_keeps_its_last_content_and_delays_no_other() {
        let settled = files(&[("changing", "1"), ("changed", "1"), ("removed", "1")]);
        let before = files(&[("changing", "2"), ("changed", "2"), ("removed", "1")]);
        let now = files(&[("changing", "3"), ("changed", "2"), ("new", "1")]);
        assert_eq!(settle(&settled, &before, &now), files(&[("changing", "1"), ("changed", "2")]));
    }

    #[test]
    fn namespaces_and_definitions_come_first_and_a_bad_file_gives_nothing() {
        let object = |kind: &str| format!("--- {{apiVersion: v1, kind: {kind}, metadata: {{name: a, uid: u}}}}\n");
        let (all, failures) = objects(&files(&[
            ("a", &(object("Pod") + &object("Namespace"))),
            ("b", &(object("Secret") + "--- [")),
            ("c", &(object("Herd") + &object("CustomResourceDefinition"))),
        ]));
        let kinds: Vec<&str> = all.iter().map(|(_, object)| meta::kind(object)).collect();
        assert_eq!(kinds, ["Namespace", "CustomResourceDefinition", "Pod", "Herd"]);
        assert_eq!(all[0].1["metadata"], json!({"name": "a"}));
        assert_eq!(Vec::from_iter(failures.0.into_keys()), [Path::new("b")]);
    }
}
