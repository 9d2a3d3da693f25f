use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{AttachedVolume, CSIPersistentVolumeSource, Node, PersistentVolume, PersistentVolumeClaim, Pod},
    storage::v1::{CSIDriver, VolumeAttachment},
};
use keelstone_client::{
    Client, ClientResult, DeleteOptions, EventRecorder, Index, Object, Patch, PatchOptions, Store, object_key,
};
use keelstone_plugin_api::volume;
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers,
    claims::{is_bound, of_pod, volume_of},
    constants::CATCH_UP_RETRY_MS,
};
use serde_json::json;
use tokio::time::Instant;

use super::plan::{Attachment, Step, plan};
use crate::{
    common::{clock, pods},
    constants::{CONTROLLER_WORKERS, SILENT_NODE_KEEPS_S},
    node_lifecycle::plan::{Ready, ready},
    pod_gc::plan::OUT_OF_SERVICE,
};

/// Index of pods by the claims that they use.
const BY_CLAIM: &str = "claim";
/// Index of attachments by their volume, and by their node.
const BY_VOLUME: &str = "volume";
const BY_NODE: &str = "node";
/// Nodes with this annotation leave attaching to controllers.
const MANAGED: &str = "volumes.kubernetes.io/controller-managed-attach-detach";
/// Tries to change a node's list: its agent writes to the same object.
const LIST_TRIES_MAX: usize = 5;

pub struct AttachController {
    client: Client,
    volumes: Store<PersistentVolume>,
    claims: Store<PersistentVolumeClaim>,
    pods: Store<Pod>,
    nodes: Store<Node>,
    drivers: Store<CSIDriver>,
    attachments: Store<VolumeAttachment>,
    events: EventRecorder,
    memory: Mutex<BTreeMap<String, Memory>>,
}

/// The controller's memory of a volume; a new leader begins without it.
#[derive(Clone, Debug, Default)]
struct Memory {
    /// Attachments that were made here, and that the cache may not show yet.
    made: BTreeSet<String>,
    /// Since when no pod of the node has needed it, by node.
    unwanted: BTreeMap<String, Instant>,
    /// The last message that was reported, by node.
    told: BTreeMap<String, String>,
}

fn volume_named(attachment: &VolumeAttachment) -> &str {
    attachment.spec.source.persistent_volume_name.as_deref().unwrap_or_default()
}

/// The pod may still read or write its volumes.
fn uses_volumes(pod: &Pod) -> bool {
    let statuses = pod.status.iter().flat_map(|status| {
        [&status.init_container_statuses, &status.container_statuses, &status.ephemeral_container_statuses]
    });
    let mut states = statuses.flatten().flatten().map(|status| status.state.clone().unwrap_or_default());
    let mut runs = || states.any(|state| state.terminated.is_none() && state.waiting.is_none());
    !pods::node_name(pod).is_empty() && !pods::is_finished(pod) && (!pod.is_terminating() || runs())
}

/// The names of the volumes that the pod's claims have.
fn volumes_of(pod: &Pod, claims: &Store<PersistentVolumeClaim>) -> Vec<String> {
    let found = of_pod(pod).into_iter().filter_map(|claim| claims.get_in(pod.namespace(), &claim));
    found.map(|claim| volume_of(&claim).to_owned()).filter(|volume| !volume.is_empty()).collect()
}

fn lists(node: &Node, name: &str) -> bool {
    node.status.iter().flat_map(|status| status.volumes_attached.iter().flatten()).any(|volume| volume.name == name)
}

fn uses(node: &Node, name: &str) -> bool {
    node.status.iter().flat_map(|status| status.volumes_in_use.iter().flatten()).any(|volume| volume == name)
}

fn is_out_of_service(node: &Node) -> bool {
    node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).any(|taint| taint.key == OUT_OF_SERVICE)
}

/// Drivers of volumes that several nodes may have refuse by themselves what they cannot do.
fn is_shared(volume: &PersistentVolume) -> bool {
    let modes = volume.spec.as_ref().and_then(|spec| spec.access_modes.as_deref()).unwrap_or_default();
    modes.is_empty() || modes.iter().any(|mode| matches!(mode.as_str(), "ReadWriteMany" | "ReadOnlyMany"))
}

impl AttachController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("attachdetach-controller");
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "attachdetach-controller", ""),
            volumes: informers.store(),
            claims: informers.store(),
            pods: informers.store(),
            nodes: informers.store(),
            drivers: informers.store(),
            attachments: informers.store(),
            memory: Mutex::default(),
            client,
        });
        pods::add_indexes(&this.pods);
        this.pods.add_index(Index::new(BY_CLAIM, |pod: &Pod| {
            of_pod(pod).into_iter().map(|claim| object_key(pod.namespace(), &claim)).collect()
        }));
        this.attachments
            .add_index(Index::new(BY_VOLUME, |found: &VolumeAttachment| vec![volume_named(found).to_owned()]));
        this.attachments.add_index(Index::new(BY_NODE, |found: &VolumeAttachment| vec![found.spec.node_name.clone()]));
        let (claims, of_node, of_driver) = (this.claims.clone(), this.clone(), this.volumes.clone());
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch(&this.volumes)
            .watch_mapped(&this.attachments, |attachment| vec![volume_named(attachment).to_owned()])
            .watch_mapped(&this.claims, |claim| vec![volume_of(claim).to_owned()])
            .watch_mapped(&this.pods, move |pod| volumes_of(pod, &claims))
            .watch_mapped(&this.nodes, move |node| of_node.volumes_on(node.name()))
            .watch_mapped(&this.drivers, move |driver| {
                let is_its =
                    |volume: &Arc<PersistentVolume>| source(volume).is_some_and(|csi| csi.driver == driver.name());
                of_driver.list().iter().filter(|volume| is_its(volume)).map(|volume| volume.name().to_owned()).collect()
            })
    }

    /// The volumes that a node has or that its pods need: a pod may be there before its node has registered.
    fn volumes_on(&self, node: &str) -> Vec<String> {
        let (attachments, pods) = (self.attachments.by_index(BY_NODE, node), self.pods.by_index(pods::BY_NODE, node));
        let needed = pods.iter().flat_map(|pod| volumes_of(pod, &self.claims));
        attachments.iter().map(|found| volume_named(found).to_owned()).chain(needed).collect()
    }

    fn memory(&self) -> MutexGuard<'_, BTreeMap<String, Memory>> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The pods that use the volume, by their nodes, if it is to be attached at all.
    fn users(&self, volume: &PersistentVolume, csi: &CSIPersistentVolumeSource) -> BTreeMap<String, Vec<Arc<Pod>>> {
        let attaches = self.drivers.get(&csi.driver).and_then(|driver| driver.spec.attach_required) != Some(false);
        let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()).filter(|_| attaches);
        let mut users: BTreeMap<String, Vec<Arc<Pod>>> = BTreeMap::new();
        let Some(claim) = claim.and_then(|r| self.claims.get_in(r.namespace.as_deref()?, r.name.as_deref()?)) else {
            return users;
        };
        if !is_bound(&claim) || volume_of(&claim) != volume.name() {
            return users;
        }
        for pod in self.pods.by_index(BY_CLAIM, &claim.key()).into_iter().filter(|pod| uses_volumes(pod)) {
            let node = pods::node_name(&pod);
            if self.nodes.get(node).is_some_and(|node| node.annotation(MANAGED).is_some()) {
                users.entry(node.to_owned()).or_default().push(pod);
            }
        }
        users
    }

    /// The existing attachments, with the nodes' reports on them, and when to requeue if a node is waited for.
    fn found(
        &self,
        volume: &str,
        name: &str,
        attachments: &[Arc<VolumeAttachment>],
        users: &BTreeMap<String, Vec<Arc<Pod>>>,
    ) -> (Vec<Attachment>, Option<Duration>) {
        let (now, mut again) = (self.client.env().now(), None);
        let mut memory = self.memory();
        let memory = memory.entry(volume.to_owned()).or_default();
        memory.unwanted.retain(|node, _| attachments.iter().any(|found| found.spec.node_name == *node));
        let found = attachments.iter().map(|found| {
            let node = self.nodes.get(&found.spec.node_name);
            let is_silent = node.as_ref().is_none_or(|node| ready(node) != Ready::True);
            let mut is_given_up = node.as_ref().is_some_and(|node| is_out_of_service(node));
            if users.contains_key(&found.spec.node_name) {
                memory.unwanted.remove(&found.spec.node_name);
            } else if is_silent && !is_given_up {
                let since = *memory.unwanted.entry(found.spec.node_name.clone()).or_insert(now);
                let since = clock::counted_from(&self.client, since);
                let left = (since + Duration::from_secs(SILENT_NODE_KEEPS_S)).saturating_duration_since(now);
                is_given_up = left.is_zero();
                again = again.into_iter().chain((!left.is_zero()).then_some(left)).min();
            }
            Attachment {
                node: found.spec.node_name.clone(),
                is_attached: found.status.as_ref().is_some_and(|status| status.attached),
                is_leaving: found.is_terminating(),
                is_listed: node.as_ref().is_some_and(|node| lists(node, name)),
                // A node that is gone says nothing: what it had may still be at work.
                is_in_use: node.as_ref().is_none_or(|node| uses(node, name)),
                is_given_up,
            }
        });
        (found.collect(), again)
    }

    /// Puts the volume into the node's list of attached volumes, or takes it out. Returns whether the node says that it uses
    /// the volume.
    async fn list(&self, node: &str, name: &str, is_attached: bool) -> ClientResult<bool> {
        let nodes = self.client.resource::<Node>();
        let mut tries = 0;
        loop {
            let Some(found) = nodes.get_opt(node).await? else { return Ok(false) };
            if lists(&found, name) == is_attached {
                return Ok(uses(&found, name));
            }
            let mut listed =
                found.status.as_ref().and_then(|status| status.volumes_attached.clone()).unwrap_or_default();
            listed.retain(|volume| volume.name != name);
            if is_attached {
                listed.push(AttachedVolume { name: name.to_owned(), device_path: String::new() });
            }
            let change = json!({"metadata": {"resourceVersion": found.resource_version()}, "status": {"volumesAttached": listed}});
            match nodes.patch_status(node, &Patch::Merge(change), &PatchOptions::default()).await {
                Err(error) if error.is_conflict() && tries < LIST_TRIES_MAX => tries += 1,
                // The report that counts is the node's status after the write, when it can no longer read that it has
                // the volume.
                changed => return changed.map(|changed| uses(&changed, name)),
            }
        }
    }

    async fn detach(&self, found: &VolumeAttachment, name: &str, is_given_up: bool) -> ClientResult<bool> {
        let node = &found.spec.node_name;
        if self.list(node, name, false).await? && !is_given_up {
            // A pod came at the last moment.
            self.list(node, name, true).await?;
            return Ok(false);
        }
        let options = DeleteOptions::uid(found.uid());
        match self.client.resource::<VolumeAttachment>().delete(found.name(), &options).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(true),
        }
    }

    async fn attach(&self, volume: &str, csi: &CSIPersistentVolumeSource, node: &str) -> ClientResult<()> {
        let name = volume::attachment(&csi.volume_handle, &csi.driver, node);
        let mut new = VolumeAttachment::default();
        new.metadata.name = Some(name.clone());
        new.spec.attacher.clone_from(&csi.driver);
        new.spec.node_name = node.to_owned();
        new.spec.source.persistent_volume_name = Some(volume.to_owned());
        self.memory().entry(volume.to_owned()).or_default().made.insert(name);
        match self.client.resource().create(&new).await {
            Err(error) if !error.is_already_exists() => Err(error),
            _ => Ok(()),
        }
    }

    /// True if the cache lacks an attachment that was made here and that is there.
    async fn is_behind(&self, volume: &str, attachments: &[Arc<VolumeAttachment>]) -> ClientResult<bool> {
        let made = self.memory().get(volume).map(|memory| memory.made.clone()).unwrap_or_default();
        for name in made {
            if !attachments.iter().any(|found| found.name() == name)
                && self.client.resource::<VolumeAttachment>().get_opt(&name).await?.is_some()
            {
                return Ok(true);
            }
            if let Some(memory) = self.memory().get_mut(volume) {
                memory.made.remove(&name);
            }
        }
        Ok(false)
    }

    /// Tells the node's pods something new about the volume.
    fn tell(&self, volume: &str, node: &str, pods: &[Arc<Pod>], is_fault: bool, message: String) {
        let mut memory = self.memory();
        let told = &mut memory.entry(volume.to_owned()).or_default().told;
        if told.get(node) == Some(&message) {
            return;
        }
        for pod in pods {
            match is_fault {
                true => self.events.warning(&**pod, "FailedAttachVolume", message.clone()),
                false => self.events.normal(&**pod, "SuccessfulAttachVolume", message.clone()),
            }
        }
        told.insert(node.to_owned(), message);
    }

    /// Why a node has to wait: pods of other namespaces are not named.
    fn waits_for(
        &self,
        volume: &str,
        pod: &Pod,
        holders: &[String],
        users: &BTreeMap<String, Vec<Arc<Pod>>>,
    ) -> String {
        let others: Vec<&Arc<Pod>> = holders.iter().filter_map(|node| users.get(node)).flatten().collect();
        let near = others.iter().filter(|other| other.namespace() == pod.namespace());
        let near: Vec<&str> = near.map(|other| Object::name(&***other)).collect();
        let why = match (near.is_empty(), others.is_empty()) {
            (_, true) => {
                "Volume is already exclusively attached to one node and can't be attached to another".to_owned()
            }
            (true, false) => format!("Volume is already used by {} pod(s) in different namespaces", others.len()),
            (false, _) => format!("Volume is already used by pod(s) {}", near.join(", ")),
        };
        format!("Multi-Attach error for volume \"{volume}\" {why}")
    }
}

fn source(volume: &PersistentVolume) -> Option<&CSIPersistentVolumeSource> {
    volume.spec.as_ref()?.csi.as_ref()
}

#[async_trait]
impl Reconciler for AttachController {
    fn name(&self) -> &'static str {
        "attachdetach-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let attachments = self.attachments.by_index(BY_VOLUME, key);
        let volume = self.volumes.get(key);
        let Some((volume, csi)) = volume.as_ref().and_then(|volume| Some((volume, source(volume)?))) else {
            self.memory().remove(key);
            return Ok(Action::Done);
        };
        let users = self.users(volume, csi);
        if users.is_empty() && attachments.is_empty() {
            self.memory().remove(key);
            return Ok(Action::Done);
        }
        if self.is_behind(key, &attachments).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let name = volume::unique_name(&csi.driver, &csi.volume_handle);
        let (found, again) = self.found(key, &name, &attachments, &users);
        let of = |node: &String| users.get(node).map(Vec::as_slice).unwrap_or_default();
        for attachment in &attachments {
            let error = attachment.status.as_ref().and_then(|status| status.attach_error.as_ref()?.message.clone());
            if let Some(said) = error {
                let (node, said) =
                    (&attachment.spec.node_name, format!("AttachVolume.Attach failed for volume \"{key}\" : {said}"));
                self.tell(key, node, of(node), true, said);
            }
        }
        let (steps, waiting) = plan(&users.keys().cloned().collect(), &found, is_shared(volume));
        for (node, holders) in &waiting {
            if let Some(pod) = of(node).first() {
                self.tell(key, node, of(node), true, self.waits_for(key, pod, holders, &users));
            }
        }
        for step in steps {
            match step {
                Step::Attach(node) => self.attach(key, csi, &node).await?,
                Step::List(node) => {
                    self.list(&node, &name, true).await?;
                    let said = format!("AttachVolume.Attach succeeded for volume \"{key}\"");
                    self.tell(key, &node, of(&node), false, said);
                }
                Step::Detach(node) => {
                    let is_given_up = found.iter().any(|found| found.node == node && found.is_given_up);
                    let Some(attachment) = attachments.iter().find(|found| found.spec.node_name == node) else {
                        continue;
                    };
                    if !self.detach(attachment, &name, is_given_up).await? {
                        return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
                    }
                }
            }
        }
        Ok(again.map_or(Action::Done, Action::Requeue))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_pod_keeps_its_volumes_while_any_container_runs() {
        for list in ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"] {
            for (state, is_user) in [("running", true), ("waiting", false)] {
                let container = json!({"name": "c", "image": "i", "imageID": "", "ready": false, "restartCount": 0,
                    "state": {state: {}}});
                let pod = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"},
                    "spec": {"nodeName": "n1", "containers": []}, "status": {list: [container]}});
                assert_eq!(uses_volumes(&serde_json::from_value(pod).unwrap()), is_user, "{list} {state}");
            }
        }
    }
}
