//! User names and passwords of registries, from pull secrets and from the node's own file.

use std::{collections::BTreeMap, fmt};

use base64::Engine;
use k8s_openapi::api::core::v1::Secret;
use keelstone_client::Object;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::constants::HOST_BYTES_MAX;

/// The name of Docker's own registry in such files.
const DOCKER_HUB: &str = "index.docker.io";
const DOCKER_HUB_IMAGES: &str = "docker.io/";

/// A pull secret with one of its credentials.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretSource {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// Of the user name and password, which are not kept.
    pub hash: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub user: String,
    pub password: String,
    /// `None`: the node's own, for all its pods.
    pub secret: Option<SecretSource>,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({}, {:?})", self.user, self.secret)
    }
}

/// Credentials by the registries, or parts of them, that they are for.
#[derive(Clone, Debug, Default)]
pub struct Credentials(BTreeMap<String, Vec<Credential>>);

#[derive(Deserialize)]
pub(super) struct Entry {
    #[serde(default)]
    username: String,
    #[serde(default)]
    password: String,
    /// `user:password` in base64; counts before the two above.
    #[serde(default)]
    auth: String,
}

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    auths: BTreeMap<String, Entry>,
}

impl Credentials {
    /// Takes a secret's credentials. Secrets of other types have none.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn add_secret(&mut self, secret: &Secret) -> Result<(), String> {
        let data = |key: &str| secret.data.as_ref().and_then(|d| d.get(key)).map(|v| v.0.as_slice());
        let entries = match secret.type_.as_deref() {
            Some("kubernetes.io/dockerconfigjson") => data(".dockerconfigjson").map(read_file),
            Some("kubernetes.io/dockercfg") => data(".dockercfg").map(read),
            _ => None,
        };
        let source = SecretSource {
            namespace: secret.namespace().into(),
            name: secret.name().into(),
            uid: secret.uid().into(),
            hash: String::new(),
        };
        self.add(entries.unwrap_or_else(|| Ok(BTreeMap::new()))?, Some(&source))
    }

    /// Takes the credentials of the node's own file (Docker's `config.json`).
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn add_file(&mut self, text: &[u8]) -> Result<(), String> {
        self.add(read_file(text)?, None)
    }

    pub(super) fn add(
        &mut self,
        entries: BTreeMap<String, Entry>,
        source: Option<&SecretSource>,
    ) -> Result<(), String> {
        for (registry, entry) in entries {
            let scope = scope_of(&registry);
            if scope.split(['/', ':']).next().is_some_and(|host| host.len() > HOST_BYTES_MAX) {
                return Err(format!("no registry credentials: a registry's host has more than {HOST_BYTES_MAX} bytes"));
            }
            let (user, password) = match entry.auth.as_str() {
                "" => (entry.username, entry.password),
                auth => decoded(auth).ok_or_else(|| format!("{registry}: auth is not user:password in base64"))?,
            };
            let hash = base16ct::lower::encode_string(&Sha256::digest(format!("{user}\0{password}")));
            let secret = source.map(|source| SecretSource { hash, ..source.clone() });
            self.0.entry(scope).or_default().push(Credential { user, password, secret });
        }
        Ok(())
    }

    /// The credentials for a repository (`registry.example/team/app`), the most exact scope first: any of them may be
    /// the right one.
    pub fn of(&self, repository: &str) -> Vec<Credential> {
        let fitting = self.0.iter().rev().filter(|(scope, _)| fits(scope, repository));
        let found: Vec<Credential> = fitting.flat_map(|(_, credentials)| credentials.clone()).collect();
        match found.is_empty() && repository.starts_with(DOCKER_HUB_IMAGES) {
            true => self.0.get(DOCKER_HUB).cloned().unwrap_or_default(),
            false => found,
        }
    }
}

fn read_file(text: &[u8]) -> Result<BTreeMap<String, Entry>, String> {
    read::<File>(text).map(|file| file.auths)
}

fn read<T: for<'de> Deserialize<'de>>(text: &[u8]) -> Result<T, String> {
    // The parser's own words may hold a part of the text.
    serde_json::from_slice(text).map_err(|error| format!("no registry credentials at line {}", error.line()))
}

fn decoded(auth: &str) -> Option<(String, String)> {
    let bytes = base64::engine::general_purpose::STANDARD_NO_PAD.decode(auth.trim().trim_end_matches('=')).ok()?;
    let text = String::from_utf8(bytes).ok()?;
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

/// `https://registry.example/v1/team` means `registry.example/team`.
pub(super) fn scope_of(registry: &str) -> String {
    let bare = registry.trim_start_matches("https://").trim_start_matches("http://");
    let (host, path) = bare.split_once('/').unwrap_or((bare, ""));
    let path = path.strip_prefix("v1/").or_else(|| path.strip_prefix("v2/")).unwrap_or(path);
    match path {
        "" | "v1" | "v2" => host.to_owned(),
        path => format!("{host}/{path}"),
    }
}

/// Host names may have `*` in their parts: `*.registry.example`.
pub(super) fn fits(scope: &str, repository: &str) -> bool {
    let split = |text: &str| -> (String, String) {
        let (host, path) = text.split_once('/').unwrap_or((text, ""));
        (host.to_owned(), path.to_owned())
    };
    let ((host, path), (image_host, image_path)) = (split(scope), split(repository));
    let parts = |host: &str| host.split(['.', ':']).map(str::to_owned).collect::<Vec<_>>();
    let (parts, image_parts) = (parts(&host), parts(&image_host));
    image_path.starts_with(&path)
        && parts.len() == image_parts.len()
        && host.contains(':') == image_host.contains(':')
        && parts.iter().zip(&image_parts).all(|(pattern, part)| like(pattern, part))
}

/// Each piece between two stars takes its first place in the text, which leaves the most room for the pieces after it.
fn like(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    let pieces = |text| middle.split('*').try_fold(text, |text: &str, piece| Some(text.split_once(piece)?.1));
    between.and_then(pieces).is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of(scopes: &[&str], repository: &str) -> Vec<String> {
        let entries = scopes.iter().map(|p| ((*p).to_owned(), json!({"username": p, "password": "x"})));
        let file = json!({"auths": entries.collect::<serde_json::Map<_, _>>()});
        let mut credentials = Credentials::default();
        credentials.add_file(file.to_string().as_bytes()).unwrap();
        credentials.of(repository).into_iter().map(|c| c.user).collect()
    }

    #[test]
    fn credentials_fit_by_host_port_and_path() {
        let scopes = ["r.example", "https://r.example/v1/", "r.example/team", "*.example", "r.example:5000", "other"];
        assert_eq!(
            of(&scopes, "r.example/team/app"),
            ["r.example/team", "https://r.example/v1/", "r.example", "*.example"]
        );
        assert_eq!(of(&scopes, "r.example:5000/app"), ["r.example:5000"]);
        assert_eq!(of(&scopes, "a.r.example/app"), Vec::<String>::new());
        let hub = "https://index.docker.io/v1/";
        assert_eq!(of(&[hub], "docker.io/library/busybox"), [hub]);
        assert_eq!(of(&[hub, "docker.io"], "docker.io/library/busybox"), ["docker.io"]);
        assert!(of(&[hub], "r.example/busybox").is_empty());
    }

    #[test]
    fn stars_stand_for_any_letters() {
        let fitting = [("*", ""), ("a*", "a"), ("a*c", "abc"), ("*b*", "abc"), ("a**b*c", "abbc"), ("*a*a", "aa")];
        assert!(fitting.iter().all(|(pattern, text)| like(pattern, text)));
        let others = [("a*a", "a"), ("*b*a*", "ab"), ("a*", "ba"), ("*a", "ab"), ("a", "ab")];
        assert!(!others.iter().any(|(pattern, text)| like(pattern, text)));
        // Backtracking would never end here.
        assert!(!like(&format!("{}b*", "*a".repeat(100)), &"a".repeat(200)));
    }

    #[test]
    fn a_registrys_name_is_no_longer_than_a_hosts() {
        let add = |stars: usize| {
            let file = json!({"auths": {format!("https://{}:5000/team", "*".repeat(stars)): {"username": "u"}}});
            Credentials::default().add_file(file.to_string().as_bytes())
        };
        assert_eq!(add(253), Ok(()));
        assert_eq!(add(254).unwrap_err(), "no registry credentials: a registry's host has more than 253 bytes");
    }

    #[test]
    fn secrets_of_both_types_are_read() {
        let secret = |kind: &str, key: &str, text: serde_json::Value| -> Secret {
            let data = base64::engine::general_purpose::STANDARD.encode(text.to_string());
            let metadata = json!({"name": "s", "namespace": "ns", "uid": "u"});
            serde_json::from_value(json!({"metadata": metadata, "type": kind, "data": {key: data}})).unwrap()
        };
        let old = json!({"r.example": {"auth": "bWU6cGFzczp3b3Jk"}});
        let mut credentials = Credentials::default();
        let new = json!({"auths": old});
        credentials.add_secret(&secret("kubernetes.io/dockerconfigjson", ".dockerconfigjson", new)).unwrap();
        credentials.add_secret(&secret("kubernetes.io/dockercfg", ".dockercfg", old)).unwrap();
        credentials.add_secret(&secret("Opaque", ".dockercfg", json!("no"))).unwrap();
        let found = credentials.of("r.example/app");
        assert_eq!(found.len(), 2);
        assert_eq!((found[0].user.as_str(), found[0].password.as_str()), ("me", "pass:word"));
        let source = found[0].secret.clone().unwrap();
        assert_eq!((source.name.as_str(), source.hash.len()), ("s", 64));
        assert!(!format!("{found:?}").contains("pass"), "a password in the log");
        let wrong = secret("kubernetes.io/dockercfg", ".dockercfg", json!({"r": {"auth": "%"}}));
        assert!(credentials.add_secret(&wrong).is_err());
    }
}
