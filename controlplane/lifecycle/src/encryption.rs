//! Pure: the keys that encrypt objects in the store, as the cluster's record keeps them.
//!
//! An administrator rotates them in each master's file. The record has the current file, for new masters, and every key that a
//! master has ever started with, for a restore to any moment.

use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_apiserver::Encryption;
use keelstone_env::{Random, bug::LifecycleBug};
use keelstone_machinery::codec;
use serde_json::Value;

use crate::{Error, record::Record};

/// The record forgets the oldest of the earlier files beyond this size: after about 200 rotations of one key.
pub(crate) const EARLIER_BYTES_MAX: usize = 64 << 10;

/// An EncryptionConfiguration with a new key for Secrets.
pub fn generate(random: &dyn Random) -> String {
    let mut key = [0; 32];
    random.fill(&mut key);
    with_key(&key)
}

/// The masters' `--encryption-provider-config`. With `identity` they also read a backup that has Secrets in clear text.
pub fn with_key(key: &[u8]) -> String {
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
         providers:\n  - aesgcm:\n      keys:\n      - {{name: key1, secret: \"{}\"}}\n  - identity: {{}}\n",
        STANDARD.encode(key)
    )
}

/// The secrets of an EncryptionConfiguration. A KMS provider counts as one, by its name.
#[derive(Default)]
struct Secrets {
    /// The first of each rule, unless that rule writes clear text.
    writing: BTreeSet<String>,
    all: BTreeSet<String>,
}

impl Secrets {
    fn of(configuration: &str) -> Self {
        fn items(list: &Value) -> impl Iterator<Item = &Value> {
            list.as_array().into_iter().flatten()
        }
        let parsed = codec::decode_yaml(configuration.as_bytes()).map(|decoded| decoded.object).unwrap_or_default();
        let mut found = Self::default();
        for (at, provider) in items(&parsed["resources"]).flat_map(|rule| items(&rule["providers"]).enumerate()) {
            let keys =
                provider.as_object().into_iter().flat_map(|kinds| kinds.values()).flat_map(|kind| items(&kind["keys"]));
            let mut secrets: Vec<String> = keys.filter_map(|key| Some(key["secret"].as_str()?.to_owned())).collect();
            secrets.extend(provider["kms"]["name"].as_str().map(|name| format!("kms:{name}")));
            found.writing.extend(secrets.first().filter(|_| at == 0).cloned());
            found.all.extend(secrets);
        }
        found
    }
}

impl Record {
    /// Notes the file with which a master has started. Returns whether it has become the current one. It does not if it is
    /// outdated: if it lacks a key that the cluster writes with, or writes with a key that the cluster has given up.
    pub(crate) fn note_encryption(&mut self, file: &str) -> bool {
        if LifecycleBug::ForgottenKey.is_planted() {
            file.clone_into(&mut self.encryption);
            return true;
        }
        let (own, current) = (Secrets::of(file), Secrets::of(&self.encryption));
        let earlier: BTreeSet<String> = self.earlier_encryption.iter().flat_map(|text| Secrets::of(text).all).collect();
        let is_given_up = |secret: &String| earlier.contains(secret) && !current.all.contains(secret);
        let is_current = own.all.is_superset(&current.writing) && !own.writing.iter().any(is_given_up);
        let (other, others, kept) = match is_current {
            true => (std::mem::replace(&mut self.encryption, file.to_owned()), current.all, own.all),
            false => (file.to_owned(), own.all, current.all),
        };
        if others.iter().any(|secret| !kept.contains(secret) && !earlier.contains(secret)) {
            self.earlier_encryption.push(other);
        }
        while self.earlier_encryption.iter().map(String::len).sum::<usize>() > EARLIER_BYTES_MAX {
            self.earlier_encryption.remove(0);
        }
        // An administrator may have turned it on by a flag, in a cluster that began without.
        self.settings.plan.encrypted |= is_current;
        is_current
    }

    /// Adds all earlier keys, and those of `more`, to the current file: a restored master meets objects of any moment.
    pub(crate) fn read_with_all_keys(&mut self, more: Option<&str>) -> Result<(), Error> {
        for other in self.earlier_encryption.iter().rev().map(String::as_str).chain(more) {
            let merged = Encryption::merge(&self.encryption, other);
            self.encryption = merged.map_err(|why| Error::Refused(format!("the EncryptionConfiguration: {why}")))?;
        }
        self.settings.plan.encrypted |= !self.encryption.is_empty();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record::tests::founded;

    fn secret(key: u16) -> String {
        STANDARD.encode(key.to_be_bytes().repeat(16))
    }

    /// Writes with the first key.
    fn file(keys: &[u16]) -> String {
        let keys: String =
            keys.iter().map(|key| format!("      - {{name: k{key}, secret: \"{}\"}}\n", secret(*key))).collect();
        format!(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
             providers:\n  - aesgcm:\n      keys:\n{keys}"
        )
    }

    fn after(files: &[&[u16]]) -> Record {
        let mut record = founded();
        for keys in files {
            record.note_encryption(&file(keys));
        }
        record
    }

    #[test]
    fn an_outdated_master_does_not_replace_the_current_keys() {
        let rotation: [&[u16]; 4] = [&[1], &[1, 2], &[2, 1], &[2]];
        for steps in 1..=rotation.len() {
            assert_eq!(after(&rotation[..steps]).encryption, file(rotation[steps - 1]));
        }
        for outdated in [&[1][..], &[1, 2], &[3]] {
            let mut record = after(&rotation);
            assert!(!record.note_encryption(&file(outdated)));
            assert_eq!(record.encryption, file(&[2]));
        }
        assert_eq!(after(&[&[1], &[2, 1]]).encryption, file(&[2, 1]), "a single master needs no first step");
    }

    #[test]
    fn a_kms_provider_is_kept_like_a_key() {
        let entry = "  - kms: {apiVersion: v2, name: vault, endpoint: 'unix:///kms'}\n";
        let (reading, writing) = (file(&[1]) + entry, file(&[1]).replace("  - aesgcm", &format!("{entry}  - aesgcm")));
        let mut record = after(&[&[1]]);
        assert!(record.note_encryption(&writing) && !record.note_encryption(&file(&[1])));
        assert!(record.note_encryption(&reading) && record.note_encryption(&file(&[1])));
        record.read_with_all_keys(None).unwrap();
        assert!(Secrets::of(&record.encryption).all.contains("kms:vault"));
    }

    #[test]
    fn the_oldest_files_are_forgotten_at_the_bound() {
        let mut record = founded();
        record.earlier_encryption = vec![file(&[1]), " ".repeat(EARLIER_BYTES_MAX - file(&[1]).len())];
        record.note_encryption(&file(&[3, 2]));
        assert_eq!(record.earlier_encryption.len(), 2);
        record.note_encryption(&file(&[3]));
        assert_eq!(record.earlier_encryption, [file(&[3, 2])]);
    }

    proptest! {
        #[test]
        fn a_restore_has_every_key_that_a_master_started_with(
            files in prop::collection::vec(prop::sample::subsequence(vec![1, 2, 3, 4], 1..=3).prop_shuffle(), 1..8)
        ) {
            let mut record = after(&Vec::from_iter(files.iter().map(Vec::as_slice)));
            let writing = Secrets::of(&record.encryption).writing;
            record.read_with_all_keys(None).unwrap();
            let restored = Secrets::of(&record.encryption);
            prop_assert_eq!(restored.all, files.concat().into_iter().map(secret).collect::<BTreeSet<_>>());
            prop_assert_eq!(restored.writing, writing);
        }
    }
}
