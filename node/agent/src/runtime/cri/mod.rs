//! Containers of a CRI runtime (containerd), over its v1 gRPC contract. The runtime keeps everything; the
//! agent only has a cache that saves calls.
//!
//! Some runtimes (containerd 1.6) send no events, so the runtime is polled.

mod calls;
mod containers;
mod images;
mod machine;
mod messages;
mod mirrors;
mod observe;
mod sandboxes;
mod streaming;
mod users;
mod watcher;

/// The contract's messages, compiled from `proto/cri.proto`.
pub mod pb {
    #![allow(clippy::all, clippy::disallowed_types, missing_docs)]
    tonic::include_proto!("runtime.v1");
}

use std::{path::PathBuf, time::Duration};

use async_trait::async_trait;
use calls::{CALL, QUICK_CALL, error, gone_is_fine, ready};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelstone_env::Env;
use machine::Machine;
use pb::{image_service_client::ImageServiceClient, runtime_service_client::RuntimeServiceClient};
use tokio::sync::OnceCell;
use tonic::{Code, transport::Channel};
use watcher::StatusCache;

use super::{
    ContainerSpec, ExecOutput, Layers, Runtime, RuntimeError, SandboxSpec, SandboxState, StreamRequest, StreamServer,
};
use crate::{
    cgroups::{self, Driver, Limits, PodCgroup, Qos},
    constants::{CRI_ANSWER_BYTES_MAX, EXEC_BYTES_MAX},
    images::ImageStore,
    metrics::RuntimeCalls,
    socket,
};

pub struct CriOptions {
    pub socket: PathBuf,
    /// The node's name: marks what this agent started.
    pub node: String,
    /// Pods get cgroups below this one; empty: below the machine's.
    pub cgroup_parent: String,
    /// Counts only if the runtime does not say which one it has.
    pub cgroup_driver: Driver,
}

pub struct CriRuntime {
    env: Env,
    options: CriOptions,
    runtime: RuntimeServiceClient<Channel>,
    images: ImageServiceClient<Channel>,
    cache: StatusCache,
    calls: RuntimeCalls,
    /// `containerd://`, once it has said its name.
    scheme: OnceCell<String>,
    machine: OnceCell<Machine>,
    driver: OnceCell<Driver>,
    promised_users: users::Promised,
    pod_pids_max: Option<u32>,
}

/// The remains of an earlier start of the same sandbox or container.
enum Earlier {
    Nothing,
    /// A half-made one, which has been removed.
    Removed,
    /// A complete one: the agent did not hear of its success.
    Whole(String),
}

/// The runtime's own id, without the scheme.
fn bare(id: &str) -> &str {
    id.split_once("://").map_or(id, |(_, bare)| bare)
}

impl CriRuntime {
    /// Nothing is connected until the first call; a runtime that is down is connected to when it is up.
    pub fn new(env: Env, options: CriOptions) -> Self {
        let channel = socket::channel(&options.socket);
        Self {
            env,
            options,
            runtime: RuntimeServiceClient::new(channel.clone()).max_decoding_message_size(CRI_ANSWER_BYTES_MAX),
            images: ImageServiceClient::new(channel),
            cache: StatusCache::default(),
            calls: RuntimeCalls::default(),
            scheme: OnceCell::new(),
            machine: OnceCell::new(),
            driver: OnceCell::new(),
            promised_users: users::Promised::default(),
            pod_pids_max: None,
        }
    }

    /// Limits the processes and threads of each pod whose sandbox starts from now on.
    #[must_use]
    pub fn with_pod_pids_max(self, pod_pids_max: Option<u32>) -> Self {
        Self { pod_pids_max, ..self }
    }

    fn runtime(&self) -> RuntimeServiceClient<Channel> {
        self.runtime.clone()
    }

    async fn asked_version(&self) -> Result<pb::VersionResponse, RuntimeError> {
        self.call("version", QUICK_CALL, self.runtime().version(pb::VersionRequest { version: "v1".into() })).await
    }

    async fn scheme(&self) -> Result<&str, RuntimeError> {
        let asked = || async { Ok(format!("{}://", self.asked_version().await?.runtime_name)) };
        self.scheme.get_or_try_init(asked).await.map(String::as_str)
    }

    async fn image_status(&self, image: &str) -> Result<Option<pb::Image>, RuntimeError> {
        let image = Some(messages::image_spec(image, ""));
        let request = pb::ImageStatusRequest { image, verbose: false };
        Ok(self.call("image_status", QUICK_CALL, self.images.clone().image_status(request)).await?.image)
    }
}

#[async_trait]
impl Runtime for CriRuntime {
    fn collect(&self, scrape: &mut keelstone_metrics::Scrape) {
        self.calls.collect(scrape);
    }

    fn second_address(&self, sandbox: &str) -> Option<String> {
        self.cache.addresses(sandbox)?.1
    }

    fn name(&self) -> &'static str {
        "cri"
    }

    fn lacks(&self, pod: &Pod) -> Option<String> {
        self.lacking(pod)
    }

    fn has_recursive_read_only(&self) -> bool {
        self.machine.get().is_some_and(|machine| machine.features.recursive_read_only)
    }

    fn images(&self) -> Option<&dyn ImageStore> {
        Some(self)
    }

    fn node_cgroup(&self) -> &str {
        &self.options.cgroup_parent
    }

    async fn pods_cgroup(&self) -> Option<String> {
        Some(self.driver().await.ok()?.of_class(&self.options.cgroup_parent, Qos::Guaranteed))
    }

    async fn cgroup(&self, pod: &Pod) -> Result<Option<String>, RuntimeError> {
        let uid = pod.metadata.uid.as_deref().unwrap_or_default();
        Ok(Some(self.driver().await?.of_pod(&self.options.cgroup_parent, Qos::of(pod), uid)))
    }

    async fn limit_pods(&self, limits: &Limits) -> Result<(), RuntimeError> {
        let (driver, parent, limits) = (self.driver().await?, self.options.cgroup_parent.clone(), limits.clone());
        let set = self.change_cgroup("update", move || cgroups::set_pods(driver, &parent, &limits)).await;
        set.map_err(|error| RuntimeError::Failed(format!("the cgroup of all pods: {error}")))
    }

    async fn layers(&self) -> Result<Layers, RuntimeError> {
        let all = self.container_stats().await?;
        let layers = all.into_iter().filter_map(|stats| {
            let layer = stats.writable_layer.unwrap_or_default();
            let number = |value: Option<pb::UInt64Value>| value.map_or(0, |v| v.value);
            Some((stats.attributes?.id, (number(layer.used_bytes), number(layer.inodes_used))))
        });
        Ok(layers.collect())
    }

    async fn version(&self) -> Result<String, RuntimeError> {
        let version = self.asked_version().await?;
        let status =
            self.call("status", QUICK_CALL, self.runtime().status(pb::StatusRequest { verbose: false })).await?;
        ready(&status.status.unwrap_or_default().conditions)?;
        Ok(format!("{}://{}", version.runtime_name, version.runtime_version))
    }

    async fn observe(&self) -> Result<Vec<SandboxState>, RuntimeError> {
        self.sandbox_states().await
    }

    async fn start_sandbox(&self, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        self.start_sandbox_of(&Pod::default(), spec).await
    }

    async fn start_sandbox_of(&self, pod: &Pod, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        self.ensure_sandbox(pod, spec).await
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let request = pb::StopPodSandboxRequest { pod_sandbox_id: id.to_owned() };
        gone_is_fine(self.call("stop_podsandbox", CALL, self.runtime().stop_pod_sandbox(request)).await).map(drop)
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.remove_sandbox_with_cgroup(id).await
    }

    async fn start_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxSpec,
        spec: &ContainerSpec,
    ) -> Result<String, RuntimeError> {
        self.ensure_container(sandbox_id, sandbox, spec).await
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let timeout = i64::try_from(grace.as_secs()).unwrap_or(i64::MAX);
        let request = pb::StopContainerRequest { container_id: bare(id).to_owned(), timeout };
        gone_is_fine(
            self.call("stop_container", grace.saturating_add(CALL), self.runtime().stop_container(request)).await,
        )
        .map(drop)
    }

    async fn resize_pod(&self, pod: &Pod) -> Result<(), RuntimeError> {
        self.set_cgroup(pod.metadata.uid.as_deref().unwrap_or_default(), &PodCgroup::of(pod)).await
    }

    async fn resize_container(&self, id: &str, pod: &Pod, container: &Container) -> Result<(), RuntimeError> {
        self.update_resources(id, pod, container).await
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let request = pb::RemoveContainerRequest { container_id: bare(id).to_owned() };
        gone_is_fine(self.call("remove_container", CALL, self.runtime().remove_container(request)).await).map(drop)
    }

    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError> {
        let request = pb::ReopenContainerLogRequest { container_id: bare(id).to_owned() };
        self.call("reopen_container_log", QUICK_CALL, self.runtime().reopen_container_log(request)).await.map(drop)
    }

    async fn streams(&self, request: &StreamRequest) -> Result<StreamServer, RuntimeError> {
        self.prepared(request).await
    }

    async fn exec(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecOutput, RuntimeError> {
        let timeout = i64::try_from(limit.as_secs().max(1)).unwrap_or(i64::MAX);
        let request = pb::ExecSyncRequest { container_id: bare(id).to_owned(), cmd: command.to_vec(), timeout };
        let asked = tokio::time::timeout(
            limit.saturating_add(QUICK_CALL),
            self.counted("exec_sync", self.runtime().exec_sync(request)),
        )
        .await;
        let output = match asked {
            Err(_) => return Err(RuntimeError::Unavailable("no answer to a command".into())),
            Ok(Err(status)) if status.code() == Code::DeadlineExceeded => {
                return Err(RuntimeError::timed_out(command, limit));
            }
            Ok(answered) => answered.map_err(|status| error(&status))?.into_inner(),
        };
        let mut text = output.stdout;
        text.extend_from_slice(&output.stderr);
        text.truncate(EXEC_BYTES_MAX);
        Ok(ExecOutput { exit_code: output.exit_code, output: text })
    }
}
