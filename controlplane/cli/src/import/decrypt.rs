//! Pure: decrypts the values that kube-apiserver has encrypted, which begin with `k8s:enc:PROVIDER:v1:KEY:`.

use aes::{
    Aes128, Aes192, Aes256,
    cipher::{BlockModeDecrypt, KeyInit, KeyIvInit, block_padding::Pkcs7},
};
use aes_gcm::{
    AesGcm,
    aead::{Aead, Payload, array::typenum::Unsigned, consts::U12},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use crypto_secretbox::XSalsa20Poly1305;
use keelstone_machinery::codec;
use serde_json::Value;

const PREFIX: &str = "k8s:enc:";
const CBC_IV_BYTES: usize = 16;

/// All keys of an EncryptionConfiguration.
#[derive(Default)]
pub struct Keys(Vec<Key>);

struct Key {
    provider: String,
    name: String,
    secret: Vec<u8>,
}

impl Keys {
    /// # Errors
    /// If the text is no YAML.
    pub fn parse(text: &str) -> Result<Self, String> {
        let document = codec::decode_yaml(text.as_bytes()).map_err(|error| error.message)?.object;
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let mut keys = Vec::new();
        for provider in list(&document["resources"]).iter().flat_map(|rule| list(&rule["providers"])) {
            for (provider, settings) in provider.as_object().into_iter().flatten() {
                keys.extend(list(&settings["keys"]).iter().filter_map(|key| {
                    let (name, secret) = (key["name"].as_str()?, STANDARD.decode(key["secret"].as_str()?).ok()?);
                    Some(Key { provider: provider.clone(), name: name.to_owned(), secret })
                }));
            }
        }
        Ok(Self(keys))
    }

    /// The clear texts that a stored value may stand for. Rules may have different keys of one name, and `aescbc` does
    /// not always notice a wrong key, so the caller takes the first text that is an object.
    ///
    /// # Errors
    /// If no key opens the value.
    pub fn open(&self, etcd_key: &[u8], value: &[u8]) -> Result<Vec<Vec<u8>>, String> {
        let Some(rest) = value.strip_prefix(PREFIX.as_bytes()) else { return Ok(vec![value.to_vec()]) };
        let open =
            |key: &Key| key.open(etcd_key, rest.strip_prefix(format!("{}:v1:{}:", key.provider, key.name).as_bytes())?);
        let texts: Vec<_> = self.0.iter().filter_map(open).collect();
        if texts.is_empty() {
            let mut words = rest.split(|byte| *byte == b':').map(<[u8]>::escape_ascii);
            let (provider, name) =
                (words.next().map(|word| word.to_string()), words.nth(1).map(|word| word.to_string()));
            let (provider, name) = (provider.unwrap_or_default(), name.unwrap_or_default());
            return Err(format!(
                "encrypted with the {provider} key {name}, which kube-apiserver's configuration lacks"
            ));
        }
        Ok(texts)
    }
}

impl Key {
    fn open(&self, etcd_key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let secret = &self.secret;
        match (self.provider.as_str(), secret.len()) {
            ("aescbc", 16) => cbc::<cbc::Decryptor<Aes128>>(secret, sealed),
            ("aescbc", 24) => cbc::<cbc::Decryptor<Aes192>>(secret, sealed),
            ("aescbc", 32) => cbc::<cbc::Decryptor<Aes256>>(secret, sealed),
            ("aesgcm", 16) => aead::<AesGcm<Aes128, U12>>(secret, sealed, etcd_key),
            ("aesgcm", 24) => aead::<AesGcm<Aes192, U12>>(secret, sealed, etcd_key),
            ("aesgcm", 32) => aead::<AesGcm<Aes256, U12>>(secret, sealed, etcd_key),
            ("secretbox", 32) => secretbox(secret, sealed),
            _ => None,
        }
    }
}

fn cbc<C: KeyIvInit + BlockModeDecrypt>(secret: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (iv, text) = sealed.split_at_checked(CBC_IV_BYTES)?;
    C::new_from_slices(secret, iv).ok()?.decrypt_padded_vec::<Pkcs7>(text).ok()
}

fn aead<C: KeyInit + Aead>(secret: &[u8], sealed: &[u8], aad: &[u8]) -> Option<Vec<u8>> {
    let (nonce, msg) = sealed.split_at_checked(C::NonceSize::USIZE)?;
    C::new_from_slice(secret).ok()?.decrypt(nonce.try_into().ok()?, Payload { msg, aad }).ok()
}

/// Its crate implements an older version of the traits than `aes_gcm` does.
fn secretbox(secret: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    use crypto_secretbox::aead::{Aead, KeyInit};
    let (nonce, text) = sealed.split_at_checked(XSalsa20Poly1305::NONCE_SIZE)?;
    XSalsa20Poly1305::new_from_slice(secret).ok()?.decrypt(nonce.into(), text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORDED: &str = include_str!("encrypted.yaml");

    #[test]
    fn what_kube_apiserver_has_encrypted_opens_with_each_provider() {
        let (keys, recorded) =
            (Keys::parse(RECORDED).unwrap(), codec::decode_yaml(RECORDED.as_bytes()).unwrap().object);
        for (key, has) in [
            ("/registry/secrets/shop/word", "swordfish"),
            ("/registry/configmaps/shop/settings", "été"),
            ("/registry/example.com/widgets/shop/small", r#""colour":"red""#),
        ] {
            let value = STANDARD.decode(recorded["values"][key].as_str().unwrap()).unwrap();
            let texts = keys.open(key.as_bytes(), &value).unwrap();
            assert!(String::from_utf8_lossy(&texts[0]).contains(has), "{key}");
            for length in PREFIX.len()..PREFIX.len() + 32 {
                assert!(keys.open(key.as_bytes(), &value[..length]).is_err(), "{key} cut at {length}");
            }
        }
    }
}
