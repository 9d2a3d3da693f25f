use std::sync::Arc;

use tokio::sync::watch;

use super::resource::ResourceCache;
use crate::{ListOptions, access::StoreAccess, constants::FILL_RETRY_PAUSE, etcd::EtcdStorage, etcd_list};

/// Loads a resource until it succeeds. The feed must be open before the list is read, so that no change falls
/// between the two: `feed_open` becomes the revision at which it was opened.
pub async fn fill(access: Arc<StoreAccess>, cache: Arc<ResourceCache>, mut feed_open: watch::Receiver<Option<i64>>) {
    let direct = EtcdStorage::new(access, cache.config.clone());
    while !cache.is_closed() {
        // An error means that the feed has ended for good.
        if feed_open.wait_for(Option::is_some).await.is_err() {
            return;
        }
        let generation = cache.fill_generation();
        let mut unreadable = Vec::new();
        match etcd_list::list(&direct, "", &ListOptions::default(), &mut unreadable).await {
            Ok(page) => {
                if cache.end_fill(generation, page.objects, unreadable, page.revision) {
                    tracing::debug!(
                        resource = %cache.config.resource,
                        revision = page.revision,
                        "the watch cache is loaded"
                    );
                    return;
                }
            }
            Err(error) => {
                tracing::info!(resource = %cache.config.resource, %error, "failed to load the watch cache; will retry");
                tokio::time::sleep(FILL_RETRY_PAUSE).await;
            }
        }
    }
}
