//! The reclaim policy `Recycle`: a pod empties a released NFS or hostPath volume, which then serves the next claim.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use keelstone_client::{Client, ClientResult, DeleteOptions, EventRecorder, Object, Patch, PatchOptions, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers, claims::of_pod};
use serde_json::json;
use tokio::time::Instant;

use super::{binder::BOUND_BY_CONTROLLER, volume::tied_to};
use crate::{
    common::pods,
    constants::{RECYCLE_RETRY, RECYCLE_TIME_MAX},
};

/// Namespace, name and image of the pod are those of Kubernetes, so that its mirrors and policies fit.
const NAMESPACE: &str = "default";
const POD_PREFIX: &str = "recycler-for-";
const IMAGE: &str = "registry.k8s.io/build-image/debian-base:bookworm-v1.0.6";

/// A pod that this controller has made.
#[derive(Clone)]
struct Attempt {
    pod_uid: String,
    /// The claim whose data it removes.
    claim_uid: String,
    began: Instant,
}

/// Empties the volumes that ask for it.
pub struct VolumeRecycler {
    client: Client,
    volumes: Store<PersistentVolume>,
    claims: Store<PersistentVolumeClaim>,
    pods: Store<Pod>,
    events: EventRecorder,
    /// By volume. Users can make a pod of the same name, whose success must not hand the data to the next claim.
    attempts: Mutex<BTreeMap<String, Attempt>>,
}

/// The uid of the claim whose data is to be removed from the volume now.
fn due(volume: &PersistentVolume) -> Option<&str> {
    let policy = volume.spec.as_ref()?.persistent_volume_reclaim_policy.as_deref()?;
    let phase = volume.status.as_ref()?.phase.as_deref()?;
    tied_to(volume).filter(|_| policy == "Recycle" && ["Released", "Failed"].contains(&phase))?.uid.as_deref()
}

/// The pod that empties a volume; `None` for a kind of volume that cannot be recycled.
fn new_pod(volume: &PersistentVolume) -> Option<Pod> {
    let spec = volume.spec.as_ref().filter(|spec| spec.nfs.is_some() || spec.host_path.is_some())?;
    let nfs = spec.nfs.as_ref().map(|nfs| json!({"server": nfs.server, "path": nfs.path}));
    let nodes = spec.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref());
    let owner = json!({"apiVersion": "v1", "kind": "PersistentVolume", "name": volume.name(), "uid": volume.uid()});
    serde_json::from_value(json!({
        "metadata": {"name": format!("{POD_PREFIX}{}", volume.name()), "namespace": NAMESPACE, "ownerReferences": [owner]},
        "spec": {
            "restartPolicy": "Never", "activeDeadlineSeconds": RECYCLE_TIME_MAX.as_secs(), "automountServiceAccountToken": false,
            "affinity": nodes.map(|nodes| json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": nodes}})),
            "volumes": [{"name": "vol", "nfs": nfs, "hostPath": spec.host_path}],
            "containers": [{
                "name": "pv-recycler", "image": IMAGE, "command": ["find", "/scrub", "-mindepth", "1", "-delete"],
                "volumeMounts": [{"name": "vol", "mountPath": "/scrub"}],
            }],
        },
    }))
    .ok()
}

impl VolumeRecycler {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("persistentvolume-recycler");
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "persistentvolume-controller", ""),
            volumes: informers.store(),
            claims: informers.store(),
            pods: informers.store(),
            attempts: Mutex::default(),
            client,
        });
        let volume_of = |pod: &Pod| -> Vec<String> {
            let name = pod.name().strip_prefix(POD_PREFIX).filter(|_| pod.namespace() == NAMESPACE);
            name.map(str::to_owned).into_iter().collect()
        };
        let controller = Controller::new(this.client.env(), this.clone()).watch(&this.volumes);
        controller.reads(&this.claims).watch_mapped(&this.pods, volume_of)
    }

    fn attempts(&self) -> MutexGuard<'_, BTreeMap<String, Attempt>> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A pod that still has the volume, because somebody has forced its claim away.
    fn user(&self, volume: &PersistentVolume) -> Option<String> {
        let claim = tied_to(volume)?;
        let (namespace, name) = (claim.namespace.as_deref()?, claim.name.as_ref()?);
        // The pods of a new claim of that name have another volume.
        if self.claims.get_in(namespace, name).is_some_and(|new| Some(new.uid()) != claim.uid.as_deref()) {
            return None;
        }
        let uses =
            |pod: &Pod| !pods::is_finished(pod) && !pods::node_name(pod).is_empty() && of_pod(pod).contains(name);
        self.pods.list_in(namespace).iter().find(|pod| uses(pod)).map(|pod| pod.key())
    }

    async fn begin(&self, volume: &PersistentVolume, claim_uid: &str) -> ClientResult<Action> {
        if let Some(user) = self.user(volume) {
            self.events.normal(volume, "VolumeFailedRecycle", format!("Volume is used by pods: {user}"));
            return Ok(Action::Requeue(RECYCLE_RETRY));
        }
        let Some(pod) = new_pod(volume) else {
            self.fail(volume, "only nfs and hostPath volumes can be recycled: choose another reclaim policy").await?;
            return Ok(Action::Done);
        };
        let made = self.client.namespaced::<Pod>(NAMESPACE).create(&pod).await;
        if let Err(error) = &made {
            self.events.warning(volume, "VolumeFailedRecycle", format!("Recycle failed: {error}"));
        }
        let (pod_uid, began) = (made?.uid().to_owned(), self.client.env().now());
        self.attempts().insert(volume.name().to_owned(), Attempt { pod_uid, claim_uid: claim_uid.to_owned(), began });
        Ok(Action::Done)
    }

    async fn fail(&self, volume: &PersistentVolume, why: &str) -> ClientResult<()> {
        let message = format!("Recycle failed: {why}");
        if volume.status.as_ref().is_none_or(|status| status.message.as_ref() != Some(&message)) {
            let status = json!({"phase": "Failed", "message": message});
            let change = json!({"metadata": {"resourceVersion": volume.resource_version()}, "status": status});
            let api = self.client.resource::<PersistentVolume>();
            api.patch_status(volume.name(), &Patch::Merge(change), &PatchOptions::default()).await?;
            self.events.warning(volume, "VolumeFailedRecycle", message);
        }
        Ok(())
    }

    /// Unties the empty volume. One that a user has reserved for a claim stays reserved for that name.
    async fn free(&self, volume: &PersistentVolume) -> ClientResult<()> {
        let claim = volume.annotation(BOUND_BY_CONTROLLER).is_none().then(|| json!({"uid": null}));
        let metadata =
            json!({"resourceVersion": volume.resource_version(), "annotations": {BOUND_BY_CONTROLLER: null}});
        let change = Patch::Merge(json!({"metadata": metadata, "spec": {"claimRef": claim}}));
        self.client.resource::<PersistentVolume>().patch(volume.name(), &change, &PatchOptions::default()).await?;
        self.events.normal(volume, "VolumeRecycled", "Volume recycled");
        Ok(())
    }
}

#[async_trait]
impl Reconciler for VolumeRecycler {
    fn name(&self) -> &'static str {
        "persistentvolume-recycler"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (name, attempt) = (format!("{POD_PREFIX}{key}"), self.attempts().get(key).cloned());
        let seems_due = self.volumes.get(key).is_some_and(|volume| due(&volume).is_some());
        if !seems_due && attempt.is_none() && self.pods.get_in(NAMESPACE, &name).is_none() {
            return Ok(Action::Done);
        }
        // Data is at stake: the caches may be behind.
        let api = self.client.namespaced::<Pod>(NAMESPACE);
        let volume = self.client.resource::<PersistentVolume>().get_opt(key).await?;
        let work = volume.as_ref().and_then(|volume| Some((volume, due(volume)?)));
        let Some(pod) = api.get_opt(&name).await? else {
            self.attempts().remove(key);
            return Ok(match work {
                Some((volume, claim_uid)) => self.begin(volume, claim_uid).await?,
                None => Action::Done,
            });
        };
        match (work, attempt) {
            (Some((volume, claim_uid)), Some(own)) if own.pod_uid == pod.uid() && own.claim_uid == claim_uid => {
                match pods::phase(&pod) {
                    "Succeeded" => self.free(volume).await?,
                    "Failed" => {
                        self.fail(volume, &format!("see the pod {NAMESPACE}/{name} and its log")).await?;
                        let wait = (own.began + RECYCLE_RETRY).saturating_duration_since(self.client.env().now());
                        if !wait.is_zero() {
                            return Ok(Action::Requeue(wait));
                        }
                    }
                    _ => return Ok(Action::Done),
                }
            }
            // A user's pod of this name is in nobody's way.
            (None, _)
                if pod.metadata.owner_references.iter().flatten().all(|owner| owner.kind != "PersistentVolume") =>
            {
                return Ok(Action::Done);
            }
            _ => {}
        }
        if pod.is_terminating() {
            return Ok(Action::Done);
        }
        match api.delete(&name, &DeleteOptions::uid(pod.uid())).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
