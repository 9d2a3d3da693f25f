//! Long-lived tokens of service accounts. Each lies in a Secret of type `kubernetes.io/service-account-token`, and is good for
//! as long as it lies there, or the same token with the signature of a newer key does.

use std::sync::Arc;

use keelstone_machinery::meta;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    BoundObject, TokenError, TokenKeys, secret_text, service_account::check_alive, token_key::decode_json,
    token_use::INVALID_SINCE,
};
use crate::{Lister, User, constants::TOKEN_BYTES_MAX};

const ISSUER: &str = "kubernetes/serviceaccount";

/// Other programs read these claims by their names, Vault for example.
#[derive(Deserialize, PartialEq, Serialize)]
struct Claims {
    iss: String,
    sub: String,
    /// The Secret's uid. Signatures are deterministic: without it, a new Secret of the same name would revive a revoked token.
    /// Tokens that Kubernetes has made lack it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    jti: String,
    #[serde(rename = "kubernetes.io/serviceaccount/namespace")]
    namespace: String,
    #[serde(rename = "kubernetes.io/serviceaccount/secret.name")]
    secret: String,
    #[serde(rename = "kubernetes.io/serviceaccount/service-account.name")]
    account: String,
    #[serde(rename = "kubernetes.io/serviceaccount/service-account.uid")]
    account_uid: String,
}

impl Claims {
    fn new(namespace: &str, account: BoundObject, secret: BoundObject) -> Self {
        Self {
            iss: ISSUER.into(),
            sub: User::service_account(namespace, &account.name, &account.uid).name,
            jti: secret.uid,
            namespace: namespace.into(),
            secret: secret.name,
            account: account.name,
            account_uid: account.uid,
        }
    }

    fn unverified(token: &str) -> Option<Self> {
        decode_json(token.split('.').nth(1).filter(|_| token.len() <= TOKEN_BYTES_MAX)?).ok()
    }
}

/// The token of an account for a Secret in its namespace.
pub fn secret_token(keys: &TokenKeys, namespace: &str, account: BoundObject, secret: BoundObject) -> String {
    keys.sign_any(&Claims::new(namespace, account, secret))
}

/// The token `held` of a Secret with the signature of today's key; `None` if it has that already. Whoever writes the
/// Secret chooses `held`, so it is also `None` unless the claims are those of this account and this Secret.
pub fn resigned_secret_token(
    keys: &TokenKeys,
    held: &str,
    namespace: &str,
    account: BoundObject,
    secret: BoundObject,
) -> Option<String> {
    let claims = Claims::unverified(held)?;
    let own = Claims { jti: claims.jti.clone(), ..Claims::new(namespace, account, secret) };
    (claims == own && !keys.is_current(held)).then(|| keys.sign_any(&own))
}

/// The user of such a token; `None` for a token of another kind. `used` is given the Secret that holds it.
pub(super) async fn authenticate(
    keys: &TokenKeys,
    token: &str,
    lister: &Arc<dyn Lister>,
    now_s: i64,
    used: impl Fn(&Value),
) -> Result<Option<User>, TokenError> {
    let claims = match keys.verify_any(token, |claims: &Claims| claims.iss == ISSUER) {
        Err(TokenError::Foreign) => return Ok(None),
        claims => claims?,
    };
    let Claims { namespace, secret, account, account_uid, .. } = &claims;
    // Its holders have until the old key goes to fetch a token that was signed anew.
    let is_held = |held: &str| held == token || Claims::unverified(held).is_some_and(|held| held == claims);
    let holds_token = |secret: &Value| {
        let is_there = meta::deletion_timestamp(secret).is_none() && is_held(&secret_text(secret, "token"));
        if is_there {
            // Also a refused use: it shows that somebody still needs the token.
            used(secret);
        }
        is_there && meta::label(secret, INVALID_SINCE).is_none()
    };
    if !lister.get("", "secrets", namespace, secret).is_some_and(|secret| holds_token(&secret)) {
        let newest = lister.get_fresh("", "secrets", namespace, secret).await.map_err(TokenError::Unchecked)?;
        if !newest.is_some_and(|secret| holds_token(&secret)) {
            return Err(TokenError::Invalidated(format!("the Secret {secret:?} no longer contains the token")));
        }
    }
    let account = BoundObject { name: account.clone(), uid: account_uid.clone() };
    check_alive(lister, "serviceaccounts", namespace, &account, now_s).await?;
    Ok(Some(User::service_account(namespace, &account.name, &account.uid)))
}
