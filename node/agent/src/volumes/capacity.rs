//! Warns of claims of the class `local` that hold more than their size. Their folders share the node's disk, and nothing
//! stops a pod from filling it.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use keelstone_client::Object;
use keelstone_machinery::quantity::Quantity;

use crate::{
    agent::Shared,
    constants::{CLAIM_PAUSE_PER_MEASURING, STORAGE_POLL_S},
    disk,
};

pub async fn measure_forever(shared: Arc<Shared>) {
    let mut took = Duration::ZERO;
    loop {
        tokio::time::sleep(Duration::from_secs(STORAGE_POLL_S).max(took * CLAIM_PAUSE_PER_MEASURING)).await;
        took = Duration::ZERO;
        // Pods may share a claim.
        let mut claims = BTreeMap::new();
        for pod in shared.pods().iter().filter(|pod| !shared.has_ended(pod.uid())) {
            let of_pod = shared.volumes.provisioned(pod).into_iter();
            claims.extend(of_pod.map(|(name, path)| (path, (pod.namespace().to_owned(), name))));
        }
        for (path, (namespace, name)) in claims {
            let api = shared.client.namespaced::<PersistentVolumeClaim>(&namespace);
            // Without a master nobody could be told.
            let Ok(claim) = api.get(&name).await else { continue };
            let begun = shared.env.now();
            warn_if_over(&shared, &claim, &path).await;
            took += shared.env.now().duration_since(begun);
        }
    }
}

async fn warn_if_over(shared: &Shared, claim: &PersistentVolumeClaim, path: &Path) {
    let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref()?.get("storage"));
    let Some(capacity) = capacity.and_then(|text| Quantity::parse(&text.0).ok()) else { return };
    let used_bytes = disk::size_of(&shared.env, path).await.bytes;
    if used_bytes > u64::try_from(capacity.units()).unwrap_or(0) {
        let (node, used_mib) = (&shared.config.node_name, used_bytes.div_ceil(1 << 20));
        let message = format!(
            "The volume holds {used_mib}Mi, more than its capacity of {capacity}. The size is not enforced: \
             delete data before the disk of node {node} fills"
        );
        shared.events.warning(claim, "VolumeOverCapacity", message);
    }
}
