//! Starts and resizes containers.

use std::path::Path;

use k8s_openapi::api::core::v1::{Container, Pod};

use super::{
    CriRuntime, Earlier, bare,
    calls::{CALL, QUICK_CALL},
    messages::{self, ImageUser},
    pb,
};
use crate::{
    cgroups,
    images::ImageName,
    runtime::{ContainerSpec, Runtime, RuntimeError, SandboxSpec},
};

impl CriRuntime {
    pub(super) async fn ensure_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxSpec,
        spec: &ContainerSpec,
    ) -> Result<String, RuntimeError> {
        let first_user = self.users_of(sandbox_id, sandbox).await?;
        let sandbox_config = self.sandbox_config(sandbox, first_user).await?;
        let name = ImageName::parse(&spec.image).map_or_else(|| spec.image.clone(), |name| name.tagged);
        let missing = || RuntimeError::Image {
            image: spec.image.clone(),
            reason: "ErrImagePull",
            said: "it is not on the node".into(),
        };
        let image = self.image_status(&name).await?.ok_or_else(missing)?;
        let user = ImageUser { uid: image.uid.map(|u| u.value), name: image.username };
        if let Some(said) = user.non_root_violation(spec) {
            return Err(RuntimeError::Image { image: spec.image.clone(), reason: "CreateContainerConfigError", said });
        }
        if let Some(folder) = sandbox.log_dir.join(&spec.log_path).parent().map(Path::to_owned) {
            let env = self.env.clone();
            let made = self.env.offload(move || env.disk().create_dir_all(&folder)).await;
            made.map_err(|e| RuntimeError::Failed(format!("log directory: {e}")))?;
        }
        let _starting = self.cache.starting((sandbox_id.to_owned(), spec.name.clone(), spec.attempt));
        let request = pb::CreateContainerRequest {
            pod_sandbox_id: sandbox_id.to_owned(),
            config: Some(messages::container(sandbox, spec, &image.id, &user, self.machine().await?, first_user)),
            sandbox_config: Some(sandbox_config),
        };
        let id = match self.create_container(request.clone()).await {
            Err(error @ RuntimeError::Refused(_)) => match self.earlier_container(sandbox_id, spec).await? {
                Earlier::Whole(id) => return Ok(format!("{}{id}", self.scheme().await?)),
                Earlier::Removed => self.create_container(request).await?,
                Earlier::Nothing => return Err(error),
            },
            answered => answered?,
        };
        let start = pb::StartContainerRequest { container_id: id.clone() };
        if let Err(error) = self.call("start_container", CALL, self.runtime().start_container(start)).await {
            // A start that the runtime has tried is a run that has ended: the restart policy decides what follows.
            if !matches!(error, RuntimeError::Unavailable(_)) && self.has_exited(&id).await {
                return Err(error);
            }
            // It would hold its name, and look as if it were about to start.
            if let Err(left) = self.remove_container(&id).await {
                tracing::debug!(container = %id, %left, "failed to remove a container that did not start");
            }
            return Err(error);
        }
        Ok(format!("{}{id}", self.scheme().await?))
    }

    async fn create_container(&self, request: pb::CreateContainerRequest) -> Result<String, RuntimeError> {
        match self.call("create_container", CALL, self.runtime().create_container(request)).await {
            Err(RuntimeError::Failed(said)) => Err(RuntimeError::Refused(said)),
            answered => Ok(answered?.container_id),
        }
    }

    /// The earlier container that may hold the name of the one that was not made. A container that never ran is
    /// removed.
    async fn earlier_container(&self, sandbox: &str, spec: &ContainerSpec) -> Result<Earlier, RuntimeError> {
        let mut found = Earlier::Nothing;
        for left in self.list_containers(sandbox).await? {
            if left.metadata.as_ref().is_some_and(|m| m.name == spec.name && m.attempt == spec.attempt) {
                if matches!(left.state(), pb::ContainerState::ContainerRunning | pb::ContainerState::ContainerExited) {
                    return Ok(Earlier::Whole(left.id));
                }
                self.remove_container(&left.id).await?;
                found = Earlier::Removed;
            }
        }
        Ok(found)
    }

    async fn has_exited(&self, id: &str) -> bool {
        let request = pb::ContainerStatusRequest { container_id: id.to_owned(), verbose: false };
        let status = self
            .call("container_status", QUICK_CALL, self.runtime().container_status(request))
            .await
            .ok()
            .and_then(|a| a.status);
        status.is_some_and(|status| status.state() == pb::ContainerState::ContainerExited)
    }

    pub(super) async fn update_resources(
        &self,
        id: &str,
        pod: &Pod,
        container: &Container,
    ) -> Result<(), RuntimeError> {
        let limits = cgroups::limits_of(&pod.spec.clone().unwrap_or_default(), container);
        let used = self.memory_used_bytes(id).await?;
        if limits.memory_bytes > 0 && used >= u64::try_from(limits.memory_bytes).unwrap_or(0) {
            let said = format!(
                "attempting to set container {:?} memory limit ({}) below current usage ({used})",
                container.name, limits.memory_bytes
            );
            return Err(RuntimeError::Refused(said));
        }
        // A pod has to grow before its containers, and cannot shrink before them.
        let grown = self.resize_pod(pod).await;
        let linux = Some(messages::resources(&limits));
        let request = pb::UpdateContainerResourcesRequest { container_id: bare(id).to_owned(), linux };
        self.call("update_container", CALL, self.runtime().update_container_resources(request)).await?;
        match grown {
            Ok(()) => Ok(()),
            Err(_) => self.resize_pod(pod).await,
        }
    }

    /// The current working set of a running container.
    async fn memory_used_bytes(&self, id: &str) -> Result<u64, RuntimeError> {
        let all = self.container_stats().await?;
        let own = all.into_iter().find(|s| s.attributes.as_ref().is_some_and(|a| a.id == bare(id)));
        Ok(own.and_then(|s| s.memory?.working_set_bytes).map_or(0, |bytes| bytes.value))
    }
}
