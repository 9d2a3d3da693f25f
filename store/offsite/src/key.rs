//! Authenticated encryption with the key of a key file. Format version 1:
//!
//! | bytes | |
//! |---|---|
//! | 7 | `KSSEAL\0` |
//! | 1 | version, 1 |
//! | 8 | the key's id |
//! | 32 | salt, random |
//! | n + 16 | AES-256-GCM of the plaintext; its associated data is the label |
//!
//! Each message has an AES key of its own, derived from the salt, so the nonce is always 0.

use std::fmt;

use keelstone_env::Env;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Prk, Salt},
};

const MAGIC: &[u8; 7] = b"KSSEAL\0";
const VERSION: u8 = 1;
const ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;
const HEADER_BYTES: usize = MAGIC.len() + 1 + ID_BYTES + SALT_BYTES;
/// How much longer a sealed message is than its plaintext.
pub(crate) const SEAL_BYTES: usize = HEADER_BYTES + MAX_TAG_LEN;
/// The text of a key is not stretched as a password would be, so it must be long and random.
const KEY_CHARACTERS_MIN: usize = 32;

/// Why a key cannot be used, or a sealed message cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("a key is one line of at least {KEY_CHARACTERS_MIN} random characters, as `openssl rand -hex 32` prints")]
    Unusable,
    #[error("wrong key: it was encrypted with another one; use the key file of the cluster that wrote it")]
    WrongKey,
    #[error("it is encrypted in version {0} of the format, which this release cannot read: use a newer one")]
    UnknownVersion(u8),
    #[error("it was changed, truncated or renamed after it was encrypted")]
    Damaged,
}

/// The key of a key file, such as a cluster's `recovery.key`.
#[derive(Clone)]
pub struct Key {
    secret: Prk,
    id: [u8; ID_BYTES],
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:016x})", self.id())
    }
}

impl Key {
    /// Derives the key from the text of a key file. White space around the line is ignored.
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let line = text.trim_start_matches('\u{feff}').trim();
        if line.chars().count() < KEY_CHARACTERS_MIN || line.contains(['\n', '\r']) {
            return Err(KeyError::Unusable);
        }
        let secret = Salt::new(HKDF_SHA256, b"keelstone sealed").extract(line.as_bytes());
        let mut hash = [0; 32];
        secret.expand(&[b"id"], HKDF_SHA256).and_then(|okm| okm.fill(&mut hash)).expect("HKDF gives one hash");
        Ok(Self { secret, id: std::array::from_fn(|at| hash[at]) })
    }

    /// A number that tells keys apart. It is not secret.
    pub fn id(&self) -> u64 {
        u64::from_be_bytes(self.id)
    }

    /// Encrypts `plain`. Only the same `label` opens it, so one message cannot be passed off as another.
    pub fn seal(&self, env: &Env, label: &str, plain: &[u8]) -> Vec<u8> {
        let mut salt = [0; SALT_BYTES];
        env.random().fill(&mut salt);
        let mut sealed = Vec::with_capacity(plain.len() + SEAL_BYTES);
        for part in [&MAGIC[..], &[VERSION], &self.id, &salt, plain] {
            sealed.extend_from_slice(part);
        }
        let tag = self.cipher(&salt).seal_in_place_separate_tag(nonce(), Aad::from(label), &mut sealed[HEADER_BYTES..]);
        sealed.extend_from_slice(tag.expect("what fits into memory is shorter than AES-GCM's 64 GiB").as_ref());
        sealed
    }

    /// Decrypts what [`Key::seal`] made with this key and this `label`.
    pub fn open(&self, label: &str, sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let rest = match sealed.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
            Some((&VERSION, rest)) if sealed.len() >= SEAL_BYTES => rest,
            Some((&version, _)) if version != VERSION => return Err(KeyError::UnknownVersion(version)),
            _ => return Err(KeyError::Damaged),
        };
        let (id, rest) = rest.split_at(ID_BYTES);
        if id != self.id {
            return Err(KeyError::WrongKey);
        }
        let (salt, body) = rest.split_at(SALT_BYTES);
        let mut plain = body.to_vec();
        let opened = self.cipher(salt).open_in_place(nonce(), Aad::from(label), &mut plain);
        let length = opened.map_err(|_| KeyError::Damaged)?.len();
        plain.truncate(length);
        Ok(plain)
    }

    fn cipher(&self, salt: &[u8]) -> LessSafeKey {
        let info = [&b"message"[..], salt];
        LessSafeKey::new(UnboundKey::from(self.secret.expand(&info, &AES_256_GCM).expect("HKDF gives one hash")))
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn a_key_is_one_long_line() {
        let id = Key::parse(TEXT).unwrap().id();
        assert_eq!(Key::parse(&format!("\u{feff} {TEXT}\r\n\n")).unwrap().id(), id);
        for wrong in ["", &TEXT[1..], &format!("{TEXT}\n{TEXT}")] {
            assert_eq!(Key::parse(wrong).unwrap_err(), KeyError::Unusable);
        }
    }

    #[test]
    fn only_the_same_key_label_and_bytes_open_a_message() {
        let key = Key::parse(TEXT).unwrap();
        let sealed = key.seal(&Env::os(), "label", b"secret");
        assert_eq!(key.open("label", &sealed).unwrap(), b"secret");
        assert_eq!(sealed.len(), 6 + SEAL_BYTES);
        assert_ne!(sealed[HEADER_BYTES..], key.seal(&Env::os(), "label", b"secret")[HEADER_BYTES..]);
        assert_eq!(key.open("other", &sealed), Err(KeyError::Damaged));
        assert_eq!(Key::parse(&TEXT.to_uppercase()).unwrap().open("label", &sealed), Err(KeyError::WrongKey));
        for at in 0..sealed.len() {
            assert_eq!(key.open("label", &sealed[..at]), Err(KeyError::Damaged));
            let mut changed = sealed.clone();
            changed[at] ^= 2;
            let expected = match at {
                7 => KeyError::UnknownVersion(3),
                8..16 => KeyError::WrongKey,
                _ => KeyError::Damaged,
            };
            assert_eq!(key.open("label", &changed), Err(expected), "byte {at}");
        }
    }
}
