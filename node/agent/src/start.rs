//! Starts a pod's sandbox and containers, and reports the reason when a start fails.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{Container, Pod};
use keelstone_client::{EventType, Object, ObjectRef};

use crate::{
    act::Hurry,
    constants::{
        IMAGE_BACKOFF_S_MAX, IMAGE_BACKOFF_S_MIN, OBJECT_BACKOFF_S_MAX, OBJECT_BACKOFF_S_MIN, SANDBOX_BACKOFF_S_MAX,
        SANDBOX_BACKOFF_S_MIN,
    },
    lifecycle, logs,
    materials::{self, MaterialError, Prepared},
    pod::{Failure, container, lock, own_grace_s, pause_s, target},
    runtime::{ContainerSpec, ContainerState, RuntimeError, SandboxSpec, SandboxState},
    statics::is_static,
    worker::{PodSnapshot, Worker, reference, running},
};

impl Worker {
    pub(crate) async fn start_sandbox(&self, pod: &Arc<Pod>, attempt: u32) -> Result<(), RuntimeError> {
        if attempt > 0 && lock(&self.memory).sandbox_failures == 0 {
            self.shared.events.normal(
                &**pod,
                "SandboxChanged",
                "Pod sandbox changed, it will be killed and re-created.",
            );
        }
        let started = match self.sandbox(pod, attempt).await {
            Ok(spec) => match self.shared.runtime.start_sandbox_of(pod, &spec).await {
                Err(error) if Box::pin(self.shared.images.fetch_sandbox_image(&self.shared, &error)).await => {
                    self.shared.runtime.start_sandbox_of(pod, &spec).await
                }
                started => started,
            },
            Err(error) => Err(error),
        };
        let mut memory = lock(&self.memory);
        match started {
            Ok(_) => {
                (memory.sandbox_error, memory.sandbox_failures) = (None, 0);
                Ok(())
            }
            Err(error) => {
                memory.sandbox_error = Some(error.to_string());
                memory.sandbox_failures = memory.sandbox_failures.saturating_add(1);
                let pause_s = pause_s(memory.sandbox_failures, SANDBOX_BACKOFF_S_MIN, SANDBOX_BACKOFF_S_MAX);
                memory.sandbox_retry_at_unix_s = self.shared.now_unix_s().saturating_add(pause_s);
                let said = format!("Failed to create pod sandbox: {error}");
                self.shared.events.warning(&**pod, "FailedCreatePodSandBox", said);
                Err(error)
            }
        }
    }

    async fn sandbox(&self, pod: &Pod, attempt: u32) -> Result<SandboxSpec, RuntimeError> {
        let refused = |error: MaterialError| RuntimeError::Refused(error.to_string());
        let spec = materials::sandbox_spec(&self.shared, pod, attempt).map_err(refused)?;
        Ok(SandboxSpec { handler: materials::runtime_handler(&self.shared, pod).await.map_err(refused)?, ..spec })
    }

    pub(crate) async fn start_container(
        &self,
        snapshot: &PodSnapshot,
        sandbox_id: &str,
        name: &str,
        attempt: u32,
        hurry: &Hurry,
    ) -> Result<(), RuntimeError> {
        let (shared, pod) = (&self.shared, &snapshot.pod);
        let Some(container) = container(pod, name) else { return Ok(()) };
        // On the heap: each caller up to the worker would else hold copies of this large future on its stack.
        let parts = Box::pin(self.parts(snapshot, sandbox_id, &container, attempt));
        let Some(parts) = hurry.unless(parts).await else { return Ok(()) };
        let (sandbox, spec) = match parts {
            Ok(parts) => parts,
            Err(StartError::Material(error @ MaterialError::AttachLimit)) => {
                self.fail(pod, Failure::new("VolumeAttachmentLimitExceeded", format!("Pod was rejected: {error}")));
                return Ok(());
            }
            Err(error) => return Err(self.not_started(pod, &container, attempt, &error)),
        };
        self.resize_pod(snapshot).await;
        if hurry.came() {
            return Ok(());
        }
        let hook = container.lifecycle.as_ref().and_then(|l| l.post_start.as_ref());
        lock(&self.memory).starting = hook.map(|_| name.to_owned());
        // From here on the start is not cancelled: a container that starts unnoticed might run beside the
        // pod's replacement.
        let started = shared.runtime.start_container(sandbox_id, &sandbox, &spec).await;
        // Hollow nodes start pods by the thousand, and create nothing.
        if shared.runtime.has_files() && matches!(started, Ok(_) | Err(RuntimeError::Failed(_))) {
            shared.events.event(&reference(pod, name), EventType::Normal, "Created", "Container created");
        }
        let id = match started {
            Ok(id) => id,
            Err(error) => return Err(self.not_started(pod, &container, attempt, &StartError::Runtime(error))),
        };
        {
            let mut memory = lock(&self.memory);
            if let Some(remembered) = memory.containers.get_mut(name) {
                (remembered.start_error, remembered.start_failures) = (None, 0);
            }
            if let Some(allocation) = &mut memory.allocation {
                allocation.actuate(&id, pod, &container);
            }
        }
        logs::link(shared, pod, name, &id, sandbox.log_dir.join(&spec.log_path)).await;
        shared.events.event(&reference(pod, name), EventType::Normal, "Started", "Container started");
        if hurry.unless(lifecycle::post_start(shared, pod, &container, &id)).await == Some(false) {
            self.stop_container(snapshot, &id, name, own_grace_s(pod), "FailedPostStartHook", hurry).await?;
        }
        lock(&self.memory).starting = None;
        Ok(())
    }

    /// Prepares the specs that a start needs, and the image. It may take long, and can be cancelled at any moment.
    async fn parts(
        &self,
        snapshot: &PodSnapshot,
        sandbox_id: &str,
        container: &Container,
        attempt: u32,
    ) -> Result<(SandboxSpec, ContainerSpec), StartError> {
        let (shared, pod, sandboxes) = (&self.shared, &snapshot.pod, &snapshot.sandboxes);
        let pod_ips = shared.addresses_of(sandboxes.iter().find(|s| s.id == sandbox_id));
        let live = sandboxes.iter().flat_map(|s| &s.containers).any(ContainerState::is_running);
        // In a kubelet's order, which decides the reason that a container with several faults reports.
        let prepared = Prepared::new(shared, pod, container, &pod_ips, live).await?;
        let sandbox = materials::sandbox_spec(shared, pod, 0)?;
        shared.images.fetch(shared, pod, &sandbox, &prepared.images(container)).await?;
        let mut spec = materials::container_spec(shared, pod, container, &pod_ips, attempt, prepared).await?;
        if let Some(target) = target(pod, &container.name) {
            let running = running(sandboxes, target);
            let missing = || MaterialError::Missing(format!("unable to find target container {target}"));
            spec.target_id.clone_from(&running.ok_or_else(missing)?.id);
        }
        if shared.runtime.has_files() {
            // The log of the run before this one is kept.
            let dir = sandbox.log_dir.join(&container.name);
            shared.env.offload(move || logs::forget_runs(&dir, attempt.saturating_sub(1))).await;
        }
        self.await_policies(snapshot, sandbox_id, &pod_ips).await?;
        if spec.image_pull_policy == "Always" {
            // The image has just been pulled.
            spec.image_pull_policy = "IfNotPresent".into();
        }
        Ok((sandbox, spec))
    }

    /// Holds back the first container of a sandbox until the pod's network policies are in force. Later ones find the rules
    /// there, and must restart without masters too.
    async fn await_policies(
        &self,
        snapshot: &PodSnapshot,
        sandbox_id: &str,
        pod_ips: &[String],
    ) -> Result<(), StartError> {
        let Some(gate) = &self.shared.config.settings.network_gate else { return Ok(()) };
        // Empty on the host's network, to which no rules apply.
        let addresses: Vec<_> = pod_ips.iter().filter_map(|ip| ip.parse().ok()).collect();
        let is_used = |sandbox: &SandboxState| !sandbox.containers.is_empty();
        if addresses.is_empty() || snapshot.sandboxes.iter().any(|sandbox| sandbox.id == sandbox_id && is_used(sandbox))
        {
            return Ok(());
        }
        // After a restart of the machine the runtime may remember nothing.
        let phase = snapshot.pod.status.as_ref().and_then(|status| status.phase.as_deref());
        let has_run = snapshot.sandboxes.iter().any(is_used) || phase == Some("Running");
        gate.admit(&snapshot.pod, &addresses, !has_run && !is_static(&snapshot.pod)).await.map_err(StartError::Policies)
    }

    /// Records why a container could not be started, with an event, and sets the back-off for the retry.
    fn not_started(&self, pod: &Pod, container: &Container, attempt: u32, error: &StartError) -> RuntimeError {
        let name = container.name.as_str();
        let (reason, event, message) = error.told(name);
        let mut memory = lock(&self.memory);
        let mut runs = memory.seen.iter().flatten().flat_map(|sandbox| &sandbox.containers);
        // A poll may have seen the failed start as a run that has ended. Then the back-off of restarts is set already.
        if !runs.any(|run| run.name == name && run.attempt == attempt && run.exit_code().is_some()) {
            let remembered = memory.containers.entry(name.to_owned()).or_default();
            remembered.start_failures = remembered.start_failures.saturating_add(1);
            // The first failure is reported as such; later ones as the back-off that they cause.
            let reason = match (reason, remembered.start_failures) {
                ("ErrImagePull", 2..) => "ImagePullBackOff",
                (reason, _) => reason,
            };
            // As with a kubelet, only the event has this prefix.
            let cause = message.strip_prefix("Error: ").unwrap_or(&message);
            remembered.start_error = Some((reason.to_owned(), cause.to_owned()));
            let pause_s = error.pause_s(remembered.start_failures);
            remembered.retry_at_unix_s = self.shared.now_unix_s().saturating_add(pause_s);
            remembered.image = container.image.clone().unwrap_or_default();
        }
        drop(memory);
        // Volumes, claims and policies are the pod's, whichever container waits for them.
        let about = if reason == "ContainerCreating" { ObjectRef::of(pod) } else { reference(pod, name) };
        self.shared.events.event(&about, EventType::Warning, event, message.clone());
        if reason == "ErrImageNeverPull" {
            self.shared.events.event(&about, EventType::Warning, "Failed", format!("Error: {reason}"));
        }
        if let StartError::Runtime(RuntimeError::Image { image, reason: "ErrImagePull", .. }) = error {
            let said = format!("Back-off pulling image \"{image}\"");
            self.shared.events.event(&reference(pod, name), EventType::Normal, "BackOff", said);
        }
        tracing::debug!(pod = %pod.key(), container = name, %message, "container not started");
        RuntimeError::Failed(message)
    }
}

#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error(transparent)]
    Material(#[from] MaterialError),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error("{0}")]
    Policies(String),
}

impl StartError {
    /// The container's waiting reason, the event's reason, the message.
    fn told(&self, name: &str) -> (&'static str, &'static str, String) {
        match self {
            Self::Material(error @ MaterialError::Volume { .. }) => {
                ("ContainerCreating", "FailedMount", error.to_string())
            }
            Self::Material(error @ MaterialError::Claims(_)) => {
                ("ContainerCreating", "FailedPrepareDynamicResources", error.to_string())
            }
            Self::Policies(why) => ("ContainerCreating", "NetworkPolicyNotEnforced", why.clone()),
            Self::Material(error) => ("CreateContainerConfigError", "Failed", format!("Error: {error}")),
            Self::Runtime(RuntimeError::Image { image, reason: reason @ "ErrImageNeverPull", .. }) => {
                let message = format!("Container image \"{image}\" is not present with pull policy of Never");
                (reason, reason, message)
            }
            Self::Runtime(RuntimeError::Image { reason: reason @ "CreateContainerConfigError", said, .. }) => {
                (reason, "Failed", format!("Error: {said}"))
            }
            Self::Runtime(RuntimeError::Image { image, reason, said }) => {
                (reason, "Failed", format!("Failed to pull image \"{image}\": {said}"))
            }
            Self::Runtime(RuntimeError::Refused(said)) => {
                ("CreateContainerError", "Failed", format!("Error: failed to create container \"{name}\": {said}"))
            }
            Self::Runtime(error) => {
                ("RunContainerError", "Failed", format!("Error: failed to start container \"{name}\": {error}"))
            }
        }
    }

    fn pause_s(&self, failures: u32) -> i64 {
        match self {
            Self::Material(_) | Self::Policies(_) => pause_s(failures, OBJECT_BACKOFF_S_MIN, OBJECT_BACKOFF_S_MAX),
            Self::Runtime(_) => pause_s(failures, IMAGE_BACKOFF_S_MIN, IMAGE_BACKOFF_S_MAX),
        }
    }
}
