//! The resource claims of a pod, and of each of its containers. Pure.

use k8s_openapi::api::{
    core::v1::{Container, Pod},
    resource::v1::ResourceClaim,
};
use keelstone_client::Object;

/// One of the pod's claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodClaim<'p> {
    /// The claim's name in the pod's spec; `None` for the one that the scheduler has made for extended resources.
    pub alias: Option<&'p str>,
    pub name: &'p str,
    /// The claim must have been made for this very pod.
    is_own: bool,
}

/// # Errors
/// If a claim has not been made yet.
pub fn claims(pod: &Pod) -> Result<Vec<PodClaim<'_>>, String> {
    let status = pod.status.as_ref();
    let mut claims = Vec::new();
    for claim in pod.spec.iter().flat_map(|spec| spec.resource_claims.iter().flatten()) {
        let alias = Some(claim.name.as_str());
        if let Some(name) = &claim.resource_claim_name {
            claims.push(PodClaim { alias, name, is_own: false });
            continue;
        }
        let mut made = status.iter().flat_map(|status| status.resource_claim_statuses.iter().flatten());
        let made = made.find(|made| made.name == claim.name);
        let made = made.ok_or_else(|| format!("pod \"{}\": ResourceClaim not created yet", pod.key()))?;
        // Without a name the pod goes without it.
        claims.extend(made.resource_claim_name.iter().map(|name| PodClaim { alias, name, is_own: true }));
    }
    let extended = status.and_then(|status| status.extended_resource_claim_status.as_ref());
    claims.extend(extended.map(|made| PodClaim { alias: None, name: &made.resource_claim_name, is_own: true }));
    Ok(claims)
}

/// The requests of this claim that a container gets the devices of; an empty one stands for all.
pub fn requests<'p>(pod: &'p Pod, container: &'p Container, claim: &PodClaim<'p>) -> Vec<&'p str> {
    match claim.alias {
        Some(alias) => {
            let claims = container.resources.iter().flat_map(|resources| resources.claims.iter().flatten());
            let own = claims.filter(|pod_claim| pod_claim.name == alias);
            own.map(|pod_claim| pod_claim.request.as_deref().unwrap_or_default()).collect()
        }
        None => {
            let made = pod.status.iter().filter_map(|status| status.extended_resource_claim_status.as_ref());
            let own = made.flat_map(|made| &made.request_mappings).filter(|to| to.container_name == container.name);
            own.map(|to| to.request_name.as_str()).collect()
        }
    }
}

/// The container gets this extended resource by the claim that the scheduler has made, not from a device plug-in.
pub fn is_claimed(pod: &Pod, container: &str, resource: &str) -> bool {
    let made = pod.status.iter().filter_map(|status| status.extended_resource_claim_status.as_ref());
    made.flat_map(|made| &made.request_mappings)
        .any(|to| to.container_name == container && to.resource_name == resource)
}

/// The drivers of the claim's devices.
///
/// # Errors
/// If the pod may not use them.
pub fn drivers<'c>(pod: &Pod, pod_claim: &PodClaim<'_>, claim: &'c ResourceClaim) -> Result<Vec<&'c str>, String> {
    if pod_claim.is_own && claim.controller_uid() != Some(pod.uid()) {
        let (claim, pod) = (claim.key(), pod.key());
        return Err(format!("ResourceClaim {claim} was not created for Pod {pod} (Pod is not owner)"));
    }
    let status = claim.status.as_ref();
    let mut users = status.iter().flat_map(|status| status.reserved_for.iter().flatten());
    if !users.any(|user| user.uid == pod.uid()) {
        let (pod, pod_uid, claim, uid) = (pod.name(), pod.uid(), claim.name(), claim.uid());
        return Err(format!("pod {pod} ({pod_uid}) is not allowed to use ResourceClaim {claim} ({uid})"));
    }
    let allocation = status.and_then(|status| status.allocation.as_ref());
    let allocation = allocation.ok_or_else(|| format!("ResourceClaim {}: not allocated", claim.name()))?;
    let results = allocation.devices.iter().flat_map(|devices| devices.results.iter().flatten());
    let mut drivers: Vec<&str> = results.map(|result| result.driver.as_str()).collect();
    drivers.sort_unstable();
    drivers.dedup();
    Ok(drivers)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn containers_get_what_they_name() {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"name": "p", "namespace": "x", "uid": "u"},
            "spec": {
                "resourceClaims": [
                    {"name": "own", "resourceClaimTemplateName": "t"}, {"name": "none", "resourceClaimTemplateName": "t"},
                    {"name": "all", "resourceClaimName": "shared"},
                ],
                "containers": [{"name": "c", "resources": {"claims": [
                    {"name": "own"}, {"name": "all", "request": "a"}, {"name": "all", "request": "b"},
                ]}}],
            },
            "status": {
                "resourceClaimStatuses": [{"name": "own", "resourceClaimName": "p-own-1"}, {"name": "none"}],
                "extendedResourceClaimStatus": {"resourceClaimName": "extra", "requestMappings": [
                    {"containerName": "c", "resourceName": "x/gpu", "requestName": "r"},
                    {"containerName": "d", "resourceName": "x/gpu", "requestName": "s"},
                ]},
            },
        }))
        .unwrap();
        let claims = claims(&pod).unwrap();
        let container = &pod.spec.as_ref().unwrap().containers[0];
        let got: Vec<_> = claims.iter().map(|claim| (claim.name, requests(&pod, container, claim))).collect();
        assert_eq!(got, [("p-own-1", vec![""]), ("shared", vec!["a", "b"]), ("extra", vec!["r"])]);
        assert!(is_claimed(&pod, "c", "x/gpu") && !is_claimed(&pod, "c", "x/nic") && !is_claimed(&pod, "e", "x/gpu"));
    }
}
