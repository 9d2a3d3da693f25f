//! Seals values: AES-256-GCM with a key of each value's own, derived from the secret and a random salt, so that one secret
//! serves for any number of writes. A value opens only under the key of the store at which it was written.

use std::sync::{Arc, Once};

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_env::Random;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf, hmac,
};

use super::kms::Kms;
use crate::envelope::EnvelopeError;

const SALT_BYTES: usize = 16;
const PURPOSE: &[&[u8]] = &[b"keelstone stored value"];
const ID_PURPOSE: &[u8] = b"keelstone key id";
const ID_BYTES: usize = 6;

/// The keys of one resource.
#[derive(Debug)]
pub struct Keys {
    /// The first one is for writes, all are for reads.
    providers: Vec<Provider>,
    clear_text_warning: Once,
}

#[derive(Debug)]
pub enum Provider {
    Plain,
    Key(Key),
    Kms(Arc<Kms>),
}

pub struct Key {
    name: Box<str>,
    secret: Vec<u8>,
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({})", self.name)
    }
}

impl Key {
    /// # Errors
    /// If the secret is not base64 of one of these lengths, or the name is too long.
    pub fn new(name: &str, secret: &str, lengths: &[usize]) -> Result<Self, String> {
        let secret = STANDARD.decode(secret).map_err(|_| format!("the secret of the key {name} is not base64"))?;
        if !lengths.contains(&secret.len()) {
            let lengths = if lengths.len() == 1 { "32" } else { "16, 24 or 32" };
            return Err(format!("the secret of the key {name} has {} bytes, not {lengths}", secret.len()));
        }
        match u8::try_from(name.len()) {
            Ok(1..) => Ok(Self { name: name.into(), secret }),
            _ => Err(format!("the name of a key has 1 to 255 bytes: {name:?}")),
        }
    }

    fn of_value(&self, salt: &[u8]) -> Result<LessSafeKey, ring::error::Unspecified> {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.secret);
        Ok(LessSafeKey::new(UnboundKey::from(secret.expand(PURPOSE, &AES_256_GCM)?)))
    }

    fn open(&self, store_key: &str, salt: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let mut text = sealed.to_vec();
        let length =
            self.of_value(salt).ok()?.open_in_place(nonce(), Aad::from(store_key.as_bytes()), &mut text).ok()?.len();
        text.truncate(length);
        Some(text)
    }
}

/// Each value has a key of its own, which no other value uses.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

impl Keys {
    /// # Errors
    /// If there is none, or two have one name.
    pub fn new(providers: Vec<Provider>) -> Result<Self, String> {
        if providers.is_empty() {
            return Err("a rule has no provider with a key".into());
        }
        let keys = Self { providers, clear_text_warning: Once::new() };
        let names: Vec<&str> = keys.iter().map(|key| &*key.name).collect();
        match names.iter().enumerate().find(|(i, name)| names[..*i].contains(name)) {
            Some((_, name)) => Err(format!("two keys are called {name}")),
            None => Ok(keys),
        }
    }

    fn iter(&self) -> impl Iterator<Item = &Key> {
        self.providers.iter().filter_map(|provider| match provider {
            Provider::Plain | Provider::Kms(_) => None,
            Provider::Key(key) => Some(key),
        })
    }

    /// The KMS providers, each with whether it writes.
    pub(crate) fn kms(&self) -> impl Iterator<Item = (&Arc<Kms>, bool)> {
        self.providers.iter().enumerate().filter_map(|(at, provider)| match provider {
            Provider::Kms(kms) => Some((kms, at == 0)),
            Provider::Plain | Provider::Key(_) => None,
        })
    }

    pub(crate) fn kms_for_writes(&self) -> Option<&Arc<Kms>> {
        self.kms().find_map(|(kms, writes)| writes.then_some(kms))
    }

    fn for_writes(&self) -> Option<&Key> {
        match self.providers.first() {
            Some(Provider::Key(key)) => Some(key),
            _ => None,
        }
    }

    /// Whether new values are sealed.
    pub fn seals(&self) -> bool {
        !matches!(self.providers.first(), Some(Provider::Plain))
    }

    /// Warns, once, of a value in clear text where no provider `identity` allows one. Kubernetes refuses to read it; here
    /// that would lock the data of configurations that have always worked.
    pub(crate) fn note_clear_text(&self, store_key: &str) {
        if self.providers.iter().all(|provider| !matches!(provider, Provider::Plain)) {
            self.clear_text_warning.call_once(|| {
                tracing::warn!(
                    key = store_key,
                    "an object is stored in clear text, although its encryption rule has no provider identity: \
                     rewrite the resource with a StorageVersionMigration"
                );
            });
        }
    }

    /// Whether a value would be written like this now. `name` is that of its key; `None`: it is plain.
    pub fn are_current(&self, name: Option<&str>) -> bool {
        self.kms_for_writes().is_none() && self.for_writes().map(|key| &*key.name) == name
    }

    /// Name of the key, salt and sealed text, each as long as [`open`](Self::open) expects; `None` if the first
    /// provider is no key.
    pub fn seal(&self, random: &dyn Random, store_key: &str, plain: &[u8]) -> Option<Vec<u8>> {
        let key = self.for_writes()?;
        let mut salt = [0; SALT_BYTES];
        random.fill(&mut salt);
        let mut text = plain.to_vec();
        // It fails for texts of many GiB alone.
        let sealed = key.of_value(&salt).and_then(|of_value| {
            of_value.seal_in_place_append_tag(nonce(), Aad::from(store_key.as_bytes()), &mut text)
        });
        debug_assert!(sealed.is_ok(), "values are short");
        sealed.ok()?;
        let length = u8::try_from(key.name.len()).ok()?;
        Some([&[length], key.name.as_bytes(), &salt, &text].concat())
    }

    /// Opens what [`seal`](Self::seal) has made.
    ///
    /// # Errors
    /// If its key is not among these, or it was changed.
    pub fn open(&self, store_key: &str, sealed: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        self.open_noting_key(store_key, sealed).map(|(text, _)| text)
    }

    /// [`open`](Self::open), and whether the value was sealed with the key for writes, under its name.
    ///
    /// The name in the value only says which key to try first: a merged configuration renames a key whose name is taken.
    pub(crate) fn open_noting_key(&self, store_key: &str, sealed: &[u8]) -> Result<(Vec<u8>, bool), EnvelopeError> {
        let (name, rest) = key_name(sealed).ok_or(EnvelopeError::Damaged)?;
        let (salt, text) = rest.split_at_checked(SALT_BYTES).ok_or(EnvelopeError::Damaged)?;
        let named = self.iter().find(|key| &*key.name == name);
        let mut candidates = named.into_iter().chain(self.iter().filter(|key| &*key.name != name));
        match candidates.find_map(|key| Some((key.open(store_key, salt, text)?, key))) {
            Some((text, key)) => Ok((text, &*key.name == name && self.are_current(Some(name)))),
            None if named.is_some() => Err(EnvelopeError::Damaged),
            None => Err(EnvelopeError::Key(name.to_owned())),
        }
    }

    /// Identifies the key for writes without revealing it; `None` if values are plain.
    pub(super) fn write_key_id(&self) -> Option<String> {
        self.kms_for_writes().map(|kms| kms.write_key_id()).or_else(|| self.ids().next().flatten())
    }

    /// The same for each provider. The key of a KMS provider changes while a master runs, so only its name is here.
    pub(super) fn ids(&self) -> impl Iterator<Item = Option<String>> + '_ {
        self.providers.iter().map(|provider| {
            let key = match provider {
                Provider::Plain => return None,
                Provider::Kms(kms) => return Some(format!("kms:{}", kms.name())),
                Provider::Key(key) => key,
            };
            let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key.secret), ID_PURPOSE);
            Some(format!("{}:{}", key.name, STANDARD.encode(&tag.as_ref()[..ID_BYTES])))
        })
    }
}

/// The name of the key of a sealed value, and the rest.
pub fn key_name(sealed: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = sealed.split_first()?;
    let (name, rest) = rest.split_at_checked(usize::from(*length))?;
    Some((std::str::from_utf8(name).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;

    use super::*;

    fn key(name: &str, byte: u8) -> Provider {
        Provider::Key(Key::new(name, &STANDARD.encode([byte; 32]), &[32]).unwrap())
    }

    #[test]
    fn a_value_opens_with_its_key_at_its_place_alone() {
        let env = Env::os();
        let keys = Keys::new(vec![key("new", 2), key("old", 1), Provider::Plain]).unwrap();
        let old = Keys::new(vec![key("old", 1)]).unwrap();
        let sealed = old.seal(env.random(), "/a", b"text").unwrap();
        assert_ne!(sealed, old.seal(env.random(), "/a", b"text").unwrap());
        assert!(!sealed.windows(4).any(|part| part == b"text"));
        assert_eq!(keys.open("/a", &sealed).unwrap(), b"text");
        assert!(old.are_current(Some("old")) && !keys.are_current(Some("old")) && !keys.are_current(None));

        assert!(matches!(keys.open("/b", &sealed), Err(EnvelopeError::Damaged)));
        let other = Keys::new(vec![key("other", 3)]).unwrap();
        assert!(matches!(other.open("/a", &sealed), Err(EnvelopeError::Key(name)) if name == "old"));
        for cut in 0..sealed.len() {
            assert!(keys.open("/a", &sealed[..cut]).is_err());
            let mut changed = sealed.clone();
            changed[cut] ^= 1;
            let is_in_name = (1..="old".len()).contains(&cut);
            assert_eq!(keys.open("/a", &changed).is_ok(), is_in_name, "byte {cut}");
        }
    }
}
