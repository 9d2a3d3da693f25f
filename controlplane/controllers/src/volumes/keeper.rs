use std::sync::Arc;

use async_trait::async_trait;
use http::Method;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use keelstone_client::{Client, ClientResult, DeleteOptions, EventRecorder, Index, Object, Patch, PatchOptions, Store};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers,
    claims::{has_volume_mode, volume_of},
};
use serde_json::json;

use super::{folder, protect, volume};
use crate::{Selection, constants::CONTROLLER_WORKERS};

/// Index of volumes by the key of their claim.
const BY_CLAIM: &str = "claim";

/// Reports the state of volumes, and removes a volume whose claim is gone if the volume's class says so.
pub struct VolumeKeeper {
    client: Client,
    claims: Store<PersistentVolumeClaim>,
    volumes: Store<PersistentVolume>,
    events: EventRecorder,
    protects: bool,
}

impl VolumeKeeper {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        Self::selected(client, informers, &Selection::default())
    }

    pub(crate) fn selected(client: &Client, informers: &SharedInformers, selection: &Selection) -> Controller {
        let client = client.named("persistentvolume-keeper");
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "persistentvolume-controller", ""),
            volumes: informers.store(),
            claims: informers.store(),
            protects: selection.runs("persistentvolume-protection"),
            client,
        });
        let volumes = this.volumes.clone();
        volumes.add_index(Index::new(BY_CLAIM, |volume| volume::claim_key(volume).into_iter().collect()));
        let of_claim = move |claim: &PersistentVolumeClaim| {
            volumes.by_index(BY_CLAIM, &claim.key()).iter().map(|volume| volume.key()).collect()
        };
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch(&this.volumes)
            .watch_mapped(&this.claims, of_claim)
    }

    /// The claim that the volume is tied to, if it exists.
    async fn claim_of(&self, volume: &PersistentVolume) -> ClientResult<Option<PersistentVolumeClaim>> {
        let Some(claim) = volume::tied_to(volume) else { return Ok(None) };
        let (namespace, name) =
            (claim.namespace.as_deref().unwrap_or_default(), claim.name.as_deref().unwrap_or_default());
        let is_it = |found: &PersistentVolumeClaim| Some(found.uid()) == claim.uid.as_deref();
        match self.claims.get_in(namespace, name).filter(|found| is_it(found) && !volume.is_terminating()) {
            Some(found) => Ok(Some((*found).clone())),
            // Data is at stake: the cache may be behind.
            None => Ok(self.client.namespaced(namespace).get_opt(name).await?.filter(is_it)),
        }
    }

    /// Has the node remove the folder that the volume is.
    async fn remove_folder(&self, volume: &PersistentVolume, node: &str) -> ClientResult<()> {
        if self.client.resource::<Node>().get_opt(node).await?.is_none() {
            // It went with its node.
            return Ok(());
        }
        let path = format!("/api/v1/nodes/{node}/proxy/volumes/{}", volume.name());
        let removed = self.client.bytes(self.client.request(Method::DELETE, &path, None)?).await;
        if let Err(error) = &removed {
            self.events.warning(volume, "VolumeFailedDelete", format!("the directory cannot be removed: {error}"));
        }
        removed.map(drop)
    }
}

#[async_trait]
impl Reconciler for VolumeKeeper {
    fn name(&self) -> &'static str {
        "persistentvolume-keeper"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(found) = self.volumes.get(key) else { return Ok(Action::Done) };
        let api = self.client.resource::<PersistentVolume>();
        let mut claim = self.claim_of(&found).await?;
        // A claim never changes its volume, so it will not use this one.
        let elsewhere = claim.take_if(|claim| !["", key].contains(&volume_of(claim)));
        if let Some(change) = elsewhere.and_then(|_| volume::unbinding(&found)) {
            api.patch(key, &Patch::Merge(change), &PatchOptions::default()).await?;
            return Ok(Action::Done);
        }
        if let Some(claim) =
            claim.as_ref().filter(|claim| volume_of(claim).is_empty() && !has_volume_mode(&found, claim))
        {
            let message =
                format!("the volume {key} cannot be bound to the claim {}: their volumeMode differs", claim.key());
            self.events.warning(&*found, "VolumeMismatch", &message);
            self.events.warning(claim, "VolumeMismatch", message);
        }
        let was_bound = found.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Bound");
        // A claim that the volume does not fit would keep it forever.
        let is_used = claim.as_ref().is_some_and(|claim| was_bound || volume_of(claim) == key);
        let is_protected = !found.is_terminating() || is_used;
        if let Some(node) =
            folder::node_of(&found).filter(|_| !is_protected && was_bound && volume::is_to_be_deleted(&found))
        {
            // The volume was deleted before its claim: the folder has to go while the finalizer still holds the volume.
            self.remove_folder(&found, node).await?;
        }
        let volume = match protect::change(&found.metadata, protect::OF_VOLUME, is_protected).filter(|_| self.protects)
        {
            Some(change) => match api.patch(key, &Patch::Merge(change), &PatchOptions::default()).await {
                Err(error) if error.is_not_found() => return Ok(Action::Done),
                changed => changed?,
            },
            None => (*found).clone(),
        };
        // A driver's provisioner keeps its own finalizer until it has seen the volume released.
        if volume.is_terminating() && volume.metadata.finalizers.as_ref().is_none_or(Vec::is_empty) {
            return Ok(Action::Done);
        }
        let phase = volume::phase(&volume, claim.as_ref());
        let shown = volume.status.as_ref().and_then(|status| status.phase.as_deref());
        // A released volume stays failed until it has been reclaimed.
        if phase.is_some() && phase != shown && (phase, shown) != (Some("Released"), Some("Failed")) {
            let change = json!({"metadata": {"resourceVersion": volume.resource_version()}, "status": {"phase": phase, "message": null}});
            api.patch_status(key, &Patch::Merge(change), &PatchOptions::default()).await?;
        }
        let Some(node) = folder::node_of(&volume) else { return Ok(Action::Done) };
        if phase == Some("Released") && volume::is_to_be_deleted(&volume) {
            self.remove_folder(&volume, node).await?;
            match api.delete(key, &DeleteOptions::uid(volume.uid())).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(Action::Done)
    }
}
