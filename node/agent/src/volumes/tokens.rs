//! Service account tokens of pods, from the TokenRequest API: renewed before they end, and when another key signs.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use k8s_openapi::{
    api::{
        authentication::v1::TokenRequest,
        core::v1::{Pod, ServiceAccount, ServiceAccountTokenProjection},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use keelstone_client::{Client, ClientResult, Object};
use keelstone_env::Env;
use serde_json::json;
use tokio::time::Instant;

use crate::{
    constants::{TOKEN_AGE_S_MAX, TOKEN_JITTER_S_MAX, TOKEN_RENEW_PERCENT},
    materials::MaterialError,
    objects::Objects,
};

/// A token and when it ends, by the API's clock.
#[derive(Clone)]
pub struct Token {
    pub text: String,
    pub ends: Option<Time>,
    renew_at: Instant,
    ends_at: Instant,
}

impl Token {
    /// The header, which names the key that has signed.
    fn header(&self) -> &str {
        self.text.split_once('.').map_or("", |(header, _)| header)
    }
}

/// Pod uid, audience, path.
type TokenKey = (String, String, String);

pub struct Tokens {
    env: Env,
    client: Client,
    known: Mutex<BTreeMap<TokenKey, Token>>,
    /// The header of the token that came last.
    latest_header: Mutex<String>,
    /// See [`Tokens::check_key`].
    renews_next: AtomicBool,
}

impl Tokens {
    pub fn new(env: &Env, client: &Client) -> Self {
        Self {
            env: env.clone(),
            client: client.clone(),
            known: Mutex::default(),
            latest_header: Mutex::default(),
            renews_next: AtomicBool::new(false),
        }
    }

    /// Has the next token renewed before its time. If another key signs by now, all tokens of the old one follow.
    pub fn check_key(&self) {
        self.renews_next.store(true, Ordering::Relaxed);
    }

    /// A token bound to the pod. The one that is known stays until most of its life has passed, and longer if no other
    /// is to be had.
    ///
    /// # Errors
    /// If the API gives none, and none is known that is still good.
    pub async fn get(
        &self,
        objects: &Objects,
        pod: &Arc<Pod>,
        wanted: &ServiceAccountTokenProjection,
    ) -> Result<Token, MaterialError> {
        let audience = wanted.audience.clone().unwrap_or_default();
        let key = (pod.uid().to_owned(), audience, wanted.path.clone());
        let known = self.known.lock().expect("no panic under this lock").get(&key).cloned();
        let now = self.env.now();
        let is_early = self.renews_next.swap(false, Ordering::Relaxed);
        let has_latest_key = |t: &Token| t.header() == *self.latest_header.lock().expect("no panic under this lock");
        if let Some(token) = known.as_ref().filter(|t| now < t.renew_at && !is_early && has_latest_key(t)) {
            return Ok(token.clone());
        }
        match objects.retry_forbidden(|| self.request(pod, wanted)).await {
            Ok(token) => {
                token.header().clone_into(&mut self.latest_header.lock().expect("no panic under this lock"));
                self.known.lock().expect("no panic under this lock").insert(key, token.clone());
                Ok(token)
            }
            Err(error) => match known.filter(|t| now < t.ends_at) {
                Some(token) => {
                    tracing::info!(pod = %pod.key(), %error, "a token was not renewed: the pod keeps the old one");
                    Ok(token)
                }
                None => Err(error.into()),
            },
        }
    }

    async fn request(&self, pod: &Pod, wanted: &ServiceAccountTokenProjection) -> ClientResult<Token> {
        let account = pod.spec.as_ref().and_then(|s| s.service_account_name.clone()).unwrap_or_default();
        let audiences: Vec<&String> = wanted.audience.iter().filter(|a| !a.is_empty()).collect();
        let request = json!({
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {
                "audiences": audiences, "expirationSeconds": wanted.expiration_seconds.unwrap_or(3600),
                "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod.name(), "uid": pod.uid()},
            },
        });
        let accounts = self.client.namespaced::<ServiceAccount>(pod.namespace());
        let answer: TokenRequest = accounts.create_subresource(&account, "token", &request).await?;
        let jitter_s = self.env.random().below(TOKEN_JITTER_S_MAX + 1);
        Ok(token(&answer, self.env.now(), self.env.unix_time_s(), jitter_s))
    }

    /// The pod is gone.
    pub fn forget(&self, uid: &str) {
        self.known.lock().expect("no panic under this lock").retain(|(pod, _, _), _| pod != uid);
    }
}

/// When a new token is renewed and when it ends, by the monotonic clock. The answer says how long it lives, which may
/// be less than what was asked for.
fn token(answer: &TokenRequest, now: Instant, now_unix_s: i64, jitter_s: u64) -> Token {
    let status = answer.status.clone().unwrap_or_default();
    let left_s = status.expiration_timestamp.as_ref().map(|ends| ends.0.as_second().saturating_sub(now_unix_s));
    let asked_s = answer.spec.as_ref().and_then(|s| s.expiration_seconds).unwrap_or(3600);
    // A token that seems to have expired is new all the same: this machine's wall clock is wrong.
    let life_s = left_s.filter(|left| *left > 0).map_or(asked_s, |left| left.min(asked_s));
    let life_s = u64::try_from(life_s).unwrap_or(0).min(u64::from(u32::MAX));
    let renew_s = (life_s * TOKEN_RENEW_PERCENT / 100).min(TOKEN_AGE_S_MAX).saturating_sub(jitter_s);
    let after = |seconds| now + Duration::from_secs(seconds);
    let ends = status.expiration_timestamp;
    Token { text: status.token.unwrap_or_default(), ends, renew_at: after(renew_s), ends_at: after(life_s) }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;

    use super::*;

    #[test]
    fn a_token_is_renewed_at_four_fifths_of_its_life() {
        let now = Instant::now();
        for (asked, lives, renewed_s) in
            [(3600, 3600, 2880), (7200, 600, 480), (1_i64 << 32, 1_i64 << 32, 86_400), (600, -5, 480)]
        {
            let ends = Timestamp::from_second(1_000_000 + lives).unwrap();
            let answer = json!({"spec": {"audiences": [], "expirationSeconds": asked},
                                "status": {"token": "t", "expirationTimestamp": ends.to_string()}});
            let token = token(&serde_json::from_value(answer).unwrap(), now, 1_000_000, 0);
            assert_eq!((token.renew_at - now).as_secs(), renewed_s, "{asked} {lives}");
        }
    }
}
