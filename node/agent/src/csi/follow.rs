//! Background work for volumes, beside the starts of containers: the volumes of ended pods are taken back, and running
//! pods get new tokens and more room.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use keelstone_client::Object;
use tokio::time::Instant;

use crate::{
    agent::Shared,
    constants::{CSI_POLL_S, CSI_RETRY_S, VOLUME_REFRESH_S},
};

pub async fn follow_forever(shared: Arc<Shared>) {
    let mut paused: BTreeMap<String, Instant> = BTreeMap::new();
    let mut due: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        tokio::time::sleep(Duration::from_secs(CSI_POLL_S)).await;
        let (now, pods) = (shared.env.now(), shared.csi.pods());
        paused.retain(|_, until| now < *until);
        due.retain(|uid, _| pods.contains(uid));
        for uid in pods.iter().filter(|uid| shared.has_ended(uid)) {
            if paused.contains_key(uid) {
                continue;
            }
            if let Err(error) = shared.volumes.take_back(uid).await {
                tracing::info!(uid, %error, "a volume of a terminated pod is still mounted");
                paused.insert(uid.clone(), now + Duration::from_secs(CSI_RETRY_S));
            }
        }
        if shared.knows_pods() && !paused.contains_key("") {
            // Volumes that were staged for nobody.
            if let Err(error) = shared.csi.take_back_unused().await {
                tracing::info!(%error, "a volume that no pod uses is still staged");
                paused.insert(String::new(), now + Duration::from_secs(CSI_RETRY_S));
            }
        }
        for uid in pods {
            let Some(pod) = shared.pod(&uid).filter(|pod| !pod.is_terminating() && !shared.has_ended(&uid)) else {
                continue;
            };
            let spread_ms = shared.env.random().below(VOLUME_REFRESH_S * 1_000 / 4);
            let next = now + Duration::from_secs(VOLUME_REFRESH_S) - Duration::from_millis(spread_ms);
            match due.get(&uid) {
                Some(at) if now < *at => continue,
                // It was mounted a moment ago.
                None => drop(due.insert(uid, next)),
                Some(_) => {
                    due.insert(uid, next);
                    for error in shared.volumes.look_after(&pod).await {
                        let said = format!("volumes are not refreshed: {error}");
                        shared.events.warning(&*pod, "FailedMount", said);
                    }
                }
            }
        }
    }
}
