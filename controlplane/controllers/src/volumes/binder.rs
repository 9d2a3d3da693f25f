use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
    storage::v1::StorageClass,
};
use keelstone_client::{
    Client, ClientResult, EventRecorder, Index, ListOptions, Object, Patch, PatchOptions, Store, object_key, split_key,
};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers,
    claims::{SELECTED_NODE, class_of, is_bound, of_pod, reference, volume_of},
    constants::CATCH_UP_RETRY_MS,
};
use serde_json::{Value, json};

use super::{
    claim::{self, BIND_COMPLETED, Reason, Step},
    folder, protect, volume,
};
use crate::{Selection, constants::CONTROLLER_WORKERS};

pub(super) const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const OLD_STORAGE_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
/// Index of claims by the volume that they name, or by "".
const BY_VOLUME: &str = "named volume";

/// Finds or makes a volume for each claim, and ties the two to each other.
pub struct ClaimBinder {
    client: Client,
    claims: Store<PersistentVolumeClaim>,
    volumes: Store<PersistentVolume>,
    classes: Store<StorageClass>,
    nodes: Store<Node>,
    pods: Store<Pod>,
    events: EventRecorder,
    protects: bool,
}

impl ClaimBinder {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        Self::selected(client, informers, &Selection::default())
    }

    pub(crate) fn selected(client: &Client, informers: &SharedInformers, selection: &Selection) -> Controller {
        let client = client.named("persistentvolume-binder");
        let claims = informers.store::<PersistentVolumeClaim>();
        claims.add_index(Index::new(BY_VOLUME, |claim: &PersistentVolumeClaim| vec![volume_of(claim).to_owned()]));
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "persistentvolume-controller", ""),
            volumes: informers.store(),
            classes: informers.store(),
            nodes: informers.store(),
            pods: informers.store(),
            claims: claims.clone(),
            protects: selection.runs("persistentvolumeclaim-protection"),
            client,
        });
        let naming = |claims: &Store<PersistentVolumeClaim>, volume: &str| -> Vec<String> {
            claims.by_index(BY_VOLUME, volume).iter().map(|claim| claim.key()).collect()
        };
        let (of_volume, of_class, of_claim) = (claims.clone(), claims.clone(), claims.clone());
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch(&claims)
            .reads(&this.nodes)
            .watch_mapped(&this.volumes, move |volume| {
                let candidates = volume::claim_key(volume).map_or_else(|| naming(&of_volume, ""), |key| vec![key]);
                [candidates, naming(&of_volume, volume.name())].concat()
            })
            .watch_mapped(&this.classes, move |_| naming(&of_class, ""))
            .watch_mapped(&this.pods, move |pod| {
                let keys = of_pod(pod).into_iter().map(|claim| object_key(pod.namespace(), &claim));
                keys.filter(|key| of_claim.get(key).is_some_and(|claim| claim.is_terminating())).collect()
            })
    }

    async fn patch(&self, claim: &PersistentVolumeClaim, change: Value) -> ClientResult<PersistentVolumeClaim> {
        let api = self.client.namespaced::<PersistentVolumeClaim>(claim.namespace());
        api.patch(claim.name(), &Patch::Merge(change), &PatchOptions::default()).await
    }

    async fn show(&self, claim: &PersistentVolumeClaim, status: Value) -> ClientResult<()> {
        let api = self.client.namespaced::<PersistentVolumeClaim>(claim.namespace());
        let change = json!({"metadata": {"resourceVersion": claim.resource_version()}, "status": status});
        api.patch_status(claim.name(), &Patch::Merge(change), &PatchOptions::default()).await.map(drop)
    }

    /// Lets a claim go that no pod uses any more.
    async fn release(&self, claim: &PersistentVolumeClaim) -> ClientResult<()> {
        let Some(change) = protect::change(&claim.metadata, protect::OF_CLAIM, false).filter(|_| self.protects) else {
            return Ok(());
        };
        let uses = |pod: &Pod| protect::uses(pod, claim);
        if self.pods.list_in(claim.namespace()).iter().any(|pod| uses(pod)) {
            return Ok(());
        }
        // The cache may lack a pod that was assigned a moment ago.
        let pods = self.client.namespaced::<Pod>(claim.namespace()).list_all(&ListOptions::default()).await?;
        if !pods.items.iter().any(uses) {
            self.patch(claim, change).await?;
        }
        Ok(())
    }

    async fn bind(&self, mut claim: PersistentVolumeClaim, volume: &PersistentVolume) -> ClientResult<()> {
        let api = self.client.resource::<PersistentVolume>();
        let mut volume = volume.clone();
        let version = |volume: &PersistentVolume| json!({"resourceVersion": volume.resource_version()});
        let kept_for = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
        if kept_for.and_then(|claim| claim.uid.as_deref()) != Some(claim.uid()) {
            let mut metadata = version(&volume);
            if kept_for.is_none() {
                metadata["annotations"] = json!({BOUND_BY_CONTROLLER: "yes"});
            }
            let change = json!({"metadata": metadata, "spec": {"claimRef": reference(&claim)}});
            volume = api.patch(volume.name(), &Patch::Merge(change), &PatchOptions::default()).await?;
        }
        if volume.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Bound") {
            let change = json!({"metadata": version(&volume), "status": {"phase": "Bound"}});
            volume = api.patch_status(volume.name(), &Patch::Merge(change), &PatchOptions::default()).await?;
        }
        if volume_of(&claim) != volume.name() || claim.annotation(BIND_COMPLETED).is_none() {
            let mut annotations = json!({BIND_COMPLETED: "yes"});
            if volume_of(&claim).is_empty() {
                annotations[BOUND_BY_CONTROLLER] = "yes".into();
            }
            let metadata = json!({"resourceVersion": claim.resource_version(), "annotations": annotations});
            claim = self.patch(&claim, json!({"metadata": metadata, "spec": {"volumeName": volume.name()}})).await?;
        }
        if !is_bound(&claim) {
            self.show(&claim, claim::bound_status(&volume)).await?;
        }
        Ok(())
    }

    async fn make_folder(&self, claim: &PersistentVolumeClaim, node: &str) -> ClientResult<()> {
        let class = self.classes.get(class_of(claim));
        let volume = self.nodes.get(node).and_then(|node| folder::new(claim, class.as_deref(), &node));
        let Some(volume) = volume else {
            // The scheduler chooses another node.
            let metadata = json!({"resourceVersion": claim.resource_version(), "annotations": {SELECTED_NODE: null}});
            self.patch(claim, json!({"metadata": metadata})).await?;
            let message = format!("node {node} no longer exists, or does not provide local volumes");
            self.say(claim, Reason::fault("ProvisioningFailed", message));
            return Ok(());
        };
        match self.client.resource::<PersistentVolume>().create(&volume).await {
            Ok(_) => {
                let message = format!("Successfully provisioned volume {}", volume.name());
                self.events.normal(claim, "ProvisioningSucceeded", message);
                Ok(())
            }
            // The cache will show it.
            Err(error) if error.is_already_exists() => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn ask(&self, claim: &PersistentVolumeClaim, provisioner: &str) -> ClientResult<()> {
        if claim.annotation(STORAGE_PROVISIONER) != Some(provisioner) {
            let annotations = json!({STORAGE_PROVISIONER: provisioner, OLD_STORAGE_PROVISIONER: provisioner});
            let metadata = json!({"resourceVersion": claim.resource_version(), "annotations": annotations});
            self.patch(claim, json!({"metadata": metadata})).await?;
        }
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the \
             system administrator. If volume creation is delayed, please verify that the provisioner is running and \
             correctly registered."
        );
        self.events.normal(claim, "ExternalProvisioning", message);
        Ok(())
    }

    fn say(&self, claim: &PersistentVolumeClaim, why: Reason) {
        match why {
            Reason { reason: "", .. } => {}
            Reason { is_fault: true, reason, message } => self.events.warning(claim, reason, message),
            Reason { reason, message, .. } => self.events.normal(claim, reason, message),
        }
    }

    /// True once the claim is shown as lost; false if its volume is there after all.
    async fn lose(&self, claim: &PersistentVolumeClaim, why: &str) -> ClientResult<bool> {
        let now = self.client.resource::<PersistentVolume>().get_opt(volume_of(claim)).await?;
        if now.is_some_and(|volume| keelstone_runtime::claims::is_reserved_for(&volume, claim)) {
            return Ok(false);
        }
        if claim.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Lost") {
            let lost = json!({"phase": "Lost", "accessModes": null, "capacity": null, "currentVolumeAttributesClassName": null});
            self.show(claim, lost).await?;
            self.events.warning(claim, "ClaimLost", why);
        }
        Ok(true)
    }
}

#[async_trait]
impl Reconciler for ClaimBinder {
    fn name(&self) -> &'static str {
        "persistentvolume-binder"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(claim) = self.claims.get_in(namespace, name) else { return Ok(Action::Done) };
        if claim.is_terminating() {
            self.release(&claim).await?;
            return Ok(Action::Done);
        }
        let claim = match protect::change(&claim.metadata, protect::OF_CLAIM, true).filter(|_| self.protects) {
            Some(change) => self.patch(&claim, change).await?,
            None => (*claim).clone(),
        };
        let volumes = match volume_of(&claim) {
            "" => self.volumes.list(),
            name => self.volumes.get(name).into_iter().collect(),
        };
        match claim::plan(&claim, &volumes, self.classes.get(class_of(&claim)).as_deref()) {
            Step::Bind(volume) => {
                self.say(&claim, claim::growth(&claim, &volume));
                self.bind(claim, &volume).await?;
            }
            Step::MakeFolder(node) => self.make_folder(&claim, &node).await?,
            Step::Ask(provisioner) => self.ask(&claim, &provisioner).await?,
            Step::Lose(why) if !self.lose(&claim, why).await? => {
                return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
            }
            Step::Lose(_) => {}
            Step::Wait(why) => match claim::late_class(&claim, &self.classes.list()) {
                Some(class) => {
                    let metadata = json!({"resourceVersion": claim.resource_version()});
                    self.patch(&claim, json!({"metadata": metadata, "spec": {"storageClassName": class}})).await?;
                }
                None => self.say(&claim, why),
            },
        }
        Ok(Action::Done)
    }
}
