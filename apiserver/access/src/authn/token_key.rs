use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use keelstone_machinery::{codec, status::ApiStatus};
use serde_json::{Value, json};

use super::{
    Claims,
    key::{PrivateKey, PublicKey},
};
use crate::constants::TOKEN_BYTES_MAX;

/// Why a token is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// Not a token of this cluster: another authenticator may know it.
    #[error("the token is from a different issuer")]
    Foreign,
    #[error("the service account key cannot be used: {0}")]
    Key(String),
    #[error("the token's signature does not match")]
    Signature,
    #[error("service account token has expired")]
    Expired,
    #[error("service account token is not valid yet")]
    NotYetValid,
    #[error("token audiences [{}] is invalid for the target audiences [{}]", spaced(.found), spaced(.wanted))]
    Audience { found: Vec<String>, wanted: Vec<String> },
    #[error("service account token has been invalidated: {0}")]
    Invalidated(String),
    /// The error for a token of another issuer that the configuration names.
    #[error("oidc: {0}")]
    Issuer(String),
    /// The webhook's reason for refusing the token.
    #[error("webhook: {0}")]
    Webhook(String),
    /// The server could not find out whether the token is still valid.
    #[error("{0}")]
    Unchecked(ApiStatus),
}

fn spaced(texts: &[String]) -> String {
    texts.iter().map(|text| format!("{text:?}")).collect::<Vec<_>>().join(" ")
}

/// Keys that sign and verify service account tokens. All masters hold the same signing key,
/// except while it is rotated.
pub struct TokenKeys {
    signing: PrivateKey,
    /// The signing key's own public key first; then others, whose tokens are accepted too.
    verifying: Vec<PublicKey>,
}

impl TokenKeys {
    /// Reads a private key in PEM: EC on P-256, P-384 or P-521, which signs with ES256, ES384 or ES512, or RSA, which signs
    /// with RS256.
    ///
    /// # Errors
    /// [`TokenError::Key`] if the text holds no such key.
    pub fn from_pem(pem: &str) -> Result<Self, TokenError> {
        let signing = PrivateKey::from_pem(pem).map_err(TokenError::Key)?;
        Ok(Self { verifying: vec![signing.public().map_err(TokenError::Key)?], signing })
    }

    /// Signs ES256 several times as fast, but with the kernel's randomness: not for simulations.
    #[must_use]
    pub fn with_random_nonces(self) -> Self {
        Self { signing: self.signing.with_random_nonces(), ..self }
    }

    /// Also accepts the tokens of all public keys, private keys and certificates in a PEM text (key rotation).
    ///
    /// # Errors
    /// [`TokenError::Key`] if the text holds no key, or one that cannot be used.
    pub fn accept_also(&mut self, pem: &str) -> Result<(), TokenError> {
        for key in PublicKey::all_in_pem(pem).map_err(TokenError::Key)? {
            if !self.verifying.contains(&key) {
                self.verifying.push(key);
            }
        }
        Ok(())
    }

    /// The token in JWT compact form.
    pub fn sign(&self, claims: &Claims) -> String {
        self.sign_any(claims)
    }

    pub(super) fn sign_any(&self, claims: &impl serde::Serialize) -> String {
        let header = json!({"alg": self.verifying[0].algorithm(), "kid": self.verifying[0].id});
        let claims = serde_json::to_string(claims).unwrap_or_default();
        let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header.to_string()), URL_SAFE_NO_PAD.encode(claims));
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.signing.sign(signed.as_bytes())))
    }

    /// Checks the signature and reads the claims, without judging them.
    ///
    /// # Errors
    /// `Foreign` if the text is not a token of `issuer`; `Signature`.
    pub fn verify(&self, token: &str, issuer: &str) -> Result<Claims, TokenError> {
        self.verify_any(token, |claims: &Claims| claims.iss == issuer)
    }

    pub(super) fn verify_any<C: serde::de::DeserializeOwned>(
        &self,
        token: &str,
        is_own: impl Fn(&C) -> bool,
    ) -> Result<C, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Foreign);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Foreign)?;
        let (header, payload) = signed.split_once('.').ok_or(TokenError::Foreign)?;
        let header: Value = decode_json(header)?;
        let claims: C = decode_json(payload)?;
        let fits = |key: &&PublicKey| header["alg"] == key.algorithm();
        if !is_own(&claims) || !self.verifying.iter().any(|key| fits(&key)) {
            return Err(TokenError::Foreign);
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| TokenError::Signature)?;
        // Before 1.16 Kubernetes wrote an empty `kid`.
        let wanted_key = header["kid"].as_str().filter(|id| !id.is_empty());
        let mut keys = self.verifying.iter().filter(fits).filter(|key| wanted_key.is_none_or(|id| id == key.id));
        let matches = keys.any(|key| key.has_signed(signed.as_bytes(), &signature));
        matches.then_some(claims).ok_or(TokenError::Signature)
    }

    /// Whether the key that signs now has signed this token.
    pub(super) fn is_current(&self, token: &str) -> bool {
        let Some((signed, signature)) = token.rsplit_once('.') else { return false };
        let signature = URL_SAFE_NO_PAD.decode(signature).unwrap_or_default();
        self.verifying[0].has_signed(signed.as_bytes(), &signature)
    }

    /// The public keys as a JSON Web Key Set (RFC 7517).
    pub fn jwks(&self) -> Value {
        json!({"keys": self.verifying.iter().map(PublicKey::jwk).collect::<Value>()})
    }

    /// The algorithms of the public keys.
    pub(super) fn algorithms(&self) -> BTreeSet<&'static str> {
        self.verifying.iter().map(PublicKey::algorithm).collect()
    }
}

/// Reads the header or the payload of a token.
pub(super) fn decode_json<T: serde::de::DeserializeOwned>(part: &str) -> Result<T, TokenError> {
    let bytes = URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Foreign)?;
    // The reader of request bodies has the bounds that unverified text needs.
    let value = codec::decode_json(&bytes).map_err(|_| TokenError::Foreign)?.object;
    T::deserialize(value).map_err(|_| TokenError::Foreign)
}
