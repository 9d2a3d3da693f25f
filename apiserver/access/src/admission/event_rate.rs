//! EventRateLimit: token buckets for writes of Events, so that a flood of them cannot fill the store.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use keelstone_machinery::status::{ApiResult, ApiStatus};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::{Operation, Request};
use crate::{
    constants::{EVENT_BUCKETS_DEFAULT, EVENT_BUCKETS_MAX},
    document::check_kind,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    limits: Vec<Limit>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Limit {
    r#type: Scope,
    qps: u32,
    burst: u32,
    #[serde(default)]
    cache_size: usize,
}

/// What has a bucket of its own.
#[derive(Clone, Copy, Debug, Deserialize)]
enum Scope {
    Server,
    Namespace,
    User,
    SourceAndObject,
}

/// The limits of the plugin.
#[derive(Clone, Debug)]
pub struct EventLimits(Vec<Limit>);

/// Room for a rollout of some hundred pods at once in each namespace.
impl Default for EventLimits {
    fn default() -> Self {
        let limit = |r#type, qps, burst| Limit { r#type, qps, burst, cache_size: 0 };
        Self(vec![limit(Scope::Namespace, 50, 2_000), limit(Scope::Server, 500, 10_000)])
    }
}

impl EventLimits {
    /// Reads the plugin's `Configuration`.
    pub(super) fn parse(document: &Value) -> Result<Self, String> {
        let Document { api_version, kind, limits } = Document::deserialize(document).map_err(|e| e.to_string())?;
        check_kind(&api_version, &kind, "eventratelimit.admission.k8s.io", &["v1alpha1"], "Configuration")?;
        if limits.is_empty() {
            return Err("limits: must not be empty".into());
        }
        match limits.iter().position(|l| l.qps == 0 || l.burst == 0 || l.cache_size > EVENT_BUCKETS_MAX) {
            Some(at) => {
                Err(format!("limits[{at}]: qps and burst must be positive, and cacheSize at most {EVENT_BUCKETS_MAX}"))
            }
            None => Ok(Self(limits)),
        }
    }
}

impl Scope {
    fn key(self, request: &Request, event: &Value) -> String {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        match self {
            Self::Server => String::new(),
            Self::Namespace => request.namespace.clone(),
            Self::User => request.user.name.clone(),
            // The two groups have different names for them.
            Self::SourceAndObject => {
                let object = event.get("involvedObject").unwrap_or(&event["regarding"]);
                let source = [&event["source"]["component"], &event["source"]["host"], &event["reportingController"]];
                let object = ["kind", "namespace", "name", "uid", "apiVersion"].map(|field| &object[field]);
                source.into_iter().chain(object).map(text).collect()
            }
        }
    }
}

/// Keys are clients' text of any length, so only their hashes are kept.
type Key = [u8; 32];

/// The buckets of one limit, each as the time at which it is full again.
#[derive(Default)]
struct Buckets {
    by_key: BTreeMap<Key, Instant>,
    by_time: BTreeSet<(Instant, Key)>,
}

impl Buckets {
    fn take(&mut self, limit: &Limit, key: Key, now: Instant) -> bool {
        let (interval, last) = (Duration::from_secs(1) / limit.qps, self.by_key.get(&key).copied());
        let full = last.unwrap_or(now).max(now) + interval;
        if full - now > interval * limit.burst {
            return false;
        }
        if let Some(last) = last {
            self.by_time.remove(&(last, key));
        }
        // The fullest bucket differs least from a new one.
        let size = if limit.cache_size == 0 { EVENT_BUCKETS_DEFAULT } else { limit.cache_size };
        if self.by_time.len() >= size {
            self.by_time.pop_first().and_then(|(_, fullest)| self.by_key.remove(&fullest));
        }
        self.by_key.insert(key, full);
        self.by_time.insert((full, key));
        true
    }
}

pub(super) struct EventRate(Vec<(Limit, Mutex<Buckets>)>);

impl EventRate {
    pub fn new(limits: &EventLimits) -> Self {
        Self(limits.0.iter().map(|limit| (*limit, Mutex::default())).collect())
    }

    /// A refused Event costs nothing at the later limits, so a flood in one namespace need not drain the server's bucket.
    pub fn check(&self, request: &Request, event: &Value, now: Instant) -> ApiResult<()> {
        let is_write = matches!(request.operation, Operation::Create | Operation::Update) && !request.dry_run;
        if !is_write || !(request.is("", "events") || request.is("events.k8s.io", "events")) {
            return Ok(());
        }
        for (limit, buckets) in &self.0 {
            let key = limit.r#type.key(request, event);
            let hash = Sha256::digest(&key).into();
            if !buckets.lock().unwrap_or_else(PoisonError::into_inner).take(limit, hash, now) {
                // Without Retry-After, clients drop the Event and do not send it again.
                let said = format!("Too many requests: limit reached on type {:?} for key {key}", limit.r#type);
                return Err(ApiStatus::new(429, "TooManyRequests", said));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::{super::testing::request, *};

    fn limits(limits: Value) -> Result<EventLimits, String> {
        let version = "eventratelimit.admission.k8s.io/v1alpha1";
        EventLimits::parse(&json!({"apiVersion": version, "kind": "Configuration", "limits": limits}))
    }

    #[test]
    fn each_scope_has_its_own_buckets() {
        let (now, first) = (Instant::now(), request("events", "e"));
        let mut of_user = first.clone();
        of_user.user.name = "other".into();
        let others = [
            (Request { namespace: "other".into(), ..first.clone() }, json!({})),
            (of_user, json!({})),
            (Request { group: "events.k8s.io".into(), ..first.clone() }, json!({"regarding": {"name": "other"}})),
        ];
        for (scope, free) in [("Server", None), ("Namespace", Some(0)), ("User", Some(1)), ("SourceAndObject", Some(2))]
        {
            let rate = EventRate::new(&limits(json!([{"type": scope, "qps": 1, "burst": 1}])).unwrap());
            let unlimited = [Request { dry_run: true, ..first.clone() }, request("pods", "p")];
            assert!(unlimited.iter().chain([&first]).chain(&unlimited).all(|r| rate.check(r, &json!({}), now).is_ok()));
            let refusal = rate.check(&first, &json!({}), now).unwrap_err();
            assert!(refusal.code == 429 && refusal.message.contains(&format!("on type {scope} for")), "{refusal:?}");
            for (at, (request, event)) in others.iter().enumerate() {
                assert_eq!(rate.check(request, event, now).is_ok(), free == Some(at), "{scope} {at}");
            }
        }
    }

    #[test]
    fn wrong_limits_are_refused() {
        let sized = |size: usize| limits(json!([{"type": "User", "qps": 1, "burst": 1, "cacheSize": size}]));
        assert!(sized(EVENT_BUCKETS_MAX).is_ok() && sized(EVENT_BUCKETS_MAX + 1).is_err());
        for (list, said) in [
            (json!([]), "must not be empty"),
            (json!([{"type": "Pod", "qps": 1, "burst": 1}]), "SourceAndObject"),
            (json!([{"type": "User", "qps": 0, "burst": 1}]), "must be positive"),
        ] {
            assert!(limits(list).unwrap_err().contains(said), "{said}");
        }
    }

    proptest! {
        #[test]
        fn buckets_hold_tokens_and_stay_bounded(
            burst in 1..5_u32,
            cache_size in 1..5_usize,
            steps in prop::collection::vec((0..4_u8, 0..150_u32), 0..100),
        ) {
            let limit = Limit { r#type: Scope::User, qps: 10, burst, cache_size };
            // A token is worth 100 ms.
            let (mut buckets, mut now, mut saved_ms) = (Buckets::default(), Instant::now(), [burst * 100; 4]);
            for (key, pause_ms) in steps {
                now += Duration::from_millis(pause_ms.into());
                saved_ms = saved_ms.map(|ms| (ms + pause_ms).min(burst * 100));
                let (saved, is_taken) = (&mut saved_ms[usize::from(key)], buckets.take(&limit, [key; 32], now));
                // A forgotten bucket is full.
                prop_assert!(is_taken == (*saved >= 100) || (is_taken && cache_size < 4));
                *saved = saved.saturating_sub(100 * u32::from(is_taken));
                prop_assert!(buckets.by_key.len() <= cache_size && buckets.by_key.len() == buckets.by_time.len());
            }
        }
    }
}
