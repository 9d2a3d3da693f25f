//! Reads the manifests of a directory.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use keelstone_env::{Disk, Env};
use keelstone_machinery::{codec::decode_manifests, meta};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::constants::{MANIFEST_BYTES_MAX, MANIFEST_FILES_MAX};

/// Each file's content, or why it was not read. If the directory cannot be read, it is the only entry.
pub(super) type Files = BTreeMap<PathBuf, Result<Arc<[u8]>, String>>;

pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Files {
    let mut paths = match disk.list(directory) {
        Ok(paths) => paths,
        Err(error) => return [(directory.to_owned(), Err(format!("cannot read the directory: {error}")))].into(),
    };
    paths.retain(|path| is_manifest(path));
    let mut files = Files::new();
    if let Some(first) = paths.get(MANIFEST_FILES_MAX) {
        let why = format!("this file and later ones are ignored: at most {MANIFEST_FILES_MAX} files are applied");
        files.insert(first.clone(), Err(why));
    }
    let mut bytes_left = MANIFEST_BYTES_MAX;
    for path in paths.into_iter().take(MANIFEST_FILES_MAX) {
        let content = read_file(disk, &path, &mut bytes_left).map_err(|error| format!("cannot read the file: {error}"));
        files.insert(path, content);
    }
    files
}

/// Editors and `rsync` keep their temporary files under hidden names.
fn is_manifest(path: &Path) -> bool {
    let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    !is_hidden && path.extension().is_some_and(|extension| ["yaml", "yml", "json"].iter().any(|one| extension == *one))
}

fn read_file(disk: &dyn Disk, path: &Path, bytes_left: &mut usize) -> io::Result<Arc<[u8]>> {
    let content = disk.read_at_most(path, *bytes_left).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => {
            io::Error::other(format!("all manifests together may have {} MiB", MANIFEST_BYTES_MAX >> 20))
        }
        _ => error,
    })?;
    *bytes_left -= content.len();
    Ok(keelstone_env::text::decode(&content).map_err(io::Error::other)?.into_bytes().into())
}

/// Returns a function that blocks, and gives a digest of the objects that the directory has now. Masters of different
/// releases compare it, so its form must not change.
pub fn digest_of(env: &Env, directory: &Path) -> impl Fn() -> String + Send + Sync + 'static + use<> {
    let (disk, directory) = (env.disk().clone(), directory.to_owned());
    // Decoding costs much more than reading.
    let last = Mutex::new((Files::new(), digest(&Files::new())));
    move || {
        let (files, mut last) = (read(&*disk, &directory), last.lock().unwrap_or_else(PoisonError::into_inner));
        if files != last.0 {
            last.1 = digest(&files);
            last.0 = files;
        }
        last.1.clone()
    }
}

/// It leaves the values of Secrets out, so that those who may read the status cannot test guesses against it.
fn digest(files: &Files) -> String {
    let mut hash = Sha256::new();
    for mut object in files.values().flatten().filter_map(|content| decode_manifests(content).ok()).flatten() {
        if meta::kind(&object) == "Secret" {
            object = json!([meta::namespace(&object), meta::name(&object)]);
        }
        Value::sort_all_objects(&mut object);
        hash.update(object.to_string());
    }
    format!("digest {}", base16ct::lower::encode_string(&hash.finalize()[..8]))
}

#[cfg(test)]
mod tests {
    use keelstone_env::OpenMode;

    use super::*;

    fn write(directory: &Path, name: &str, content: &[u8]) {
        let mut file = Env::os().disk().open(&directory.join(name), OpenMode::Truncate).unwrap();
        file.write_all_at(content, 0).unwrap();
    }

    /// The names of the files that were read, and of those that are reported.
    fn outcome(directory: &Path) -> [Vec<String>; 2] {
        let files = read(&**Env::os().disk(), directory);
        [true, false].map(|was_read| {
            let paths = files.iter().filter(|(_, content)| content.is_ok() == was_read);
            paths.map(|(path, _)| path.strip_prefix(directory).unwrap().display().to_string()).collect()
        })
    }

    #[test]
    fn only_manifests_are_read() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["a.yaml", "b.yml", "c.json", ".d.yaml", "e.yaml.bak", "README"] {
            write(directory.path(), name, b"");
        }
        assert_eq!(outcome(directory.path()), [vec!["a.yaml", "b.yml", "c.json"], vec![]]);
        assert_eq!(outcome(&directory.path().join("absent")), [vec![], vec![""]]);
    }

    #[test]
    fn a_file_beyond_the_bytes_is_reported_and_does_not_stop_the_next() {
        let directory = tempfile::tempdir().unwrap();
        for (name, length) in [("a.yaml", MANIFEST_BYTES_MAX - 1), ("b.yaml", 2), ("c.yaml", 1)] {
            write(directory.path(), name, &vec![b' '; length]);
        }
        assert_eq!(outcome(directory.path()), [vec!["a.yaml", "c.yaml"], vec!["b.yaml"]]);
    }

    #[test]
    fn the_first_file_beyond_the_number_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        (0..MANIFEST_FILES_MAX).for_each(|number| write(directory.path(), &format!("{number}.yaml"), b""));
        assert_eq!(outcome(directory.path()).map(|names| names.len()), [MANIFEST_FILES_MAX, 0]);
        ["y.yaml", "z.yaml"].iter().for_each(|name| write(directory.path(), name, b""));
        let [taken, reported] = outcome(directory.path());
        assert_eq!((taken.len(), reported), (MANIFEST_FILES_MAX, vec!["y.yaml".to_owned()]));
    }

    #[test]
    fn the_digest_follows_the_objects_but_not_their_layout_or_secret_values() {
        let directory = tempfile::tempdir().unwrap();
        let digest = digest_of(&Env::os(), directory.path());
        let of = |kind: &str, value: &str| {
            let text = format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}, data: {{b: {value}}}}}");
            write(directory.path(), "a.yaml", text.as_bytes());
            digest()
        };
        assert_ne!(digest(), of("Secret", "x"));
        assert_eq!(of("Secret", "x"), of("Secret", "z"));
        assert_ne!(of("ConfigMap", "x"), of("ConfigMap", "z"));
        assert_eq!(of("ConfigMap", "x"), of("ConfigMap", " 'x' "));
    }
}
