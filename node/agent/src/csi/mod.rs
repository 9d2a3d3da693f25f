//! Volumes of storage drivers (Container Storage Interface): what a node does for them, with the paths and the order of
//! calls that drivers know from the kubelet.
//!
//! For each volume there is a record on disk of what may be mounted (`record`). From that and what pods need the next call
//! follows (`order`, pure); what the driver is told is in `request` (pure).

mod attachment;
mod driver;
mod follow;
mod growth;
mod node;
mod order;
mod paths;
mod record;
mod request;
mod usage;
mod wish;

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use attachment::{InUse, Obstacle};
pub use driver::{CallError, Driver};
pub use follow::follow_forever;
use k8s_openapi::api::{
    core::v1::{Pod, SecretReference, ServiceAccountTokenProjection},
    storage::v1::{CSIDriver, CSIDriverSpec},
};
use keelstone_client::{Client, EventRecorder, Object};
use keelstone_env::Env;
pub use node::keep_node_forever;
pub use order::Trace;
use order::{MountState, Step};
pub use paths::Paths;
use record::{Id, Record};
use request::Texts;
use serde_json::json;
pub use usage::{Mounted, measure_forever};
pub use wish::Wish;

use crate::{
    config::AgentConfig,
    materials::MaterialError,
    objects::{Age, Objects},
    volumes::{ownership, tokens::Tokens},
};

const RECORDS: &str = "csi";
const TOKENS: &str = "csi.storage.k8s.io/serviceAccount.tokens";

pub struct Csi {
    env: Env,
    client: Client,
    events: EventRecorder,
    node: String,
    objects: Arc<Objects>,
    tokens: Tokens,
    pub paths: Paths,
    /// The folder of the records.
    records: PathBuf,
    drivers: Mutex<BTreeMap<String, Arc<Driver>>>,
    volumes: Mutex<BTreeMap<Id, Arc<Volume>>>,
    pub in_use: InUse,
    mounted: Mutex<Vec<Mounted>>,
    /// Held while the node's objects are changed for a driver.
    registering: tokio::sync::Mutex<()>,
}

/// A volume that this node has, or is about to have. Calls for one volume are made one after another.
struct Volume {
    attaches: bool,
    /// The pods that have it, or come for it.
    pods: Mutex<BTreeSet<String>>,
    /// `None` once nothing is left of it: then another entry counts, if there is one.
    record: tokio::sync::Mutex<Option<Record>>,
}

impl Volume {
    fn new(record: Record, pods: BTreeSet<String>) -> Self {
        let attaches = record.attaches;
        Self { attaches, pods: Mutex::new(pods), record: tokio::sync::Mutex::new(Some(record)) }
    }

    fn pods(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.pods.lock().expect("no panic under this lock")
    }
}

impl Csi {
    /// With what an earlier agent has left mounted.
    ///
    /// # Errors
    /// If its records cannot be read.
    pub fn new(
        env: &Env,
        client: &Client,
        events: &EventRecorder,
        config: &AgentConfig,
        objects: Arc<Objects>,
        has_files: bool,
    ) -> io::Result<Self> {
        let records = config.root_dir.join(RECORDS);
        let left = if has_files { record::read_all(env, &records)? } else { Vec::new() };
        let volumes = left.into_iter().map(|record| {
            let pods = record.targets.keys().cloned().collect();
            (record.id.clone(), Arc::new(Volume::new(record, pods)))
        });
        Ok(Self {
            env: env.clone(),
            client: client.clone(),
            events: events.clone(),
            node: config.node_name.clone(),
            objects,
            tokens: Tokens::new(env, client),
            paths: Paths::new(&config.settings.plugin_dir),
            records,
            drivers: Mutex::default(),
            volumes: Mutex::new(volumes.collect()),
            in_use: InUse::default(),
            mounted: Mutex::default(),
            registering: tokio::sync::Mutex::default(),
        })
    }

    fn driver(&self, name: &str) -> Result<Arc<Driver>, String> {
        let known = self.drivers.lock().expect("no panic under this lock").get(name).cloned();
        known.ok_or_else(|| format!("driver name {name} not found in the list of registered CSI drivers"))
    }

    /// The driver's `CSIDriver` object in the API, if it has one.
    async fn about(&self, driver: &str) -> Result<Option<Arc<CSIDriver>>, String> {
        let known = self.objects.storage_drivers().await.ok_or("the csidrivers are not known yet")?;
        Ok(known.into_iter().find(|about| about.name() == driver))
    }

    fn all(&self) -> Vec<Arc<Volume>> {
        self.volumes.lock().expect("no panic under this lock").values().cloned().collect()
    }

    /// The volume's entry, made if there is none. From here on the pod's end takes back what comes of it.
    fn volume(&self, pod: &str, wish: &Wish, attaches: bool) -> Arc<Volume> {
        let id = Id { driver: wish.driver.clone(), handle: wish.handle.clone() };
        let mut volumes = self.volumes.lock().expect("no panic under this lock");
        let new = |id: &Id| {
            let (targets, found) = (BTreeMap::new(), MountState::default());
            let record = Record { id: id.clone(), attaches, staging: wish.staging(), targets, found };
            Arc::new(Volume::new(record, BTreeSet::new()))
        };
        let volume = volumes.entry(id).or_insert_with_key(new).clone();
        volume.pods().insert(pod.to_owned());
        volume
    }

    /// The volumes that a controller must leave attached to this node.
    pub fn attached_in_use(&self) -> BTreeSet<String> {
        let volumes = self.volumes.lock().expect("no panic under this lock");
        volumes.iter().filter(|(_, volume)| volume.attaches).map(|(id, _)| id.unique_name()).collect()
    }

    /// Mounts a volume for a pod, unless it is mounted. `is_gone`: the pod's volumes have been taken back, and
    /// none may come any more. It may be dropped at any moment.
    ///
    /// # Errors
    /// The obstacle that stopped this call: the next call goes on from there.
    pub async fn mount(
        &self,
        pod: &Arc<Pod>,
        wish: &Wish,
        is_gone: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), MaterialError> {
        let mounted = self.try_mount(pod, wish, is_gone, false).await;
        mounted.map_err(|obstacle| obstacle.of_volume(&wish.volume))
    }

    /// Tells the driver of a running pod's volume again, if it has asked for that, as tokens may be new; and lets the volume
    /// grow.
    ///
    /// # Errors
    /// If the driver fails: what is mounted stays.
    pub async fn look_after(&self, pod: &Arc<Pod>, wish: &Wish) -> Result<(), MaterialError> {
        let failed = |said| MaterialError::Volume { volume: wish.volume.clone(), said };
        let about = self.about(&wish.driver).await.map_err(failed)?;
        if about.and_then(|about| about.spec.requires_republish) == Some(true) {
            return self
                .try_mount(pod, wish, &|| false, true)
                .await
                .map_err(|obstacle| obstacle.of_volume(&wish.volume));
        }
        if wish.growth.is_some() {
            self.grow(pod, wish, &*self.driver(&wish.driver).map_err(failed)?).await;
        }
        Ok(())
    }

    async fn try_mount(
        &self,
        pod: &Arc<Pod>,
        wish: &Wish,
        is_gone: &(dyn Fn() -> bool + Sync),
        again: bool,
    ) -> Result<(), Obstacle> {
        let about = self.about(&wish.driver).await?;
        let about = about.as_ref().map(|about| &about.spec);
        if let Some(why) = request::unsuitable(about, wish) {
            return Err(why.into());
        }
        let attaches = !wish.is_inline && about.and_then(|about| about.attach_required) != Some(false);
        let volume = self.volume(pod.uid(), wish, attaches);
        let mut held = volume.record.lock().await;
        let Some(record) = held.as_mut() else { return Err("the volume is being unmounted".into()) };
        if is_gone() {
            return Err("the pod's volumes have been removed".into());
        }
        match record.found.published.get(pod.uid()) {
            Some(Trace::Yes) if !again => return Ok(()),
            None if again => return Ok(()),
            _ => {}
        }
        volume.pods().insert(pod.uid().to_owned());
        record.targets.insert(pod.uid().to_owned(), wish.target(pod.uid()));
        let trace = record.found.published.entry(pod.uid().to_owned()).or_default();
        let is_ready = *trace == Trace::Yes;
        if is_ready {
            *trace = Trace::Perhaps;
        }
        let driver = self.driver(&wish.driver)?;
        let context = if attaches { self.attached(&record.id).await? } else { Texts::new() };
        while let Some(step) = record.found.up(pod.uid(), driver.can.stages && !wish.is_inline) {
            match &step {
                Step::Stage => self.stage(&driver, record, pod, wish, &context).await?,
                _ => self.publish(&driver, record, pod, wish, &context, about).await?,
            }
        }
        // Only a mount that was whole before is known to belong to the group: any earlier call may have ended unclear.
        if !is_ready && request::is_given_to_group(about, wish, driver.can) {
            self.give_to_group(record, pod, wish).await?;
        }
        drop(held);
        self.grow(pod, wish, &driver).await;
        Ok(())
    }

    async fn stage(
        &self,
        driver: &Driver,
        record: &mut Record,
        pod: &Pod,
        wish: &Wish,
        context: &Texts,
    ) -> Result<(), String> {
        let secrets = self.secrets(wish.stage_secret.as_ref()).await?;
        let request = request::stage(wish, driver.can, group(pod), context, secrets);
        self.make_folder(&wish.staging()).await?;
        self.act(record, &Step::Stage, driver.stage(request)).await
    }

    async fn publish(
        &self,
        driver: &Driver,
        record: &mut Record,
        pod: &Arc<Pod>,
        wish: &Wish,
        context: &Texts,
        about: Option<&CSIDriverSpec>,
    ) -> Result<(), String> {
        let mut secrets = self.secrets(wish.publish_secret.as_ref()).await?;
        let mut more = request::about_pod(about, pod, wish.is_inline);
        if let (Some(about), false) = (about, wish.is_device) {
            let tokens = self.tokens_for(pod, about).await?;
            match about.service_account_token_in_secrets {
                Some(true) => secrets.extend(tokens),
                _ => more.extend(tokens),
            }
        }
        let target = wish.target(pod.uid());
        // The driver makes the last part of the path itself.
        self.make_folder(target.parent().unwrap_or(&target)).await?;
        let (request, step) = (
            request::publish(wish, driver.can, pod, group(pod), context, secrets, more),
            Step::Publish(pod.uid().into()),
        );
        self.act(record, &step, driver.publish(request)).await
    }

    /// Applies the pod's `fsGroup`. Until that is done the mount does not count as made.
    async fn give_to_group(&self, record: &mut Record, pod: &Arc<Pod>, wish: &Wish) -> Result<(), String> {
        let step = Step::Publish(pod.uid().into());
        record.found.begin(&step);
        let (path, pod, read_only) = (self.paths.own(&wish.target(pod.uid())), pod.clone(), wish.read_only);
        let given = self.env.offload(move || ownership::give_to_pod(&path, &pod, read_only)).await;
        given.map_err(|error| format!("applyFSGroup failed for vol {}: {error}", wish.handle))?;
        record.found.done(&step);
        Ok(())
    }

    /// Makes a call, with what it may change written down before.
    async fn act(
        &self,
        record: &mut Record,
        step: &Step,
        call: impl Future<Output = Result<(), CallError>>,
    ) -> Result<(), String> {
        let before = record.found.begin(step);
        if let Err(error) = self.write(record).await {
            record.found.refused(step, before);
            return Err(format!("failed to record the volume as mounted: {error}"));
        }
        match call.await {
            Ok(()) => record.found.done(step),
            Err(error) => {
                if matches!(error, CallError::Refused(_)) {
                    record.found.refused(step, before);
                }
                return Err(error.to_string());
            }
        }
        Ok(())
    }

    async fn write(&self, record: &Record) -> io::Result<()> {
        let (env, record, folder) = (self.env.clone(), record.clone(), self.records.clone());
        self.env.offload(move || record.write(&env, &folder)).await
    }

    /// Takes back what a pod had that is over. What was staged for it goes later.
    ///
    /// # Errors
    /// The first thing that is in the way.
    pub async fn take_back(&self, pod: &str) -> Result<(), String> {
        let mut result = Ok(());
        for volume in self.all().into_iter().filter(|volume| volume.pods().contains(pod)) {
            let mut held = volume.record.lock().await;
            let taken = self.unpublish(held.as_mut(), pod).await;
            if taken.is_ok() {
                volume.pods().remove(pod);
            }
            result = result.and(taken);
        }
        result
    }

    async fn unpublish(&self, record: Option<&mut Record>, pod: &str) -> Result<(), String> {
        let Some(record) = record else { return Ok(()) };
        let is_it = |other: &str| other == pod;
        record.found.forget(is_it);
        if let Some(step @ Step::Unpublish(_)) = record.found.down(is_it) {
            let driver = self.driver(&record.id.driver)?;
            let (handle, target) = (record.id.handle.clone(), record.targets.get(pod).cloned().unwrap_or_default());
            self.act(record, &step, driver.unpublish(&handle, &target)).await?;
            self.remove_folders(&target).await;
        }
        record.trim();
        self.write(record).await.map_err(|error| format!("a volume's record cannot be written: {error}"))
    }

    /// Takes back volumes that no pod of this node has any more.
    ///
    /// # Errors
    /// The first thing that is in the way.
    pub async fn take_back_unused(&self) -> Result<(), String> {
        let mut result = Ok(());
        for volume in self.all().into_iter().filter(|volume| volume.pods().is_empty()) {
            let mut held = volume.record.lock().await;
            result = result.and(self.unstage(&mut held).await);
        }
        result
    }

    async fn unstage(&self, held: &mut Option<Record>) -> Result<(), String> {
        let Some(record) = held.as_mut().filter(|record| record.found.published.is_empty()) else { return Ok(()) };
        if let Some(step) = record.found.down(|_| false) {
            let driver = self.driver(&record.id.driver)?;
            let (handle, staging) = (record.id.handle.clone(), record.staging.clone());
            self.act(record, &step, driver.unstage(&handle, &staging)).await?;
            self.remove_folders(&staging).await;
        }
        self.write(record).await.map_err(|error| format!("a volume's record cannot be removed: {error}"))?;
        self.volumes.lock().expect("no panic under this lock").remove(&record.id);
        *held = None;
        self.in_use.changed();
        Ok(())
    }

    /// The pods of which volumes are here.
    pub fn pods(&self) -> BTreeSet<String> {
        self.all().iter().flat_map(|volume| volume.pods().clone()).collect()
    }

    async fn secrets(&self, named: Option<&SecretReference>) -> Result<Texts, String> {
        let Some(SecretReference { name, namespace }) = named else { return Ok(Texts::new()) };
        let (name, namespace) = (name.as_deref().unwrap_or_default(), namespace.as_deref().unwrap_or_default());
        let found = self.objects.secret(namespace, name, Age::New).await.map_err(|error| error.to_string())?;
        let secret = found.ok_or_else(|| format!("secret {namespace}/{name} not found"))?;
        let texts = secret.data.iter().flatten().map(|(key, value)| {
            let text = String::from_utf8(value.0.clone());
            text.map(|text| (key.clone(), text))
                .map_err(|_| format!("key {key} of secret {namespace}/{name} is not valid UTF-8"))
        });
        texts.collect()
    }

    /// The pod's tokens for the audiences that the driver names, as one text.
    async fn tokens_for(&self, pod: &Arc<Pod>, about: &CSIDriverSpec) -> Result<Texts, String> {
        let mut tokens = serde_json::Map::new();
        for request in about.token_requests.iter().flatten() {
            let wanted = ServiceAccountTokenProjection {
                audience: Some(request.audience.clone()),
                expiration_seconds: request.expiration_seconds,
                ..ServiceAccountTokenProjection::default()
            };
            let token = self.tokens.get(&self.objects, pod, &wanted).await.map_err(|error| error.to_string())?;
            tokens.insert(request.audience.clone(), json!({"token": token.text, "expirationTimestamp": token.ends}));
        }
        Ok(match tokens.is_empty() {
            true => Texts::new(),
            false => Texts::from([(TOKENS.to_owned(), serde_json::Value::Object(tokens).to_string())]),
        })
    }

    async fn make_folder(&self, known: &Path) -> Result<(), String> {
        let path = self.paths.own(known);
        let made = self.env.offload({
            let (env, path) = (self.env.clone(), path.clone());
            move || env.disk().create_dir_all(&path)
        });
        made.await.map_err(|error| format!("{} cannot be created: {error}", path.display()))
    }

    /// Removes the folder that a driver has mounted on, if it has left it, and those above that are only for this volume.
    async fn remove_folders(&self, known: &Path) {
        let (path, end) = (self.paths.own(known), self.paths.dir().to_owned());
        self.env.offload(move || paths::remove_empty(&path, &end)).await;
    }

    /// The pod is gone.
    pub fn forget(&self, pod: &str) {
        self.tokens.forget(pod);
    }
}

fn group(pod: &Pod) -> Option<u32> {
    crate::volumes::fs_group(pod)
}
