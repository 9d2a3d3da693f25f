//! The CRI specs of a pod's sandbox and containers, made from the pod's spec.

mod container_mounts;
pub mod env_file;
mod environment;
mod from_api;
pub mod names;
mod resolver;
mod sandbox;
mod security;
mod service_variables;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use container_mounts::{devices, image_mounts, mounts};
use environment::{Environment, expand_words};
use from_api::FromApi;
use k8s_openapi::api::{
    core::v1::{Container, Pod},
    node::v1::RuntimeClass,
};
use keelstone_client::Object;
use names::PodNames;
pub use sandbox::sandbox_spec;
use security::Security;

use crate::{
    agent::Shared,
    budget::Budget,
    cgroups,
    checkpoint::Part,
    constants::{CHECKPOINT_BYTES_MAX, CHECKPOINT_FAILURES_MAX, CHECKPOINT_TURN_S_MAX},
    runtime::{ContainerSpec, Device, Mount},
    volumes::Root,
};

/// Why a container's parts cannot be had (yet).
#[derive(Debug, thiserror::Error)]
pub enum MaterialError {
    /// `configmap "x" not found`, `couldn't find key k in ConfigMap ns/x`.
    #[error("{0}")]
    Missing(String),
    #[error("{0}")]
    Api(#[from] keelstone_client::ClientError),
    /// A volume's source is missing, the node could not make it, or a storage driver has not given it yet.
    #[error("MountVolume.SetUp failed for volume \"{volume}\" : {said}")]
    Volume { volume: String, said: String },
    /// A driver whose limit of volumes can change has refused to attach one more: the pod has to go elsewhere.
    #[error("Node has reached its volume attachment limit, rejecting pod")]
    AttachLimit,
    /// A driver has not made the pod's devices ready, or not yet.
    #[error("Failed to prepare dynamic resources: {0}")]
    Claims(String),
    #[error("{what} could not be written: {source}")]
    Io { what: String, source: std::io::Error },
}

impl MaterialError {
    /// This error as the reason why a volume is not mounted.
    pub fn of_volume(self, volume: &str) -> Self {
        match self {
            Self::Volume { .. } | Self::AttachLimit => self,
            cause => Self::Volume { volume: volume.to_owned(), said: cause.to_string() },
        }
    }
}

/// A container's log, relative to its pod's log folder.
pub fn log_path(container: &str, attempt: u32) -> String {
    format!("{container}/{attempt}.log")
}

/// What must be ready before a container's images are pulled.
pub struct Prepared {
    volumes: BTreeMap<String, Root>,
    cdi_devices: Vec<String>,
}

impl Prepared {
    /// Writes the pod's volumes and prepares its claims. `live`: some container of the pod runs.
    ///
    /// # Errors
    /// If the source of a volume is missing, a volume cannot be written, or a driver has not prepared a claim.
    pub async fn new(
        shared: &Arc<Shared>,
        pod: &Arc<Pod>,
        container: &Container,
        pod_ips: &[String],
        live: bool,
    ) -> Result<Self, MaterialError> {
        let volumes = shared.volumes.prepare(pod, pod_ips, live).await?;
        let mut cdi_devices = Vec::new();
        if crate::claims::has_claims(pod) {
            let request = Box::pin(shared.claims.give(pod, container, live));
            cdi_devices = shared.checkpoints.fresh_or_last(pod, Part::Devices(&container.name), request).await?;
        }
        Ok(Self { volumes, cdi_devices })
    }

    /// The part of a container's spec that names its image and those of its volumes.
    pub fn images(&self, container: &Container) -> ContainerSpec {
        ContainerSpec {
            name: container.name.clone(),
            image: container.image.clone().unwrap_or_default(),
            image_pull_policy: container.image_pull_policy.clone().unwrap_or_else(|| "IfNotPresent".into()),
            mounts: image_mounts(container, &self.volumes),
            ..ContainerSpec::default()
        }
    }
}

/// Gathers all that one start of a container needs. What the API does not give now is taken from the pod's checkpoint.
///
/// # Errors
/// If a ConfigMap, Secret or key that is not optional has never been found, or a mount is invalid.
pub async fn container_spec(
    shared: &Arc<Shared>,
    pod: &Arc<Pod>,
    container: &Container,
    pod_ips: &[String],
    attempt: u32,
    prepared: Prepared,
) -> Result<ContainerSpec, MaterialError> {
    let ContainerSpec { name, image, image_pull_policy, .. } = prepared.images(container);
    let Prepared { volumes, mut cdi_devices } = prepared;
    let mut env = Environment { shared, pod, container, pod_ips, volumes: &volumes }.variables(attempt).await?;
    let mut mounts = mounts(shared, pod, container, pod_ips, attempt, &volumes, &env).await?;
    let mut devices = devices(container, &volumes)?;
    let mut annotations = BTreeMap::new();
    // Before the API has listed the pods, any may still be here.
    let is_here = |uid: &str| !shared.knows_pods() || (shared.pod(uid).is_some() && !shared.has_ended(uid));
    for extra in shared.devices.give(pod, container, &is_here).await? {
        // The container's own variables take precedence.
        for (name, value) in extra.envs {
            env.entry(name).or_insert(value);
        }
        annotations.extend(extra.annotations);
        cdi_devices.extend(extra.cdi_devices.into_iter().map(|device| device.name));
        mounts.extend(extra.mounts.into_iter().map(|mount| Mount {
            host_path: mount.host_path.into(),
            container_path: mount.container_path,
            read_only: mount.read_only,
            ..Mount::default()
        }));
        devices.extend(extra.devices.into_iter().map(|device| Device {
            host_path: device.host_path.into(),
            container_path: device.container_path,
            permissions: device.permissions,
        }));
    }
    let budget = Budget::of_arguments();
    let expanded = |words: &Option<Vec<String>>| expand_words(words.as_deref().unwrap_or_default(), &env, &budget);
    let (command, args) = (expanded(&container.command)?, expanded(&container.args)?);
    if pod.spec.as_ref().and_then(|s| s.host_network) != Some(true) {
        // As the runtime sets it: it is not known to `$(HOSTNAME)`.
        let hostname = || PodNames::of(pod, &shared.config.cluster_domain).of_machine(pod);
        if !env.contains_key("HOSTNAME") {
            env.insert("HOSTNAME".into(), hostname()?);
        }
    }
    let (settings, spec) = (&shared.config.settings, pod.spec.clone().unwrap_or_default());
    let (security, limits) = (Security::of(pod, container), cgroups::limits_of(&spec, container));
    let mut groups = security.groups();
    for group in volumes.values().filter_map(|root| root.group) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    Ok(ContainerSpec {
        name,
        attempt,
        image,
        image_pull_policy,
        command,
        args,
        working_dir: container.working_dir.clone().unwrap_or_default(),
        mounts,
        devices,
        cdi_devices,
        annotations,
        tty: container.tty.unwrap_or(false),
        stdin: container.stdin.unwrap_or(false),
        stdin_once: container.stdin_once.unwrap_or(false),
        privileged: security.own.privileged.unwrap_or(false),
        read_only_root: security.own.read_only_root_filesystem.unwrap_or(false),
        run_as_user: security.run_as_user(),
        run_as_non_root: security.run_as_non_root(),
        run_as_group: security.run_as_group(),
        supplemental_groups: groups,
        strict_groups: security.has_strict_groups(),
        add_capabilities: security.capabilities(true),
        drop_capabilities: security.capabilities(false),
        no_new_privileges: security.own.allow_privilege_escalation == Some(false),
        seccomp: security.seccomp(&settings.kubelet_dir.join("seccomp"), shared.options.seccomp_default)?,
        app_armor: security.app_armor(),
        se_linux: security.se_linux(),
        unmasked: security.own.proc_mount.as_deref() == Some("Unmasked"),
        cpu_shares: limits.cpu_shares,
        cpu_quota_us: limits.cpu_quota_us,
        memory_limit_bytes: limits.memory_bytes,
        oom_score_adj: cgroups::oom_score_adj(pod, container, shared.config.capacity.memory_bytes),
        huge_page_limits_bytes: cgroups::huge_page_limits(&spec, container),
        log_path: log_path(&container.name, attempt),
        target_id: String::new(),
        env: env.into_iter().collect(),
    })
}

/// The handler of the pod's RuntimeClass; empty if the pod has none.
///
/// # Errors
/// If the class has never been found.
pub async fn runtime_handler(shared: &Shared, pod: &Pod) -> Result<String, MaterialError> {
    let Some(class) = runtime_class(pod) else { return Ok(String::new()) };
    shared.checkpoints.fresh_or_last(pod, Part::RuntimeHandler, Box::pin(handler_of(shared, class))).await
}

fn runtime_class(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.runtime_class_name.as_deref().filter(|class| !class.is_empty())
}

async fn handler_of(shared: &Shared, class: &str) -> Result<String, MaterialError> {
    let found = shared.client.resource::<RuntimeClass>().get_opt(class).await;
    let found = found.map_err(|error| MaterialError::Missing(format!("RuntimeClass \"{class}\": {error}")))?;
    found
        .map(|found| found.handler)
        .ok_or_else(|| MaterialError::Missing(format!("RuntimeClass \"{class}\" not found")))
}

/// Adds to a running pod's checkpoint what no start has put there: for containers whose turn has not come, and for pods that
/// a release without checkpoints has started. A call takes a short time, and leaves the rest to the next one.
pub async fn complete_checkpoint(shared: &Shared, pod: &Pod) {
    let _ = tokio::time::timeout(Duration::from_secs(CHECKPOINT_TURN_S_MAX), add_missing_parts(shared, pod)).await;
    if shared.checkpoints.is_full(pod.uid()) {
        let message = format!(
            "Some containers need a master to restart: the pod's checkpoint would have more than {CHECKPOINT_BYTES_MAX} bytes. \
             Give them large values as files, not as variables."
        );
        shared.events.warning(pod, "CheckpointTooLarge", message);
    }
}

async fn add_missing_parts(shared: &Shared, pod: &Pod) {
    let (checkpoints, uid) = (&shared.checkpoints, pod.uid());
    let Some(spec) = pod.spec.as_ref().filter(|_| !checkpoints.is_full(uid)) else { return };
    if let Some(class) = runtime_class(pod) {
        checkpoints.put_if_missing(uid, Part::RuntimeHandler, Box::pin(handler_of(shared, class))).await;
    }
    shared.volumes.complete_checkpoint(pod).await;
    crate::images::complete_checkpoint(shared, pod).await;
    let mut failures = 0;
    for container in spec.init_containers.iter().flatten().chain(&spec.containers) {
        if failures == CHECKPOINT_FAILURES_MAX || checkpoints.is_full(uid) {
            return;
        }
        let name = &container.name;
        let request = Box::pin(FromApi::request(shared, pod, container));
        failures += usize::from(!checkpoints.put_if_missing(uid, Part::Variables(name), request).await);
        if crate::claims::has_claims(pod) {
            let request = Box::pin(shared.claims.give(pod, container, true));
            checkpoints.put_if_missing(uid, Part::Devices(name), request).await;
        }
    }
}

pub fn required<T>(
    found: Option<T>,
    optional: Option<bool>,
    missing: impl FnOnce() -> String,
) -> Result<Option<T>, MaterialError> {
    match (found, optional) {
        (None, Some(true)) => Ok(None),
        (None, _) => Err(MaterialError::Missing(missing())),
        (found, _) => Ok(found),
    }
}
