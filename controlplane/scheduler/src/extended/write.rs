//! The writes around the claim for a pod's extended resources. Its devices are written like those of any claim (`reserve`).

use k8s_openapi::api::{core::v1::Pod, resource::v1::ResourceClaim};
use keelstone_client::{Client, ClientResult, DeleteOptions, Object, Patch, PatchOptions};
use keelstone_runtime::devices::{IN_USE, allocation, is_made_for, users};
use serde_json::json;

use super::plan::{asks_for, requests_of};
use crate::{pod_info::node_of, reserve::Share};

/// The share's claim as the API has it now; it is made if need be. The cache is not believed, as it may still show a claim
/// that a failed attempt has removed.
///
/// # Errors
/// The claim cannot be made, or it is not what the decision took it for.
pub async fn make(client: &Client, pod: &Pod, share: &Share) -> Result<ResourceClaim, String> {
    let (wanted, api) = (&*share.claim, client.namespaced::<ResourceClaim>(pod.namespace()));
    let key = wanted.key();
    if wanted.resource_version().is_empty() {
        let mut new = wanted.clone();
        new.metadata.uid = None;
        match api.create(&new).await {
            Ok(made) => return Ok(made),
            Err(error) if error.is_already_exists() || error.is_outcome_unknown() => {}
            Err(error) => return Err(format!("claim {key} cannot be created: {error}")),
        }
    }
    let found = api.get(wanted.name()).await.map_err(|error| format!("claim {key} cannot be read: {error}"))?;
    if !is_made_for(&found, pod) {
        return Err(format!("claim {key} exists and is not the pod's"));
    }
    if found.is_terminating() || !asks_for(&found, requests_of(wanted)) || allocation(&found) != allocation(wanted) {
        return Err(format!("claim {key} has changed in the meantime"));
    }
    Ok(found)
}

/// Writes into the pod which devices of the claim each container gets: the node learns of the claim in no other way.
///
/// # Errors
/// The pod's status cannot be written.
pub async fn announce(client: &Client, pod: &Pod, share: &Share) -> Result<(), String> {
    let status = json!({"resourceClaimName": share.claim.name(), "requestMappings": share.mappings});
    let patch =
        Patch::Merge(json!({"metadata": {"uid": pod.uid()}, "status": {"extendedResourceClaimStatus": status}}));
    let api = client.namespaced::<Pod>(pod.namespace());
    let written = api.patch_status(pod.name(), &patch, &PatchOptions::default()).await;
    written.map(drop).map_err(|error| format!("the pod's status cannot name claim {}: {error}", share.claim.key()))
}

/// Removes the claim of a pod that is not assigned, with the devices that it has. Another node may need another claim.
pub async fn discard(client: &Client, pod: &Pod, name: &str) {
    if let Err(error) = try_discard(client, pod, name).await {
        // The next decision on the pod uses the claim or removes it, and so does the pod's end.
        tracing::info!(pod = pod.key(), claim = name, %error, "a claim for extended resources could not be removed");
    }
}

async fn try_discard(client: &Client, pod: &Pod, name: &str) -> ClientResult<()> {
    let api = client.namespaced::<ResourceClaim>(pod.namespace());
    let is_its_alone =
        |claim: &ResourceClaim| is_made_for(claim, pod) && users(claim).iter().all(|user| user.uid == pod.uid());
    let Some(mut claim) = api.get_opt(name).await?.filter(is_its_alone) else { return Ok(()) };
    // The binding of an earlier leader may have come late.
    let now = client.namespaced::<Pod>(pod.namespace()).get_opt(pod.name()).await?;
    if now.is_some_and(|now| now.uid() == pod.uid() && !node_of(&now).is_empty()) {
        return Ok(());
    }
    if allocation(&claim).is_some() {
        claim.status = None;
        claim = api.update_status(&claim).await?;
    }
    if is_protected(&claim) {
        claim.metadata.finalizers.iter_mut().for_each(|names| names.retain(|name| name != IN_USE));
        claim = api.update(&claim).await?;
    }
    match api.delete(name, &DeleteOptions::unchanged(&claim)).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

fn is_protected(claim: &ResourceClaim) -> bool {
    claim.metadata.finalizers.iter().flatten().any(|name| name == IN_USE)
}

/// [`discard`] has nothing left to do: only the finalizers of others keep the claim.
pub fn is_discarded(claim: &ResourceClaim) -> bool {
    claim.is_terminating() && !is_protected(claim)
}
