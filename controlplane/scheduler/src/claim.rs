use std::time::Duration;

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use keelstone_client::{Client, ClientResult, Object, Patch, PatchOptions, Store};
use keelstone_runtime::claims::{SELECTED_NODE, is_bound, reference};
use serde_json::json;

use crate::{
    constants::{VOLUMES_CHECK_MS, VOLUMES_MS_MAX},
    storage::Choice,
};

/// Says which volumes the claims of a pod get on its node, and waits until they have them. The binder does the rest.
///
/// # Errors
/// Why the pod cannot be assigned to the node yet. What was said stays: the next try is for the same node.
pub async fn bind_claims(
    client: &Client,
    claims: &Store<PersistentVolumeClaim>,
    choices: &[Choice],
    node: &str,
) -> Result<(), String> {
    for choice in choices {
        say(client, choice, node).await.map_err(|error| format!("a volume cannot be chosen: {error}"))?;
    }
    let is_ready = |choice: &Choice| {
        let (Choice::Keep(claim, _) | Choice::Make(claim, _)) = choice;
        claims.get(&claim.key()).is_some_and(|now| is_bound(&now))
    };
    let mut waited_ms = 0;
    while !choices.iter().all(is_ready) {
        if waited_ms >= VOLUMES_MS_MAX {
            return Err("timed out waiting for the pod's volumes".into());
        }
        tokio::time::sleep(Duration::from_millis(VOLUMES_CHECK_MS)).await;
        waited_ms += VOLUMES_CHECK_MS;
    }
    Ok(())
}

/// Another pod that chooses at the same moment loses, as the version of what it has seen is no longer the newest.
async fn say(client: &Client, choice: &Choice, node: &str) -> ClientResult<()> {
    let options = PatchOptions::default();
    match choice {
        Choice::Keep(claim, volume) => {
            let kept_for = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
            if kept_for.and_then(|kept| kept.uid.as_deref()) == Some(claim.uid()) {
                return Ok(());
            }
            let metadata = json!({"resourceVersion": volume.resource_version()});
            let change = Patch::Merge(json!({"metadata": metadata, "spec": {"claimRef": reference(claim)}}));
            client.resource::<PersistentVolume>().patch(volume.name(), &change, &options).await.map(drop)
        }
        Choice::Make(claim, _) if claim.annotation(SELECTED_NODE) == Some(node) => Ok(()),
        Choice::Make(claim, _) => {
            let metadata = json!({"resourceVersion": claim.resource_version(), "annotations": {SELECTED_NODE: node}});
            let change = Patch::Merge(json!({"metadata": metadata}));
            let claims = client.namespaced::<PersistentVolumeClaim>(claim.namespace());
            claims.patch(claim.name(), &change, &options).await.map(drop)
        }
    }
}
