//! Pure: the form in which kube-apiserver stores a value that is encrypted through KMS v2.
//!
//! A server makes a random *seed*, which the plugin encrypts. Each value carries that encrypted seed, and is sealed with
//! AES-256-GCM under a key of its own, derived from the seed. So only the first value of each seed needs the plugin.

use std::collections::BTreeMap;

use bytes::Bytes;
use keelstone_env::Random;
use prost::Message;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    digest, hkdf,
};

use crate::constants::{KMS_ANNOTATIONS_BYTES_MAX, KMS_FIELD_BYTES_MAX};

/// The provider's name and a colon follow.
pub const PREFIX: &[u8] = b"k8s:enc:kms:v2:";
const SEED_BYTES: usize = 32;
/// The random input from which a value's key is derived.
const INFO_BYTES: usize = 32;
/// Kubernetes 1.27 and 1.28 used the seed itself as the key.
const KIND_KEY: i32 = 0;
const KIND_SEED: i32 = 1;

pub type Seed = [u8; SEED_BYTES];
pub type SeedId = [u8; digest::SHA256_OUTPUT_LEN];

/// A seed as the plugin has encrypted it, with the field numbers of kube-apiserver's `EncryptedObject`.
#[derive(Clone, PartialEq, Message)]
pub struct EncryptedSeed {
    #[prost(string, tag = "2")]
    pub key_id: String,
    #[prost(bytes = "vec", tag = "3")]
    pub ciphertext: Vec<u8>,
    #[prost(btree_map = "string, bytes", tag = "4")]
    pub annotations: BTreeMap<String, Vec<u8>>,
    #[prost(int32, tag = "5")]
    kind: i32,
}

/// The remaining field of an `EncryptedObject`. Protobuf reads two messages in a row as one.
#[derive(Clone, PartialEq, Message)]
struct Data {
    #[prost(bytes = "bytes", tag = "1")]
    sealed: Bytes,
}

impl EncryptedSeed {
    /// # Errors
    /// If kube-apiserver would refuse it.
    pub fn new(key_id: String, ciphertext: Vec<u8>, annotations: BTreeMap<String, Vec<u8>>) -> Result<Self, String> {
        let seed = Self { key_id, ciphertext, annotations, kind: KIND_SEED };
        seed.is_valid().then_some(seed).ok_or_else(|| {
            format!(
                "a key ID and a ciphertext have 1 to {KMS_FIELD_BYTES_MAX} bytes, and annotations at most \
                 {KMS_ANNOTATIONS_BYTES_MAX}"
            )
        })
    }

    fn is_valid(&self) -> bool {
        let annotations: usize = self.annotations.iter().map(|(key, value)| key.len() + value.len()).sum();
        [self.key_id.len(), self.ciphertext.len()].iter().all(|bytes| (1..=KMS_FIELD_BYTES_MAX).contains(bytes))
            && annotations <= KMS_ANNOTATIONS_BYTES_MAX
            && [KIND_KEY, KIND_SEED].contains(&self.kind)
    }

    pub fn id(&self) -> SeedId {
        let mut id = SeedId::default();
        id.copy_from_slice(digest::digest(&digest::SHA256, &self.encode_to_vec()).as_ref());
        id
    }
}

/// The name of a stored value's provider, and the `EncryptedObject`; `None` for a value of any other form.
pub fn split(value: &[u8]) -> Option<(&str, &[u8])> {
    let rest = value.strip_prefix(PREFIX)?;
    let colon = rest.iter().position(|byte| *byte == b':')?;
    Some((std::str::from_utf8(&rest[..colon]).ok()?, &rest[colon + 1..]))
}

/// The seed of an `EncryptedObject`; `None` if that is damaged.
pub fn seed_of(object: &[u8]) -> Option<EncryptedSeed> {
    EncryptedSeed::decode(object).ok().filter(EncryptedSeed::is_valid)
}

fn cipher(seed: &Seed, info: &[u8]) -> Option<LessSafeKey> {
    let (seed, info) = (hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, seed), [info]);
    let key = UnboundKey::from(seed.expand(&info, &AES_256_GCM).ok()?);
    Some(LessSafeKey::new(key))
}

/// The value to store under `store_key`; `None` only for a text of many GiB.
pub fn seal(
    provider: &str,
    (seed, encrypted): (&Seed, &EncryptedSeed),
    random: &dyn Random,
    store_key: &str,
    plain: &[u8],
) -> Option<Vec<u8>> {
    let (mut info, mut nonce, mut text) = ([0; INFO_BYTES], [0; NONCE_LEN], plain.to_vec());
    random.fill(&mut info);
    random.fill(&mut nonce);
    let (once, place) = (Nonce::assume_unique_for_key(nonce), Aad::from(store_key.as_bytes()));
    cipher(seed, &info)?.seal_in_place_append_tag(once, place, &mut text).ok()?;
    let data = Data { sealed: [&info[..], &nonce, &text].concat().into() };
    Some([PREFIX, provider.as_bytes(), b":", &data.encode_to_vec(), &encrypted.encode_to_vec()].concat())
}

/// The text in an `EncryptedObject`; `None` if that was changed or moved.
pub fn open((seed, encrypted): (&Seed, &EncryptedSeed), store_key: &str, object: &[u8]) -> Option<Vec<u8>> {
    let data = Data::decode(object).ok()?;
    let (cipher, rest) = match encrypted.kind {
        KIND_KEY => (LessSafeKey::new(UnboundKey::new(&AES_256_GCM, seed).ok()?), &data.sealed[..]),
        _ => data.sealed.split_at_checked(INFO_BYTES).and_then(|(info, rest)| Some((cipher(seed, info)?, rest)))?,
    };
    let (nonce, text) = rest.split_first_chunk()?;
    let (once, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
    let length = cipher.open_in_place(once, Aad::from(store_key.as_bytes()), &mut text).ok()?.len();
    text.truncate(length);
    Some(text)
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;
    use proptest::prelude::*;

    use super::*;

    fn encrypted(key_id: usize, ciphertext: usize, annotation: usize) -> Result<EncryptedSeed, String> {
        EncryptedSeed::new("k".repeat(key_id), vec![1; ciphertext], [("a".into(), vec![2; annotation - 1])].into())
    }

    #[test]
    fn the_fields_of_a_seed_are_bounded() {
        let (field, annotations) = (KMS_FIELD_BYTES_MAX, KMS_ANNOTATIONS_BYTES_MAX);
        assert!(encrypted(field, field, annotations).is_ok());
        for sizes in [(0, 1, 1), (1, 0, 1), (field + 1, 1, 1), (1, field + 1, 1), (1, 1, annotations + 1)] {
            assert!(encrypted(sizes.0, sizes.1, sizes.2).is_err(), "{sizes:?}");
        }
    }

    proptest! {
        #[test]
        fn a_value_opens_only_unchanged_and_at_its_place(seed: Seed, plain: Vec<u8>, at: prop::sample::Index) {
            let own = encrypted(2, 40, 5).unwrap();
            let value = seal("p", (&seed, &own), Env::os().random(), "/a", &plain).unwrap();
            // A plugin decrypts only what it has encrypted.
            let read = |key: &str, value: &[u8]| {
                let (_, object) = split(value).filter(|(provider, _)| *provider == "p")?;
                open((&seed, &seed_of(object).filter(|found| found.id() == own.id())?), key, object)
            };
            prop_assert_eq!(read("/a", &value), Some(plain));
            prop_assert_eq!(read("/b", &value), None);
            let (mut changed, at) = (value.clone(), at.index(value.len()));
            changed[at] ^= 1;
            prop_assert_eq!(read("/a", &changed), None);
            prop_assert_eq!(read("/a", &value[..at]), None);
        }
    }
}
