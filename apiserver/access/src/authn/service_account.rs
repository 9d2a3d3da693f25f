use std::sync::{Arc, PoisonError, RwLock};

use keelstone_machinery::{
    field::{Causes, Path},
    gvk::{GroupKind, GroupResource},
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::{Value, json};

use super::{Audience, BoundObject, Claims, KubernetesClaims, TokenError, TokenKeys, token_key::decode_json};
use crate::{
    Listed, Lister, User,
    constants::{CLOCK_LEEWAY_S, POD_TOKEN_EXTENDED_S, POD_TOKEN_S, TOKEN_S_DEFAULT, TOKEN_S_MAX, TOKEN_S_MIN},
};

/// Issues and judges service account tokens.
pub struct TokenIssuer {
    issuer: String,
    /// Other issuers whose tokens are accepted.
    old_issuers: Vec<String>,
    api_audiences: Vec<String>,
    extends_pod_tokens: bool,
    keys: RwLock<Arc<TokenKeys>>,
}

/// The inputs that a token request needs beside its body.
pub struct TokenRequestInput<'a> {
    pub service_account: &'a Value,
    /// The object that the token is to be bound to, as it is stored; `None` if the request names none.
    pub bound: Option<&'a Value>,
    /// The node that the bound pod runs on, if it is known.
    pub node: Option<&'a Value>,
    /// A fresh UUID.
    pub token_id: String,
    /// Seconds since 1970.
    pub now_s: i64,
}

impl TokenIssuer {
    /// `api_audiences` are the audiences that this API server answers to; empty: the issuer alone.
    pub fn new(issuer: &str, api_audiences: Vec<String>, keys: TokenKeys) -> Self {
        let api_audiences = if api_audiences.is_empty() { vec![issuer.to_owned()] } else { api_audiences };
        let keys = RwLock::new(Arc::new(keys));
        Self { issuer: issuer.to_owned(), old_issuers: Vec::new(), api_audiences, extends_pod_tokens: false, keys }
    }

    /// Accepts tokens that name one of these issuers as well.
    #[must_use]
    pub fn with_old_issuers(self, old_issuers: Vec<String>) -> Self {
        Self { old_issuers, ..self }
    }

    /// If `extended`, the token that admission gives to pods is signed for a year, and says in `warnafter` when it was to end.
    #[must_use]
    pub fn with_extended_pod_tokens(self, extended: bool) -> Self {
        Self { extends_pod_tokens: extended, ..self }
    }

    /// Signs and verifies with these keys from now on.
    pub fn replace_keys(&self, keys: Arc<TokenKeys>) {
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
    }

    pub(super) fn keys(&self) -> Arc<TokenKeys> {
        Arc::clone(&self.keys.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    pub fn api_audiences(&self) -> &[String] {
        &self.api_audiences
    }

    /// `/openid/v1/jwks`.
    pub fn jwks(&self) -> Value {
        self.keys().jwks()
    }

    /// `/.well-known/openid-configuration`; `jwks_uri` is where [`TokenIssuer::jwks`] is served.
    pub fn openid_configuration(&self, jwks_uri: &str) -> Value {
        json!({
            "issuer": self.issuer,
            "jwks_uri": jwks_uri,
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": self.keys().algorithms(),
        })
    }

    /// The lifetime that a TokenRequest asks for.
    ///
    /// # Errors
    /// 422 if it is too short or too long.
    pub fn expiration_s(request: &Value) -> ApiResult<i64> {
        let expiration_s = request["spec"]["expirationSeconds"].as_i64().unwrap_or(TOKEN_S_DEFAULT);
        let mut causes = Causes::new();
        let field = Path::new("spec").child("expirationSeconds");
        if expiration_s < TOKEN_S_MIN {
            causes.invalid(&field, expiration_s, "may not specify a duration less than 10 minutes");
        }
        if expiration_s > TOKEN_S_MAX {
            causes.invalid(&field, expiration_s, "may not specify a duration larger than 2^32 seconds");
        }
        if !causes.is_empty() {
            let kind = GroupKind { group: "authentication.k8s.io".into(), kind: "TokenRequest".into() };
            return Err(ApiStatus::invalid(&kind, "", causes));
        }
        Ok(expiration_s)
    }

    /// Answers `authentication.k8s.io/v1 TokenRequest`: the request with defaults and its status filled.
    ///
    /// # Errors
    /// 422 for a lifetime out of bounds; 409 if the bound object is not the one that the request means.
    pub fn answer(&self, request: &Value, input: &TokenRequestInput<'_>) -> ApiResult<Value> {
        let spec = &request["spec"];
        let expiration_s = Self::expiration_s(request)?;
        let mut audiences: Vec<String> =
            spec["audiences"].as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect();
        if audiences.is_empty() {
            audiences = self.api_audiences.clone();
        }
        let kubernetes = self.bind(spec, input)?;
        let account = &input.service_account;
        let (namespace, name) = (meta_text(account, "namespace"), meta_text(account, "name"));
        let is_extended = self.extends_pod_tokens
            && expiration_s == POD_TOKEN_S
            && kubernetes.pod.is_some()
            && audiences.iter().all(|audience| self.api_audiences.contains(audience));
        // The answer names this end in any case, so that the node renews the token in time.
        let end_s = input.now_s + expiration_s;
        let mut claims = json!(Claims {
            aud: Audience::Many(audiences.clone()),
            exp: if is_extended { input.now_s + POD_TOKEN_EXTENDED_S } else { end_s },
            iat: input.now_s,
            nbf: input.now_s,
            iss: self.issuer.clone(),
            jti: input.token_id.clone(),
            sub: User::service_account(namespace, name, "").name,
            kubernetes,
        });
        if is_extended {
            claims["kubernetes.io"]["warnafter"] = json!(end_s);
        }
        let mut answer = request.clone();
        answer["apiVersion"] = json!("authentication.k8s.io/v1");
        answer["kind"] = json!("TokenRequest");
        answer["metadata"] = json!({
            "name": name, "namespace": namespace, "creationTimestamp": meta::rfc3339_from_unix(input.now_s),
        });
        answer["spec"]["audiences"] = json!(audiences);
        answer["spec"]["expirationSeconds"] = json!(expiration_s);
        answer["status"] = json!({
            "token": self.keys().sign_any(&claims),
            "expirationTimestamp": meta::rfc3339_from_unix(end_s),
        });
        Ok(answer)
    }

    fn bind(&self, spec: &Value, input: &TokenRequestInput<'_>) -> ApiResult<KubernetesClaims> {
        let object = |o: &Value| BoundObject { name: meta_text(o, "name").into(), uid: meta_text(o, "uid").into() };
        let account = input.service_account;
        let mut claims = KubernetesClaims {
            namespace: meta_text(account, "namespace").into(),
            serviceaccount: object(account),
            ..KubernetesClaims::default()
        };
        let Some(bound) = input.bound else {
            return Ok(claims);
        };
        let reference = &spec["boundObjectRef"];
        let (kind, uid) =
            (reference["kind"].as_str().unwrap_or_default(), reference["uid"].as_str().unwrap_or_default());
        if !uid.is_empty() && uid != meta_text(bound, "uid") {
            let resource = GroupResource { group: String::new(), resource: kind.into() };
            let text = format!(
                "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted and then recreated"
            );
            return Err(ApiStatus::conflict(&resource, meta_text(bound, "name"), &text));
        }
        match kind {
            "Pod" => {
                let pod_account = bound.pointer("/spec/serviceAccountName").and_then(Value::as_str).unwrap_or_default();
                if pod_account != meta_text(account, "name") {
                    return Err(ApiStatus::bad_request(format!(
                        "cannot bind token for serviceaccount {:?} to pod running with different serviceaccount name.",
                        meta_text(account, "name")
                    )));
                }
                claims.pod = Some(object(bound));
                claims.node = input.node.map(object);
            }
            "Secret" => claims.secret = Some(object(bound)),
            "Node" => claims.node = Some(object(bound)),
            other => {
                return Err(ApiStatus::bad_request(format!("cannot bind token to object of type {other}")));
            }
        }
        Ok(claims)
    }

    /// The user that the token stands for, and which of `audiences` it is valid for. The account and the bound objects
    /// must still be there with the uid that the token names.
    ///
    /// # Errors
    /// [`TokenError::Foreign`] if it is not a token of this issuer, else why it is refused.
    pub async fn authenticate(
        &self,
        token: &str,
        audiences: &[String],
        lister: &Arc<dyn Lister>,
        now_s: i64,
    ) -> Result<(User, Vec<String>), TokenError> {
        let is_own = |claims: &Claims| claims.iss == self.issuer || self.old_issuers.contains(&claims.iss);
        let claims = self.keys().verify_any(token, is_own)?;
        if now_s > claims.exp.saturating_add(CLOCK_LEEWAY_S) {
            return Err(TokenError::Expired);
        }
        if now_s.saturating_add(CLOCK_LEEWAY_S) < claims.nbf {
            return Err(TokenError::NotYetValid);
        }
        let found = claims.aud.to_vec();
        let common: Vec<String> = audiences.iter().filter(|a| found.contains(a)).cloned().collect();
        if common.is_empty() {
            return Err(TokenError::Audience { found, wanted: audiences.to_vec() });
        }
        let of = &claims.kubernetes;
        check_alive(lister, "serviceaccounts", &of.namespace, &of.serviceaccount, now_s).await?;
        if let Some(pod) = &of.pod {
            check_alive(lister, "pods", &of.namespace, pod, now_s).await?;
        }
        if let Some(secret) = &of.secret {
            check_alive(lister, "secrets", &of.namespace, secret, now_s).await?;
        }
        if let (Some(node), None) = (&of.node, &of.pod) {
            check_alive(lister, "nodes", "", node, now_s).await?;
        }
        Ok((user_of(&claims), common))
    }
}

/// The seconds by which an extended token has outlived its `warnafter`. It verifies nothing: `user` is whom the token
/// has authenticated.
pub(super) fn stale_s(token: &str, user: &User, now_s: i64) -> Option<i64> {
    user.extra.get("authentication.kubernetes.io/pod-name")?;
    let claims: Value = decode_json(token.split('.').nth(1)?).ok()?;
    Some(now_s.saturating_sub(claims["kubernetes.io"]["warnafter"].as_i64()?)).filter(|stale_s| *stale_s > 0)
}

/// An object that a finalizer keeps counts as gone soon after its `deletionTimestamp`, which for a pod is the end of its
/// grace period.
pub(super) async fn check_alive(
    lister: &Arc<dyn Lister>,
    resource: &str,
    namespace: &str,
    bound: &BoundObject,
    now_s: i64,
) -> Result<(), TokenError> {
    let dead = |why: &str| TokenError::Invalidated(format!("{resource} {:?} {why}", bound.name));
    let same = |object: &Option<Listed>| object.as_ref().is_some_and(|o| meta_text(o, "uid") == bound.uid);
    let mut object = lister.get("", resource, namespace, &bound.name);
    if !same(&object) {
        object = lister.get_fresh("", resource, namespace, &bound.name).await.map_err(TokenError::Unchecked)?;
    }
    let deleted_s = |object: &Value| Some(meta::parse_rfc3339(meta::deletion_timestamp(object)?)?.0);
    match &object {
        None => Err(dead("does not exist")),
        Some(_) if !same(&object) => Err(dead("has a different UID")),
        Some(object) if deleted_s(object).is_some_and(|at_s| at_s < now_s.saturating_sub(CLOCK_LEEWAY_S)) => {
            Err(dead("has been deleted"))
        }
        Some(_) => Ok(()),
    }
}

fn user_of(claims: &Claims) -> User {
    let of = &claims.kubernetes;
    let mut user = User::service_account(&of.namespace, &of.serviceaccount.name, &of.serviceaccount.uid);
    let mut add = |key: &str, value: &str| {
        if !value.is_empty() {
            user.extra.insert(format!("authentication.kubernetes.io/{key}"), vec![value.to_owned()]);
        }
    };
    if !claims.jti.is_empty() {
        add("credential-id", &format!("JTI={}", claims.jti));
    }
    if let Some(pod) = &of.pod {
        add("pod-name", &pod.name);
        add("pod-uid", &pod.uid);
    }
    if let Some(node) = &of.node {
        add("node-name", &node.name);
        add("node-uid", &node.uid);
    }
    user
}

fn meta_text<'a>(object: &'a Value, key: &str) -> &'a str {
    object.get("metadata").and_then(|m| m.get(key)).and_then(Value::as_str).unwrap_or_default()
}
