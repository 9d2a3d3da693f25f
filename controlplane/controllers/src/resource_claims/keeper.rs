use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::Pod,
    resource::v1::{ResourceClaim, ResourceClaimConsumerReference},
};
use keelstone_client::{Client, ClientResult, DeleteOptions, Index, Object, Store, object_key};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers,
    devices::{IN_USE, names_of, users},
};

use super::plan;
use crate::{
    common::{ownership::controller_of, pods::BY_CONTROLLER},
    constants::CONTROLLER_WORKERS,
};

/// Takes devices back from pods that have ended, and removes the claims that were made for them.
pub struct ClaimKeeper {
    client: Client,
    pods: Store<Pod>,
    claims: Store<ResourceClaim>,
}

impl ClaimKeeper {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("resource-claim-keeper");
        let this = Arc::new(Self { pods: informers.store(), claims: informers.store(), client });
        this.claims.add_index(Index::controller());
        let claims = this.claims.clone();
        Controller::new(this.client.env(), this.clone()).workers(CONTROLLER_WORKERS).watch(&this.claims).watch_mapped(
            &this.pods,
            move |pod| {
                // A pod may end after a claim was made for it and before its status names that claim.
                let owned = if plan::is_over(pod) { claims.by_index(BY_CONTROLLER, pod.uid()) } else { Vec::new() };
                let named = names_of(pod).into_iter().map(|name| object_key(pod.namespace(), name));
                named.chain(owned.iter().map(|claim| claim.key())).collect()
            },
        )
    }

    /// Whether a user still needs the claim's devices. What is no pod is not known here.
    async fn is_needed(&self, claim: &ResourceClaim, user: &ResourceClaimConsumerReference) -> ClientResult<bool> {
        if user.resource != "pods" || user.api_group.as_deref().is_some_and(|group| !group.is_empty()) {
            return Ok(true);
        }
        if let Some(pod) = self.pods.get_in(claim.namespace(), &user.name).filter(|pod| pod.uid() == user.uid) {
            return Ok(!plan::is_over(&pod));
        }
        // The cache may lack a pod that the scheduler knows already, or show an earlier pod of the same name.
        let pod = self.client.namespaced::<Pod>(claim.namespace()).get_opt(&user.name).await?;
        Ok(pod.is_some_and(|pod| pod.uid() == user.uid))
    }

    /// The claim was made for a pod that will not run any more. If the pod is gone, the garbage collector sees to it.
    fn is_left_over(&self, claim: &ResourceClaim) -> bool {
        let owner = controller_of(&claim.metadata).filter(|owner| owner.kind == "Pod" && owner.api_version == "v1");
        owner.is_some_and(|owner| {
            let pod = self.pods.get_in(claim.namespace(), &owner.name);
            pod.is_some_and(|pod| pod.uid() == owner.uid && plan::is_over(&pod))
        })
    }
}

#[async_trait]
impl Reconciler for ClaimKeeper {
    fn name(&self) -> &'static str {
        "resource-claim-keeper"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(claim) = self.claims.get(key) else { return Ok(Action::Done) };
        let mut left = Vec::new();
        for user in users(&claim) {
            if self.is_needed(&claim, user).await? {
                left.push(user.clone());
            }
        }
        let api = self.client.namespaced::<ResourceClaim>(claim.namespace());
        let (mut now, release) = ((*claim).clone(), plan::release(&claim, &left));
        if release.status.is_some() {
            now = api.update_status(&ResourceClaim { status: release.status, ..now }).await?;
        }
        if release.is_free {
            let mut finalizers = now.metadata.finalizers.take().unwrap_or_default();
            finalizers.retain(|name| name != IN_USE);
            now.metadata.finalizers = (!finalizers.is_empty()).then_some(finalizers);
            api.update(&now).await?;
        }
        if left.is_empty() && !claim.is_terminating() && self.is_left_over(&claim) {
            match api.delete(claim.name(), &DeleteOptions::uid(claim.uid())).await {
                Err(error) if !error.is_not_found() && !error.is_conflict() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(Action::Done)
    }
}
