use std::sync::Arc;

use super::resource::ResourceCache;

/// Evicts history until all caches together keep at most `bytes_max` beside their newest objects: each time
/// the oldest change of the cache that keeps most.
pub fn trim<'a>(caches: impl Iterator<Item = &'a Arc<ResourceCache>>, bytes_max: usize) {
    let mut kept: Vec<(usize, &Arc<ResourceCache>)> = caches.map(|cache| (cache.kept_bytes(), cache)).collect();
    let mut all: usize = kept.iter().map(|(bytes, _)| bytes).sum();
    while all > bytes_max {
        let Some((bytes, cache)) = kept.iter_mut().max_by_key(|(bytes, _)| *bytes) else { return };
        let left = cache.give_way();
        debug_assert!(left < *bytes, "a cache that gives way shrinks");
        all -= *bytes - left;
        *bytes = left;
    }
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::gvk::GroupResource;
    use serde_json::json;

    use super::*;
    use crate::{StorageConfig, StoredObject, cache::resource::Written};

    fn cache(resource: &str) -> Arc<ResourceCache> {
        let resource = GroupResource { group: String::new(), resource: resource.into() };
        let cache = Arc::new(ResourceCache::new(StorageConfig::new(resource)));
        cache.begin_fill(0);
        assert!(cache.end_fill(cache.fill_generation(), Vec::new(), Vec::new(), 1));
        cache
    }

    fn put(cache: &ResourceCache, revision: i64, bytes: usize) {
        let object = StoredObject::new("a", revision, json!({"data": "x".repeat(bytes)}));
        cache.apply(vec![Written { key: "a".into(), revision, object: Ok(Some(object)) }]);
    }

    #[test]
    fn a_busy_resource_pushes_out_its_own_changes_only() {
        let (quiet, busy) = (cache("quiet"), cache("busy"));
        let caches = [quiet.clone(), busy.clone()];
        for revision in 2..12 {
            put(&quiet, revision, 1_000);
        }
        let (share, sequence) = (quiet.kept_bytes(), quiet.read().changes().after(1).unwrap());
        let bytes_max = 2 * share;
        for revision in 2..1_000 {
            put(&busy, revision, 3_000);
            trim(caches.iter(), bytes_max);
            assert!(quiet.kept_bytes() + busy.kept_bytes() <= bytes_max);
        }
        assert_eq!(quiet.read().changes().from(sequence).map(Iterator::count), Some(10));
        assert!(busy.kept_bytes() > share - 4_000, "and keeps what there is room for");
        assert!(busy.read().changes().from(sequence).is_none());
    }

    #[test]
    fn exactly_the_bound_may_be_kept() {
        let cache = cache("pods");
        put(&cache, 2, 10);
        put(&cache, 3, 10);
        let kept = cache.kept_bytes();
        trim([&cache].into_iter(), kept);
        assert_eq!((cache.kept_bytes(), cache.read().changes().base()), (kept, 1));
        trim([&cache].into_iter(), kept - 1);
        assert!(cache.kept_bytes() < kept && cache.read().changes().base() == 2);
        trim([&cache].into_iter(), 0);
        assert_eq!(cache.kept_bytes(), 0);
        assert_eq!(cache.read().objects().get("a").unwrap().revision(), 3, "the newest object stays");
    }
}
