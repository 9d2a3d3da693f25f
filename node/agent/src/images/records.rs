//! The pods' rights to the images that this agent has pulled. A pod that could not pull a private image itself is not
//! given it just because it lies on the node. Images that were there before the agent are for all pods.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::credentials::{Credential, SecretSource};
use crate::constants::IMAGE_SECRETS_MAX;

/// The pull secrets with which a registry has given an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Access {
    /// The registry gave it without a secret.
    everybody: bool,
    secrets: BTreeSet<SecretSource>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Records {
    /// By the image's id, then the repository that it came from: one image may be public here and private there.
    pulled: BTreeMap<String, BTreeMap<String, Access>>,
    /// Names of images that are being pulled: after a crash it is not known which pods were given them.
    pulling: BTreeSet<String>,
}

impl Records {
    /// Returns false if it was noted already.
    pub fn begin(&mut self, name: &str) -> bool {
        self.pulling.insert(name.to_owned())
    }

    /// Ends a pull; `done`: the image's id, its repository, and the credential that the registry took.
    pub fn end(&mut self, name: &str, done: Option<(&str, &str, Option<&Credential>)>) {
        self.pulling.remove(name);
        let Some((id, repository, credential)) = done else { return };
        let access = self.pulled.entry(id.to_owned()).or_default().entry(repository.to_owned()).or_default();
        match credential.and_then(|c| c.secret.clone()) {
            None => access.everybody = true,
            Some(secret) if access.secrets.len() < IMAGE_SECRETS_MAX => drop(access.secrets.insert(secret)),
            Some(_) => {}
        }
    }

    /// A pod with these credentials may use the image as it lies here.
    pub fn may_use(&self, id: &str, name: &str, repository: &str, credentials: &[Credential]) -> bool {
        let Some(image) = self.pulled.get(id) else { return !self.pulling.contains(name) };
        let Some(access) = image.get(repository) else { return false };
        // The same secret with a new password is still the one that was good.
        let is_known = |own: &SecretSource| {
            let same = |s: &SecretSource| (&s.namespace, &s.name, &s.uid) == (&own.namespace, &own.name, &own.uid);
            access.secrets.iter().any(|s| s.hash == own.hash || same(s))
        };
        access.everybody || credentials.iter().filter_map(|c| c.secret.as_ref()).any(is_known)
    }

    /// Forgets images that are gone.
    pub fn retain(&mut self, ids: &BTreeSet<String>) {
        self.pulled.retain(|id, _| ids.contains(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credential(secret: Option<(&str, &str)>) -> Credential {
        let source = |(name, hash): (&str, &str)| SecretSource {
            namespace: "ns".into(),
            name: name.into(),
            uid: format!("uid-{name}"),
            hash: hash.into(),
        };
        Credential { user: "u".into(), password: "p".into(), secret: secret.map(source) }
    }

    #[test]
    fn a_private_image_is_for_those_who_could_pull_it() {
        let mut records = Records::default();
        let may = |records: &Records, repository: &str, credentials: &[Credential]| {
            records.may_use("id", "r/a:1", repository, credentials)
        };
        assert!(may(&records, "r/a", &[]), "it was there before");
        assert!(records.begin("r/a:1") && !records.begin("r/a:1"));
        assert!(!may(&records, "r/a", &[]), "a crash may have hidden who pulled it");
        let good = credential(Some(("s", "1")));
        records.end("r/a:1", Some(("id", "r/a", Some(&good))));
        assert!(may(&records, "r/a", &[credential(None), good.clone()]));
        assert!(may(&records, "r/a", &[credential(Some(("other", "1")))]), "the same password");
        assert!(may(&records, "r/a", &[credential(Some(("s", "2")))]), "the same secret");
        assert!(!may(&records, "r/a", &[credential(Some(("other", "2"))), credential(None)]));
        assert!(!may(&records, "r/b", std::slice::from_ref(&good)), "another repository may be private to others");
        records.end("r/a:1", Some(("id", "r/a", Some(&credential(None)))));
        assert!(may(&records, "r/a", &[]), "the node's own credential is for all its pods");
        records.end("r/c:1", None);
        records.retain(&BTreeSet::new());
        assert_eq!(records, Records::default());
    }

    #[test]
    fn the_list_of_secrets_is_bounded() {
        let mut records = Records::default();
        for n in 0..=IMAGE_SECRETS_MAX {
            let number = n.to_string();
            records.end("n", Some(("id", "r", Some(&credential(Some((&number, &number)))))));
        }
        assert_eq!(records.pulled["id"]["r"].secrets.len(), IMAGE_SECRETS_MAX);
    }
}
