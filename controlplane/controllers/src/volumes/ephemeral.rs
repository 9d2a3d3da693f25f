use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimTemplate, Pod},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use keelstone_client::{Client, ClientResult, EventRecorder, Object, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers, claims::check_owner};

use crate::{common::ownership::controller_reference, constants::CONTROLLER_WORKERS};

/// Makes the claims that pods describe in their volumes. They go with their pods.
pub struct EphemeralVolumes {
    client: Client,
    pods: Store<Pod>,
    claims: Store<PersistentVolumeClaim>,
    events: EventRecorder,
}

impl EphemeralVolumes {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("ephemeral-volume-controller");
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "ephemeral-volume-controller", ""),
            pods: informers.store(),
            claims: informers.store(),
            client,
        });
        let pods = this.pods.clone();
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch_some(&this.pods, |pod| !claims_of(pod).is_empty())
            .watch_mapped(&this.claims, move |claim| pods_of(claim, &pods))
    }

    async fn make(&self, claim: &PersistentVolumeClaim) -> ClientResult<()> {
        match self.client.namespaced(claim.namespace()).create(claim).await {
            Ok(_) => Ok(()),
            Err(error) if error.is_namespace_terminating() => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The claims of a pod's own, by volume.
fn claims_of(pod: &Pod) -> Vec<(&str, PersistentVolumeClaim)> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let described = volumes.filter_map(|volume| {
        let template = volume.ephemeral.as_ref()?.volume_claim_template.as_ref()?;
        Some((volume.name.as_str(), claim(pod, &volume.name, template)))
    });
    described.collect()
}

fn claim(pod: &Pod, volume: &str, template: &PersistentVolumeClaimTemplate) -> PersistentVolumeClaim {
    let wanted = template.metadata.clone().unwrap_or_default();
    let metadata = ObjectMeta {
        name: Some(format!("{}-{volume}", pod.name())),
        namespace: Some(pod.namespace().to_owned()),
        owner_references: Some(vec![controller_reference(pod)]),
        annotations: wanted.annotations,
        labels: wanted.labels,
        ..ObjectMeta::default()
    };
    PersistentVolumeClaim { metadata, spec: Some(template.spec.clone()), status: None }
}

/// The keys of the pods that may need a claim of this name. Its owner does not tell, because it can be missing or wrong.
fn pods_of(claim: &PersistentVolumeClaim, pods: &Store<Pod>) -> Vec<String> {
    let names = claim.name().match_indices('-').map(|(end, _)| &claim.name()[..end]);
    names.filter_map(|name| pods.get_in(claim.namespace(), name)).map(|pod| pod.key()).collect()
}

#[async_trait]
impl Reconciler for EphemeralVolumes {
    fn name(&self) -> &'static str {
        "ephemeral-volume-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(pod) = self.pods.get(key).filter(|pod| !pod.is_terminating()) else { return Ok(Action::Done) };
        for (volume, claim) in claims_of(&pod) {
            let outcome = match self.claims.get(&claim.key()) {
                Some(known) => check_owner(&known, &pod).map_err(ReconcileError::Other),
                None => self.make(&claim).await.map_err(ReconcileError::from),
            };
            if let Err(error) = outcome {
                self.events.warning(&*pod, "FailedBinding", format!("ephemeral volume {volume}: {error}"));
                return Err(error);
            }
        }
        Ok(Action::Done)
    }
}
