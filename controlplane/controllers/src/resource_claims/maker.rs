use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{Pod, PodResourceClaim},
    resource::v1::{ResourceClaim, ResourceClaimTemplate},
};
use keelstone_client::{Client, ClientResult, EventRecorder, Index, Object, Patch, PatchOptions, Store, object_key};
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers,
    constants::CATCH_UP_RETRY_MS,
    devices::{Place, allocation, claims_of, is_made_for, is_reserved_for, names_of, place, user},
};
use serde_json::{Value, json};

use super::plan;
use crate::{
    common::pods::{self, BY_CONTROLLER},
    constants::CONTROLLER_WORKERS,
};

/// Index of pods by the templates that they name.
const BY_TEMPLATE: &str = "claim template";
/// Index of pods by their claims of devices.
const BY_CLAIM: &str = "device claim";

/// Makes the claims that pods describe by templates, and tells the pods their names.
pub struct ClaimMaker {
    client: Client,
    pods: Store<Pod>,
    claims: Store<ResourceClaim>,
    templates: Store<ResourceClaimTemplate>,
    events: EventRecorder,
    expectations: Expectations,
}

impl ClaimMaker {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("resource-claim-controller");
        let (pods, claims) = (informers.store::<Pod>(), informers.store::<ResourceClaim>());
        claims.add_index(Index::controller());
        pods.add_index(Index::new(BY_TEMPLATE, |pod: &Pod| {
            let templates = claims_of(pod).iter().filter_map(|claim| claim.resource_claim_template_name.as_ref());
            templates.map(|name| object_key(pod.namespace(), name)).collect()
        }));
        pods.add_index(Index::new(BY_CLAIM, |pod: &Pod| {
            names_of(pod).into_iter().map(|name| object_key(pod.namespace(), name)).collect()
        }));
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "resource_claim", ""),
            expectations: Expectations::new(client.env()),
            templates: informers.store(),
            pods: pods.clone(),
            claims,
            client,
        });
        let keys = |pods: Vec<Arc<Pod>>| pods.iter().map(|pod| pod.key()).collect();
        let of_claim = pods.clone();
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch_some(&this.pods, |pod| !claims_of(pod).is_empty())
            .watch_mapped(&this.claims, move |claim| keys(of_claim.by_index(BY_CLAIM, &claim.key())))
            .watch_mapped(&this.templates, move |template| keys(pods.by_index(BY_TEMPLATE, &template.key())))
    }

    /// The name of the claim that stands for one of the pod's, if the pod does not say it yet. It is made if need be.
    async fn name_for(&self, pod: &Pod, wanted: &PodResourceClaim) -> Result<Option<String>, ReconcileError> {
        let Some(template) = &wanted.resource_claim_template_name else { return Ok(None) };
        match place(pod, wanted) {
            Place::Given(_) | Place::Unneeded => return Ok(None),
            Place::Made(name) if self.is_there(pod, name).await? => return Ok(None),
            Place::Made(_) | Place::Missing => {}
        }
        let owned = self.claims.by_index(BY_CONTROLLER, pod.uid());
        if let Some(claim) = plan::made_for(&wanted.name, &owned) {
            return Ok(Some(claim.name().to_owned()));
        }
        let found = self.templates.get_in(pod.namespace(), template);
        let missing = || ReconcileError::Other(format!("resource claim template \"{template}\" not found"));
        let claim = plan::new_claim(pod, &wanted.name, &*found.ok_or_else(missing)?);
        let made = self.client.namespaced(pod.namespace()).create(&claim).await;
        self.expectations.wrote(&pod.key(), &made);
        match made {
            Err(error) if error.is_namespace_terminating() => Ok(None),
            made => Ok(Some(made?.name().to_owned())),
        }
    }

    /// The claim is still the pod's: somebody may have deleted it.
    async fn is_there(&self, pod: &Pod, name: &str) -> ClientResult<bool> {
        if let Some(claim) = self.claims.get_in(pod.namespace(), name) {
            return Ok(is_made_for(&claim, pod));
        }
        let claim = self.client.namespaced::<ResourceClaim>(pod.namespace()).get_opt(name).await?;
        Ok(claim.is_some_and(|claim| is_made_for(&claim, pod)))
    }

    /// A pod that came to its node without the scheduler uses what its claims have.
    async fn reserve(&self, pod: &Pod) -> ClientResult<()> {
        for name in names_of(pod) {
            let Some(claim) = self.claims.get_in(pod.namespace(), name) else { continue };
            if allocation(&claim).is_some() && !is_reserved_for(&claim, pod) && !claim.is_terminating() {
                let mut claim = (*claim).clone();
                claim.status.get_or_insert_default().reserved_for.get_or_insert_default().push(user(pod));
                self.client.resource::<ResourceClaim>().update_status(&claim).await?;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Reconciler for ClaimMaker {
    fn name(&self) -> &'static str {
        "resource-claim-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(pod) = self.pods.get(key).filter(|pod| !pod.is_terminating() && !plan::is_over(pod)) else {
            self.expectations.forget(key);
            return Ok(Action::Done);
        };
        let claims = self.client.namespaced::<ResourceClaim>(pod.namespace());
        if !self.expectations.caught_up(key, &claims, &self.claims).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let mut made: Vec<Value> = Vec::new();
        let mut failed = None;
        for wanted in claims_of(&pod) {
            match self.name_for(&pod, wanted).await {
                Ok(name) => made.extend(name.map(|name| json!({"name": wanted.name, "resourceClaimName": name}))),
                Err(error) => {
                    let text = format!("PodResourceClaim {}: {error}", wanted.name);
                    self.events.warning(&*pod, "FailedResourceClaimCreation", text);
                    failed = Some(error);
                    break;
                }
            }
        }
        if !made.is_empty() {
            let change = json!({"metadata": {"uid": pod.uid()}, "status": {"resourceClaimStatuses": made}});
            let api = self.client.namespaced::<Pod>(pod.namespace());
            api.patch_status(pod.name(), &Patch::Strategic(change), &PatchOptions::default()).await?;
        }
        if let Some(error) = failed {
            return Err(error);
        }
        if !pods::node_name(&pod).is_empty() {
            self.reserve(&pod).await?;
        }
        Ok(Action::Done)
    }
}
