use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, RwLock},
};

use async_trait::async_trait;
use serde_json::Value;

use super::{
    Anonymous,
    config::{AuthenticationConfig, IssuerConfig},
    keys::{Keys, said_issuer},
};
use crate::{
    User,
    constants::{JWT_KEYS_S_MAX, JWT_KEYS_S_MIN, JWT_NOT_BEFORE_LEEWAY_S},
};

/// Fetches what issuers publish.
#[async_trait]
pub trait Publisher: Send + Sync + 'static {
    /// The JSON at an https URL; `authority` as PEM, empty for the authorities of this machine.
    async fn fetch(&self, url: &str, authority: &str) -> Result<Value, String>;
}

/// The issuers that are trusted now.
pub struct Issuers {
    publisher: Arc<dyn Publisher>,
    now: RwLock<Arc<Trusted>>,
}

#[derive(Default)]
struct Trusted {
    anonymous: Anonymous,
    issuers: BTreeMap<String, Issuer>,
}

struct Issuer {
    config: IssuerConfig,
    cache: Mutex<KeyCache>,
    /// Held by the task that fetches the keys.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Clone, Default)]
struct KeyCache {
    keys: Option<Arc<Keys>>,
    /// Of the last fetch, also one that failed.
    asked_unix_s: i64,
}

impl Issuers {
    pub fn new(publisher: Arc<dyn Publisher>, config: AuthenticationConfig) -> Self {
        let issuers = Self { publisher, now: RwLock::default() };
        issuers.replace(config);
        issuers
    }

    /// Trusts these issuers and no others from now on.
    pub fn replace(&self, config: AuthenticationConfig) {
        let issuer = |config: IssuerConfig| Issuer { config, cache: Mutex::default(), fetching: Default::default() };
        let issuers = config.issuers.into_iter().map(|config| (config.url.clone(), issuer(config))).collect();
        let trusted = Arc::new(Trusted { anonymous: config.anonymous, issuers });
        *self.now.write().unwrap_or_else(PoisonError::into_inner) = trusted;
    }

    fn trusted(&self) -> Arc<Trusted> {
        self.now.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether a request without credentials may come in.
    pub fn allow_anonymous(&self, path: &str) -> bool {
        self.trusted().anonymous.allows(path)
    }

    /// The user of a token that names one of the issuers; `None`: it names another one.
    pub async fn authenticate(&self, token: &str, now_unix_s: i64) -> Option<Result<User, String>> {
        let trusted = self.trusted();
        let issuer = trusted.issuers.get(&said_issuer(token)?)?;
        Some(issuer.authenticate(token, now_unix_s, &*self.publisher).await)
    }
}

impl Issuer {
    async fn authenticate(&self, token: &str, now_unix_s: i64, publisher: &dyn Publisher) -> Result<User, String> {
        let mut cache = self.cache();
        if cache.keys.is_none() || now_unix_s - cache.asked_unix_s >= JWT_KEYS_S_MAX {
            cache = self.fetched(now_unix_s, publisher).await?;
        }
        let claims = |cache: &KeyCache| cache.keys.as_ref().ok_or("the issuer's keys are not loaded")?.claims(token);
        let claims = match claims(&cache) {
            Ok(found) => found,
            // The issuer may have new keys.
            Err(_) => claims(&self.fetched(now_unix_s, publisher).await?)?,
        };
        self.check(&claims, now_unix_s)?;
        self.config.mapping.user(&claims)
    }

    fn check(&self, claims: &Value, now_unix_s: i64) -> Result<(), String> {
        // A signed token of another issuer with the same keys.
        if claims["iss"] != self.config.url.as_str() {
            return Err(format!("id token issued by a different provider, expected {:?}", self.config.url));
        }
        let time = |name: &str| claims[name].as_f64().map(|time| time as i64);
        if time("exp").is_none_or(|end| end < now_unix_s) {
            return Err("token is expired".into());
        }
        if time("nbf").is_some_and(|begin| begin > now_unix_s + JWT_NOT_BEFORE_LEEWAY_S) {
            return Err("current time is before the nbf (not before) time".into());
        }
        let wanted = |audience: &Value| self.config.audiences.iter().any(|wanted| *audience == wanted.as_str());
        let is_ours = match &claims["aud"] {
            Value::Array(all) => all.iter().any(wanted),
            one => wanted(one),
        };
        is_ours.then_some(()).ok_or_else(|| format!("expected audience in {:?}", self.config.audiences))
    }

    fn cache(&self) -> KeyCache {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Fetches the keys, unless that was just tried: a client that sends wrong tokens must not make the server call the
    /// issuer each time. Keys that are known stay if the issuer does not answer.
    async fn fetched(&self, now_unix_s: i64, publisher: &dyn Publisher) -> Result<KeyCache, String> {
        let fetching = match (self.fetching.try_lock(), self.cache()) {
            (Ok(fetching), _) => fetching,
            (Err(_), cache) if cache.keys.is_some() => return Ok(cache),
            (Err(_), _) => self.fetching.lock().await,
        };
        let before = self.cache();
        if before.asked_unix_s != 0 && now_unix_s - before.asked_unix_s < JWT_KEYS_S_MIN {
            return Ok(before);
        }
        let published = self.published(publisher).await;
        drop(fetching);
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.asked_unix_s = now_unix_s;
        match published {
            Ok(keys) => cache.keys = Some(Arc::new(keys)),
            Err(why) => {
                tracing::warn!(issuer = self.config.url, %why, "the issuer's keys cannot be fetched");
                if cache.keys.is_none() {
                    return Err(format!("the keys of {} cannot be fetched: {why}", self.config.url));
                }
            }
        }
        Ok(cache.clone())
    }

    async fn published(&self, publisher: &dyn Publisher) -> Result<Keys, String> {
        let authority = &self.config.authority;
        let settings = publisher.fetch(&self.config.discovery_url, authority).await?;
        if settings["issuer"] != self.config.url.as_str() {
            return Err(format!("{} describes a different issuer: {}", self.config.discovery_url, settings["issuer"]));
        }
        let keys = settings["jwks_uri"].as_str().ok_or("the issuer's discovery document has no jwks_uri")?;
        Keys::read(&publisher.fetch(keys, authority).await?)
    }
}
