//! Read-only storage of a resource as it was at one revision, which the store itself may have compacted.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_env::Env;
use keelstone_etcd_api::mvccpb::KeyValue;
use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    Encryption, Freshness, ListOptions, ListPage, Outcome, Preconditions, Predicate, Storage, StorageConfig,
    StoredObject, TypeFields, Update, WatchEvent, WatchEvents, WatchOptions, WatchStart, access::prefix_end,
    constants::PAST_PAGE_KEYS_MAX, continue_token::ContinueToken,
};

/// The store's keys at one revision.
#[async_trait]
pub trait PastState: Send + Sync + 'static {
    fn revision(&self) -> i64;

    /// At most `keys_max` keys from `start` to before `end`, and the start of the next page. A page may be empty.
    async fn range(&self, start: Bytes, end: Bytes, keys_max: usize) -> ApiResult<(Vec<KeyValue>, Option<Bytes>)>;
}

#[derive(Clone)]
pub(crate) struct PastStorage {
    pub env: Env,
    pub config: StorageConfig,
    pub encryption: Encryption,
    pub state: Arc<dyn PastState>,
    pub list_bytes_max: usize,
}

fn read_only() -> ApiStatus {
    ApiStatus::new(405, "MethodNotAllowed", "the past is read-only")
}

impl PastStorage {
    async fn page(&self, start: Bytes, end: Bytes, keys_max: usize) -> ApiResult<(Vec<StoredObject>, Option<Bytes>)> {
        let (kvs, next) = self.state.range(start, end, keys_max).await?;
        for kv in &kvs {
            self.encryption.fetch_key(&kv.value).await.map_err(ApiStatus::service_unavailable)?;
        }
        let (config, encryption, root) = (self.config.clone(), self.encryption.clone(), self.config.root());
        let decode = move |kv: KeyValue| {
            let full = String::from_utf8_lossy(&kv.key);
            let key = full.strip_prefix(&root).unwrap_or(&full);
            // Not `Unreadable`, whose advice is to delete the object: that would be today's object.
            let unreadable = |error| ApiStatus::internal(format!("{key} at revision {}: {error}", kv.mod_revision));
            let object = encryption.open(&kv.key, &kv.value).map_err(unreadable)?;
            Ok(config.stored(key, kv.mod_revision, object).encoded())
        };
        let objects = self.env.offload_background(move || kvs.into_iter().map(decode).collect::<ApiResult<_>>());
        Ok((objects.await?, next))
    }

    /// The range of keys that a list reads.
    fn keys(&self, prefix: &str, predicate: &Predicate, continue_token: &str) -> ApiResult<(Bytes, Bytes)> {
        let root = self.config.root();
        let start = match continue_token {
            "" => String::new(),
            token => ContinueToken::decode(token)?.start,
        };
        Ok(match predicate.key().filter(|key| key.starts_with(prefix) && start.is_empty()) {
            Some(key) => (format!("{root}{key}").into(), format!("{root}{key}\0").into()),
            None => (format!("{root}{prefix}{start}").into(), prefix_end(&format!("{root}{prefix}"))),
        })
    }
}

#[async_trait]
impl Storage for PastStorage {
    fn group_resource(&self) -> &GroupResource {
        &self.config.resource
    }

    async fn create(&self, _: &str, _: Value, _: Option<i64>, _: bool) -> ApiResult<StoredObject> {
        Err(read_only())
    }

    async fn get(&self, key: &str, _: Freshness) -> ApiResult<StoredObject> {
        let full = format!("{}{key}", self.config.root());
        let (mut found, _) = self.page(full.clone().into(), format!("{full}\0").into(), 1).await?;
        found.pop().ok_or_else(|| ApiStatus::not_found(&self.config.resource, key.rsplit('/').next().unwrap_or(key)))
    }

    async fn list(&self, prefix: &str, options: ListOptions) -> ApiResult<ListPage> {
        let (start, end) = self.keys(prefix, &options.predicate, &options.continue_token)?;
        let mut page = ListPage { revision: self.state.revision(), ..ListPage::default() };
        let (mut next, mut bytes) = (Some(start), 0);
        while let Some(start) = next {
            let objects;
            (objects, next) = self.page(start, end.clone(), PAST_PAGE_KEYS_MAX).await?;
            for object in objects.into_iter().filter(|object| options.predicate.matches(object)) {
                if let Some(last) = page.objects.last().filter(|_| page.objects.len() == options.limit) {
                    let last = last.key().strip_prefix(prefix).unwrap_or_default();
                    page.continue_token = ContinueToken::after(page.revision, last).encode();
                    return Ok(page);
                }
                bytes += object.json_len(TypeFields::Kept);
                page.objects.push(object);
            }
            if bytes > self.list_bytes_max {
                let limit_mib = self.list_bytes_max >> 20;
                let text = format!("a list of the past may have {limit_mib} MiB: use the parameter limit");
                return Err(ApiStatus::bad_request(text));
            }
        }
        Ok(page)
    }

    /// Sends the state page by page, if the client asks for it. Nothing changes after that.
    async fn watch(&self, prefix: &str, options: WatchOptions) -> ApiResult<WatchEvents> {
        let storage = self.clone();
        let (start, end) = self.keys(prefix, &options.predicate, "")?;
        let mut next = (!matches!(options.start, WatchStart::After(_) | WatchStart::Now)).then_some(start);
        Ok(Box::pin(async_stream::stream! {
            while let Some(start) = next {
                let objects;
                (objects, next) = match storage.page(start, end.clone(), PAST_PAGE_KEYS_MAX).await {
                    Ok(page) => page,
                    Err(error) => {
                        yield WatchEvent::Error(error);
                        return;
                    }
                };
                for object in objects.into_iter().filter(|object| options.predicate.matches(object)) {
                    yield WatchEvent::Added(object);
                }
            }
            if matches!(options.start, WatchStart::StateThenBookmark(_)) {
                yield WatchEvent::Bookmark { revision: storage.state.revision(), initial_events_end: true };
            }
            match options.timeout {
                Some(timeout) => tokio::time::sleep(timeout).await,
                None => std::future::pending().await,
            }
        }))
    }

    async fn update(&self, _: &str, _: &Preconditions, _: &mut dyn Update, _: bool) -> ApiResult<Outcome> {
        Err(read_only())
    }

    async fn revision(&self) -> ApiResult<i64> {
        Ok(self.state.revision())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::envelope;

    /// As many objects as it says, of a KiB each, one in each page.
    struct Large(usize);

    #[async_trait]
    impl PastState for Large {
        fn revision(&self) -> i64 {
            9
        }

        async fn range(&self, start: Bytes, _: Bytes, _: usize) -> ApiResult<(Vec<KeyValue>, Option<Bytes>)> {
            let key = |number: usize| Bytes::from(format!("/registry/core/things/{number:04}"));
            let number = (0..self.0).find(|number| key(*number) >= start).unwrap();
            let value = envelope::encode(&json!({"data": "x".repeat(1 << 10)}));
            let kv = KeyValue { key: key(number), value, mod_revision: 5, ..KeyValue::default() };
            Ok((vec![kv], (number + 1 < self.0).then(|| key(number + 1))))
        }
    }

    #[tokio::test]
    async fn a_list_beyond_the_limit_needs_pages() {
        let config = StorageConfig::new(GroupResource { group: String::new(), resource: "things".into() });
        let (env, encryption, list_bytes_max) = (Env::os(), Encryption::default(), 4 << 10);
        let storage = PastStorage { env, config, encryption, state: Arc::new(Large(4)), list_bytes_max };
        let fits = PastStorage { state: Arc::new(Large(3)), ..storage.clone() };
        assert_eq!(fits.list("", ListOptions::default()).await.unwrap().objects.len(), 3);
        assert_eq!(storage.list("", ListOptions::default()).await.unwrap_err().code, 400);
        let page = storage.list("", ListOptions { limit: 2, ..ListOptions::default() }).await.unwrap();
        assert_eq!(page.objects.len(), 2);
        assert_eq!(ContinueToken::decode(&page.continue_token).unwrap(), ContinueToken::after(9, "0001"));
    }
}
