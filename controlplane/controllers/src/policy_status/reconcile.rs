use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::api::admissionregistration::v1::ValidatingAdmissionPolicy;
use keelstone_client::{Client, Object, Patch, PatchOptions, Store};
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::json;

use super::plan::{definition_names, plan_with};
use crate::common::discovery;

/// Keeps the status of ValidatingAdmissionPolicies.
pub struct PolicyStatus {
    client: Client,
    policies: Store<ValidatingAdmissionPolicy>,
}

impl PolicyStatus {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("validatingadmissionpolicy-status-controller");
        let policies = informers.store::<ValidatingAdmissionPolicy>();
        let env = client.env().clone();
        let this = Self { client, policies: policies.clone() };
        Controller::new(&env, Arc::new(this)).watch(&policies)
    }
}

#[async_trait]
impl Reconciler for PolicyStatus {
    fn name(&self) -> &'static str {
        "validatingadmissionpolicy-status-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(policy) = self.policies.get(key).filter(|policy| !policy.is_terminating()) else {
            return Ok(Action::Done);
        };
        let status = policy.status.as_ref();
        if status.is_some_and(|status| {
            status.observed_generation == policy.metadata.generation && status.type_checking.is_some()
        }) {
            return Ok(Action::Done);
        }
        let served = discovery::served(&self.client).await?;
        let object = serde_json::to_value(&*policy).unwrap_or_default();
        let api =
            self.client.dynamic(&GroupVersionResource::new("apiextensions.k8s.io", "v1", "customresourcedefinitions"));
        let mut definitions = Vec::new();
        for name in definition_names(&object, &served.resources) {
            // A kind of an aggregated API has none.
            definitions.extend(api.get_opt(&name).await?.map(|definition| definition.0));
        }
        let Some(status) = plan_with(&object, &served.resources, &definitions) else { return Ok(Action::Done) };
        let patch = Patch::Merge(json!({
            "metadata": {"uid": policy.uid(), "resourceVersion": policy.resource_version()}, "status": status,
        }));
        let policies = self.client.resource::<ValidatingAdmissionPolicy>();
        match policies.patch_status(key, &patch, &PatchOptions::default()).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
