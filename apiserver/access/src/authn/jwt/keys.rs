//! The signatures of tokens.

use base64::{engine::general_purpose::URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::{
    decode, decode_header,
    jwk::{Jwk, JwkSet},
    Algorithm, DecodingKey, Validation,
};
use keelstone_machinery::codec;
use serde_json::Value;

use crate::constants::TOKEN_BYTES_MAX;

/// The accepted signature algorithms. Algorithms with a shared secret are not among them.
const ALGORITHMS: [Algorithm; 8] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// The keys that an issuer publishes.
#[derive(Default)]
pub struct Keys(Vec<(Option<String>, DecodingKey)>);

impl Keys {
    /// Reads a JSON Web Key Set. Keys of an unknown kind are left out.
    ///
    /// # Errors
    /// If it is none.
    pub fn read(set: &Value) -> Result<Self, String> {
        let keys = set["keys"].as_array().ok_or("it has no list of keys")?;
        let known = keys.iter().filter_map(|key| serde_json::from_value::<Jwk>(key.clone()).ok());
        let set = JwkSet { keys: known.collect() };
        let usable =
            set.keys.iter().filter_map(|key| Some((key.common.key_id.clone(), DecodingKey::from_jwk(key).ok()?)));
        Ok(Self(usable.collect()))
    }

    /// The claims of a token that one of the keys has signed.
    ///
    /// # Errors
    /// Why it is not accepted.
    pub fn claims(&self, token: &str) -> Result<Value, String> {
        let header = decode_header(token).map_err(|error| error.to_string())?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(format!(
                "id token signed with unsupported algorithm, expected RS, ES or PS got {:?}",
                header.alg
            ));
        }
        let mut validation = Validation::new(header.alg);
        // Times and audiences are looked at by our own clock and configuration.
        (validation.validate_exp, validation.validate_aud) = (false, false);
        validation.required_spec_claims.clear();
        let fits = |id: &Option<String>| header.kid.is_none() || id.is_none() || *id == header.kid;
        let mut keys = self.0.iter().filter(|(id, _)| fits(id));
        let claims = keys.find_map(|(_, key)| decode::<Value>(token, key, &validation).ok());
        claims.map(|claims| claims.claims).ok_or_else(|| "failed to verify id token signature".into())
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
