//! The signatures of tokens.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use keelstone_machinery::codec;
use serde_json::Value;

use crate::{
    authn::{key::Numbers, token_key::decode_json},
    constants::TOKEN_BYTES_MAX,
};

/// The accepted signature algorithms. None of them uses a shared secret.
const ALGORITHMS: [&str; 9] = ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"];

/// The keys that an issuer publishes, each with its id.
#[derive(Default)]
pub struct Keys(Vec<(Option<String>, Numbers)>);

impl Keys {
    /// Reads a JSON Web Key Set. Keys of an unknown kind are left out.
    ///
    /// # Errors
    /// If it is none.
    pub fn read(set: &Value) -> Result<Self, String> {
        let keys = set["keys"].as_array().ok_or("the key set has no list of keys")?;
        let read = |key: &Value| Some((key["kid"].as_str().map(str::to_owned), Numbers::from_jwk(key)?));
        Ok(Self(keys.iter().filter_map(read).collect()))
    }

    /// The claims of a token that one of the keys has signed.
    ///
    /// # Errors
    /// Why it is not accepted.
    pub fn claims(&self, token: &str) -> Result<Value, String> {
        let header: Value = decode_json(token.split('.').next().unwrap_or_default()).unwrap_or_default();
        let (algorithm, wanted) = (header["alg"].as_str().unwrap_or_default(), header["kid"].as_str());
        if !ALGORITHMS.contains(&algorithm) {
            return Err(format!("id token signed with unsupported algorithm, expected RS, ES or PS got {algorithm:?}"));
        }
        let verified = || {
            let (signed, signature) = token.rsplit_once('.')?;
            let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
            let mut keys = self.0.iter().filter(|(id, _)| wanted.is_none() || id.is_none() || id.as_deref() == wanted);
            keys.find(|(_, key)| key.has_signed(algorithm, signed.as_bytes(), &signature))?;
            decode_json(signed.split_once('.')?.1).ok()
        };
        verified().ok_or_else(|| "failed to verify id token signature".into())
    }
}

/// The issuer that a token names, unverified: anybody may have written the token.
pub fn said_issuer(token: &str) -> Option<String> {
    if token.len() > TOKEN_BYTES_MAX {
        return None;
    }
    let mut parts = token.split('.');
    let (payload, rest) = (parts.nth(1)?, parts.count());
    let claims = codec::decode_json(&URL_SAFE_NO_PAD.decode(payload).ok().filter(|_| rest == 1)?).ok()?.object;
    claims["iss"].as_str().map(str::to_owned)
}
