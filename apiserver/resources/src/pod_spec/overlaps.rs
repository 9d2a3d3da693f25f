//! Files of one volume that take each other's place.

use serde_json::{Map, Value};

use crate::json::{at, has, items, text};

/// What is shown of the name of a source, which each of its files repeats.
const NAME_CHARS_MAX: usize = 300;

/// A file's path, and where it comes from if that has to be said.
#[derive(Clone, PartialEq)]
struct File {
    path: String,
    source: String,
}

impl File {
    fn new(path: &str, source: &str) -> Self {
        Self { path: path.trim_end_matches('/').to_owned(), source: format!("{source:.NAME_CHARS_MAX$}") }
    }

    fn shown(&self) -> String {
        let source = if self.source.is_empty() { String::new() } else { format!(" ({})", self.source) };
        format!("{:?}{source}", self.path)
    }
}

/// The files that are another file or lie below one, each with the uppermost such file: the later index, then the earlier one.
fn collisions(files: &[File]) -> Vec<(usize, usize)> {
    let named = files.iter().enumerate().filter(|(_, file)| !file.path.is_empty());
    let mut sorted: Vec<(String, usize)> = named.map(|(index, file)| (format!("{}/", file.path), index)).collect();
    // What lies below a folder now follows it.
    sorted.sort_unstable();
    let (mut pairs, mut upper) = (Vec::new(), None::<&(String, usize)>);
    for file in &sorted {
        match upper.filter(|(folder, _)| file.0.starts_with(folder)) {
            Some((_, index)) => pairs.push((file.1.max(*index), file.1.min(*index))),
            None => upper = Some(file),
        }
    }
    pairs.sort_unstable();
    pairs
}

fn files(source: &Value, name: &str) -> Vec<File> {
    items(source, "items").iter().map(|item| File::new(text(item, "path"), name)).collect()
}

/// Adds the warnings of a volume.
pub fn of(volume: &Value, out: &mut Vec<String>) {
    let name = text(volume, "name");
    let mut warn = |what: &str, files: Vec<File>| {
        for (later, earlier) in collisions(&files) {
            let pair = format!("{} with {}", files[later].shown(), files[earlier].shown());
            out.push(format!("volume {name:?} ({what:.NAME_CHARS_MAX$}): overlapping paths: {pair}"));
        }
    };
    warn(&format!("ConfigMap {:?}", text(volume, "configMap.name")), files(at(volume, "configMap"), ""));
    warn(&format!("Secret {:?}", text(volume, "secret.secretName")), files(at(volume, "secret"), ""));
    warn("DownwardAPI", files(at(volume, "downwardAPI"), ""));
    warn("Projected", items(volume, "projected.sources").iter().flat_map(projected).collect());
    for _ in items(volume, "projected.sources").iter().filter(|source| source.as_object().is_none_or(Map::is_empty)) {
        out.push(format!("volume {name:?} (Projected) has no sources provided"));
    }
}

fn projected(source: &Value) -> Vec<File> {
    if has(source, "configMap") {
        return files(at(source, "configMap"), &format!("ConfigMap {:?}", text(source, "configMap.name")));
    }
    if has(source, "secret") {
        return files(at(source, "secret"), &format!("Secret {:?}", text(source, "secret.name")));
    }
    if has(source, "downwardAPI") {
        return files(at(source, "downwardAPI"), "DownwardAPI");
    }
    let trusted = at(source, "clusterTrustBundle");
    let signer = if has(trusted, "name") { text(trusted, "name") } else { text(trusted, "signerName") };
    let certificate = at(source, "podCertificate");
    let all = [
        (text(source, "serviceAccountToken.path"), "ServiceAccountToken".to_owned()),
        (text(trusted, "path"), format!("ClusterTrustBundle {signer:?}")),
        (text(certificate, "certificateChainPath"), "PodCertificate chain".to_owned()),
        (text(certificate, "keyPath"), "PodCertificate key".to_owned()),
        (text(certificate, "credentialBundlePath"), "PodCertificate credential bundle".to_owned()),
    ];
    all.into_iter().filter(|(path, _)| !path.is_empty()).map(|(path, source)| File::new(path, &source)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_file_and_its_folder_overlap() {
        let volume = |paths: [&str; 2]| {
            let items: Vec<Value> = paths.iter().map(|path| json!({"key": "k", "path": path})).collect();
            let mut out = Vec::new();
            of(&json!({"name": "v", "configMap": {"name": "m", "items": items}}), &mut out);
            out
        };
        assert_eq!(volume(["a", "a-b"]), [""; 0]);
        let text = "volume \"v\" (ConfigMap \"m\"): overlapping paths: \"a/b\" with \"a\"";
        assert_eq!(volume(["a/", "a/b"]), [text]);
    }

    #[test]
    fn a_file_is_warned_of_once() {
        let mut out = Vec::new();
        of(&serde_json::json!({"secret": {"items": vec![serde_json::json!({"path": "a"}); 1000]}}), &mut out);
        assert_eq!(out.len(), 999);
    }
}
