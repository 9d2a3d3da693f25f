//! Pulls a container's image, as its pull policy says.

use std::{
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::EventType;
use keelstone_env::Env;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};

use super::{
    Credential, Image, ImageStore, collect::ImageTimes, credentials::Credentials, name::ImageName, pull_secrets,
    records::Records,
};
use crate::{
    agent::Shared,
    config::AgentConfig,
    runtime::{ContainerSpec, RuntimeError, SandboxSpec},
    worker::reference,
};

/// Below the agent's directory: the files of pulls from mirrors.
const MIRROR_PULLS: &str = "mirror-pulls";

pub struct Images {
    env: Env,
    /// Where the records are kept.
    file: PathBuf,
    records: Mutex<Records>,
    times: Mutex<ImageTimes>,
    writes: AsyncMutex<()>,
    /// Limits the parallel pulls.
    pulls: Semaphore,
}

impl Images {
    pub fn new(env: &Env, config: &AgentConfig) -> Self {
        // A killed agent may have left a password there. Usually there is no such directory.
        let _ = env.disk().remove_dir_all(&config.root_dir.join(MIRROR_PULLS));
        let file = config.root_dir.join("images.json");
        let known = env.disk().read(&file).ok().map(|text| serde_json::from_slice(&text));
        let records = match known {
            None => Records::default(),
            Some(Ok(records)) => records,
            Some(Err(error)) => {
                tracing::error!(
                    file = %file.display(),
                    %error,
                    "failed to read the records of which credentials pulled private images"
                );
                Records::default()
            }
        };
        Self {
            env: env.clone(),
            file,
            records: Mutex::new(records),
            times: Mutex::default(),
            writes: AsyncMutex::default(),
            pulls: Semaphore::new(config.settings.image_pulls.max(1)),
        }
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn times(&self) -> MutexGuard<'_, ImageTimes> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the records; the newest are written last.
    pub(super) async fn write(&self) {
        let _turn = self.writes.lock().await;
        let text = serde_json::to_vec(&*self.records()).unwrap_or_default();
        let (env, file) = (self.env.clone(), self.file.clone());
        let written = self.env.offload(move || env.disk().write_atomically(&file, &text)).await;
        if let Err(error) = written {
            tracing::warn!(file = %self.file.display(), %error, "failed to write the image pull records");
        }
    }

    /// Before the container is started. It may take long, and ends when it is dropped.
    ///
    /// # Errors
    /// If the image cannot be had, with the reason that the container waits for.
    pub async fn fetch(
        &self,
        shared: &Shared,
        pod: &Pod,
        sandbox: &SandboxSpec,
        spec: &ContainerSpec,
    ) -> Result<(), RuntimeError> {
        let Some(store) = shared.runtime.images() else { return shared.runtime.fetch_image(sandbox, spec).await };
        let of_volumes = spec.mounts.iter().filter_map(|mount| mount.image.as_ref());
        let of_volumes = of_volumes.map(|image| (image.name.as_str(), image.pull_policy.as_str()));
        let own = (spec.image.as_str(), spec.image_pull_policy.as_str());
        for (image, policy) in std::iter::once(own).chain(of_volumes) {
            let requester = Requester { shared, pod, container: &spec.name, sandbox };
            self.ensure(store, &requester, image, policy).await?;
        }
        Ok(())
    }

    async fn ensure(
        &self,
        store: &dyn ImageStore,
        requester: &Requester<'_>,
        image: &str,
        policy: &str,
    ) -> Result<(), RuntimeError> {
        let Requester { shared, pod, container, sandbox } = *requester;
        let refused =
            |reason: &'static str, said: String| RuntimeError::Image { image: image.to_owned(), reason, said };
        let Some(name) = ImageName::parse(image) else {
            return Err(refused("InvalidImageName", "invalid image name".into()));
        };
        let (credentials, unusable) = pull_secrets::credentials(shared, pod, &name.repository).await;
        let present = match (policy, store.image(&name.tagged).await) {
            (_, Err(error @ RuntimeError::Unavailable(_))) => return Err(error),
            ("Always", _) => None,
            (_, Err(error)) => return Err(refused("ImageInspectError", error.to_string())),
            (_, Ok(image)) => {
                image.filter(|image| self.records().may_use(&image.id, &name.tagged, &name.repository, &credentials))
            }
        };
        let tell = |kind: EventType, reason: &str, text: String| {
            shared.events.event(&reference(pod, container), kind, reason, text);
        };
        if present.is_some() {
            let text = format!("Container image \"{image}\" already present on machine");
            tell(EventType::Normal, "Pulled", text);
            return Ok(());
        }
        if policy == "Never" {
            return Err(refused("ErrImageNeverPull", "it is not on the node, and its pull policy is Never".into()));
        }
        let begun = self.env.now();
        tell(EventType::Normal, "Pulling", format!("Pulling image \"{image}\""));
        let pulled = Box::pin(self.pull(shared, store, &name, credentials, sandbox)).await;
        // Many charts name a secret that only some installations have, so it matters only if the pull fails.
        if pulled.is_err() && !unusable.is_empty() {
            let text = format!("pull secrets that cannot be used: {}", unusable.join(", "));
            shared.events.warning(pod, "FailedToRetrieveImagePullSecret", text);
        }
        let pulled = pulled.map_err(|error| match error {
            RuntimeError::Unavailable(_) => error,
            // The contract's own names of two causes; all other text is the runtime's.
            error => {
                let said = error.to_string();
                let known = ["RegistryUnavailable", "SignatureValidationFailed"];
                let reason = known.into_iter().find(|reason| said.starts_with(reason));
                refused(reason.unwrap_or("ErrImagePull"), said)
            }
        })?;
        let took_s = self.env.now().duration_since(begun).as_secs_f64();
        let text = format!("Successfully pulled image \"{image}\" in {took_s:.3}s ({} bytes)", pulled.bytes);
        tell(EventType::Normal, "Pulled", text);
        Ok(())
    }

    /// Tries the mirrors, then the registry with the pod's credentials and the node's in turn.
    async fn pull(
        &self,
        shared: &Shared,
        store: &dyn ImageStore,
        name: &ImageName,
        mut credentials: Vec<Credential>,
        sandbox: &SandboxSpec,
    ) -> Result<Image, RuntimeError> {
        let _permit = self.pulls.acquire().await;
        let pulling = Pulling::begin(self, &name.tagged);
        self.write().await;
        let mut causes: Vec<String> = Vec::new();
        if self.pull_from_mirrors(shared, store, name, &mut causes).await {
            return self.pulled(store, name, &name.tagged, None).await;
        }
        credentials.extend(self.node_credentials(shared, &name.repository, &mut causes).await);
        // The registry's own words come first: the reason that the container shows depends on them.
        let mut refusals: Vec<String> = Vec::new();
        for credential in tries(&credentials) {
            match store.pull(&name.tagged, credential, sandbox).await {
                Ok(id) => return self.pulled(store, name, &id, credential).await,
                Err(error @ RuntimeError::Unavailable(_)) => return Err(error),
                Err(error) => refusals.push(error.to_string()),
            }
        }
        drop(pulling);
        self.write().await;
        refusals.extend(causes);
        refusals.dedup();
        Err(RuntimeError::Failed(refusals.join("; ")))
    }

    /// Records who may use an image that was just pulled, and that the runtime knows as `id`.
    async fn pulled(
        &self,
        store: &dyn ImageStore,
        name: &ImageName,
        id: &str,
        credential: Option<&Credential>,
    ) -> Result<Image, RuntimeError> {
        let gone = || RuntimeError::Failed("it was pulled, but the runtime does not have it".into());
        let image = store.image(id).await?.ok_or_else(gone)?;
        self.records().end(&name.tagged, Some((&image.id, &name.repository, credential)));
        self.write().await;
        Ok(image)
    }

    /// Whether a mirror has given the image. A mirror gets only the node's credentials for its own address.
    async fn pull_from_mirrors(
        &self,
        shared: &Shared,
        store: &dyn ImageStore,
        name: &ImageName,
        causes: &mut Vec<String>,
    ) -> bool {
        for mirror in &shared.options.registry_mirrors {
            let Some(repository) = mirror.repository(name) else { continue };
            let credentials = self.node_credentials(shared, &repository, causes).await;
            for credential in tries(&credentials) {
                let dir = Scratch(&self.env, shared.config.root_dir.join(MIRROR_PULLS).join(self.env.random().uuid()));
                let Err(error) = store.pull_from(&name.reference(), (mirror, credential), &dir.1).await else {
                    return true;
                };
                tracing::info!(image = name.tagged, mirror = mirror.url(), error, "a mirror has not given an image");
                causes.push(format!("the mirror {}: {error}", mirror.url()));
            }
        }
        false
    }

    /// The runtime pulls the image of sandboxes itself, and knows no mirrors. If that is why one has not started, this asks
    /// the mirrors, and returns whether one has given the image.
    pub(crate) async fn fetch_sandbox_image(&self, shared: &Shared, error: &RuntimeError) -> bool {
        let said = error.to_string();
        let name = said.split_once(" image \"").and_then(|(_, rest)| ImageName::parse(rest.split('"').next()?));
        let (Some(name), Some(store)) = (name, shared.runtime.images()) else { return false };
        self.pull_from_mirrors(shared, store, &name, &mut Vec::new()).await
    }

    /// Those of the node's file, then those of its providers.
    async fn node_credentials(&self, shared: &Shared, repository: &str, causes: &mut Vec<String>) -> Vec<Credential> {
        let mut of_node = Credentials::default();
        let file = shared.config.settings.kubelet_dir.join("config.json");
        if let Ok(text) = self.env.disk().read(&file)
            && let Err(why) = of_node.add_file(&text)
        {
            tracing::warn!(file = %file.display(), why, "the node's own registry credentials are not used");
        }
        let mut all = of_node.of(repository);
        all.extend(shared.options.credential_providers.of(&self.env, repository, causes).await);
        all
    }
}

/// Without any credential, a pull is anonymous.
fn tries(credentials: &[Credential]) -> Vec<Option<&Credential>> {
    match credentials {
        [] => vec![None],
        some => some.iter().map(Some).collect(),
    }
}

/// A directory that is removed when this is dropped.
struct Scratch<'a>(&'a Env, PathBuf);

impl Drop for Scratch<'_> {
    fn drop(&mut self) {
        // It may never have been made.
        let _ = self.0.disk().remove_dir_all(&self.1);
    }
}

/// The pod that needs an image.
struct Requester<'a> {
    shared: &'a Shared,
    pod: &'a Pod,
    container: &'a str,
    sandbox: &'a SandboxSpec,
}

/// Marks an image as being pulled until it is dropped.
struct Pulling<'a> {
    images: &'a Images,
    name: &'a str,
}

impl<'a> Pulling<'a> {
    fn begin(images: &'a Images, name: &'a str) -> Self {
        images.records().begin(name);
        Self { images, name }
    }
}

impl Drop for Pulling<'_> {
    fn drop(&mut self) {
        self.images.records().end(self.name, None);
    }
}
