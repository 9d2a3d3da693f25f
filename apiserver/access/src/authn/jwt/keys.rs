//! The signatures of tokens.

use base64::{engine::general_purpose::URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::{
    decode, decode_header,
    jwk::{Jwk, JwkSet},
    Algorithm, DecodingKey, Validation,
};
use keelstone_machinery::codec;
use serde_json::Value;

use crate::{
    authn::{key::verify_es512, token_key::decode_json},
    constants::TOKEN_BYTES_MAX,
};

/// The accepted signature algorithms beside ES512. Algorithms with a shared secret are not among them.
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
pub struct Keys {
    /// Each with its id.
    common: Vec<(Option<String>, DecodingKey)>,
    /// Points on P-521, for ES512, which jsonwebtoken does not know.
    p521: Vec<(Option<String>, Vec<u8>)>,
}

impl Keys {
    /// Reads a JSON Web Key Set. Keys of an unknown kind are left out.
    ///
    /// # Errors
    /// If it is none.
    pub fn read(set: &Value) -> Result<Self, String> {
        let keys = set["keys"].as_array().ok_or("the key set has no list of keys")?;
        let known = keys.iter().filter_map(|key| serde_json::from_value::<Jwk>(key.clone()).ok());
        let set = JwkSet { keys: known.collect() };
        let usable =
            set.keys.iter().filter_map(|key| Some((key.common.key_id.clone(), DecodingKey::from_jwk(key).ok()?)));
        let p521 = keys.iter().filter(|key| key["kty"] == "EC" && key["crv"] == "P-521").filter_map(|key| {
            let number = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?).ok();
            Some((key["kid"].as_str().map(str::to_owned), [vec![4], number("x")?, number("y")?].concat()))
        });
        Ok(Self { common: usable.collect(), p521: p521.collect() })
    }

    /// The claims of a token that one of the keys has signed.
    ///
    /// # Errors
    /// Why it is not accepted.
    pub fn claims(&self, token: &str) -> Result<Value, String> {
        let header: Value = decode_json(token.split('.').next().unwrap_or_default()).unwrap_or_default();
        let wanted = header["kid"].as_str();
        let fits = |id: &Option<String>| wanted.is_none() || id.is_none() || id.as_deref() == wanted;
        let claims = match header["alg"] == "ES512" {
            true => self.p521.iter().filter(|(id, _)| fits(id)).find_map(|(_, point)| es512_claims(token, point)),
            false => {
                let validation = validation(token)?;
                let mut keys = self.common.iter().filter(|(id, _)| fits(id));
                keys.find_map(|(_, key)| Some(decode::<Value>(token, key, &validation).ok()?.claims))
            }
        };
        claims.ok_or_else(|| "failed to verify id token signature".into())
    }
}

fn es512_claims(token: &str, point: &[u8]) -> Option<Value> {
    let (signed, signature) = token.rsplit_once('.')?;
    let is_signed = verify_es512(point, signed.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?);
    decode_json(signed.split_once('.').filter(|_| is_signed)?.1).ok()
}

/// What jsonwebtoken is to check of a token: its signature alone.
fn validation(token: &str) -> Result<Validation, String> {
    let header = decode_header(token).map_err(|error| error.to_string())?;
    if !ALGORITHMS.contains(&header.alg) {
        return Err(format!("id token signed with unsupported algorithm, expected RS, ES or PS got {:?}", header.alg));
    }
    let mut validation = Validation::new(header.alg);
    // Times and audiences are looked at by our own clock and configuration.
    (validation.validate_exp, validation.validate_aud) = (false, false);
    validation.required_spec_claims.clear();
    Ok(validation)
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
