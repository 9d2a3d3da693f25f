//! A VolumeAttributesClass that is deleted stays until no claim and no volume names it any more.

use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim},
    storage::v1::VolumeAttributesClass,
};
use keelstone_client::{Client, Index, Object, Patch, PatchOptions, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};

use super::protect;

const BY_CLASS: &str = "attributes class";

/// Keeps the finalizer of VolumeAttributesClasses.
pub struct AttributesClassKeeper {
    client: Client,
    classes: Store<VolumeAttributesClass>,
    claims: Store<PersistentVolumeClaim>,
    volumes: Store<PersistentVolume>,
}

impl AttributesClassKeeper {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let (classes, claims, volumes) = (informers.store(), informers.store(), informers.store());
        claims.add_index(Index::new(BY_CLASS, named_by_claim));
        volumes.add_index(Index::new(BY_CLASS, named_by_volume));
        let this = Arc::new(Self { client: client.named("vac-protection-controller"), classes, claims, volumes });
        Controller::new(client.env(), this.clone())
            .watch(&this.classes)
            .watch_mapped(&this.claims, named_by_claim)
            .watch_mapped(&this.volumes, named_by_volume)
    }
}

/// The class that the claim wants, the class that its volume has, and the class to which the volume is being changed.
fn named_by_claim(claim: &PersistentVolumeClaim) -> Vec<String> {
    let wanted = claim.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.clone());
    let status = claim.status.clone().unwrap_or_default();
    let target = status.modify_volume_status.and_then(|change| change.target_volume_attributes_class_name);
    [wanted, status.current_volume_attributes_class_name, target].into_iter().flatten().collect()
}

fn named_by_volume(volume: &PersistentVolume) -> Vec<String> {
    volume.spec.iter().filter_map(|spec| spec.volume_attributes_class_name.clone()).collect()
}

#[async_trait]
impl Reconciler for AttributesClassKeeper {
    fn name(&self) -> &'static str {
        "vac-protection-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(class) = self.classes.get(key) else { return Ok(Action::Done) };
        let is_used =
            || !self.claims.by_index(BY_CLASS, key).is_empty() || !self.volumes.by_index(BY_CLASS, key).is_empty();
        if class.is_terminating() && is_used() {
            return Ok(Action::Done);
        }
        if let Some(change) = protect::change(&class.metadata, protect::OF_ATTRIBUTES_CLASS, !class.is_terminating()) {
            self.client
                .resource::<VolumeAttributesClass>()
                .patch(key, &Patch::Merge(change), &PatchOptions::default())
                .await?;
        }
        Ok(Action::Done)
    }
}
