//! Containers of a CRI runtime (containerd), over its v1 gRPC contract. The runtime keeps everything; the
//! agent only has a cache that saves calls.
//!
//! Some runtimes (containerd 1.6) send no events, so the runtime is polled.

mod images;
mod machine;
mod messages;
mod streaming;
mod users;
mod watcher;

/// The contract's messages, compiled from `proto/cri.proto`.
pub mod pb {
    #![allow(clippy::all, clippy::disallowed_types, missing_docs)]
    tonic::include_proto!("runtime.v1");
}

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelstone_env::Env;
use machine::Machine;
use messages::ImageUser;
use pb::{image_service_client::ImageServiceClient, runtime_service_client::RuntimeServiceClient};
use tokio::sync::OnceCell;
use tonic::{transport::Channel, Code, Response, Status};
use watcher::{ContainerKey, StatusCache};

use super::{
    ContainerSpec, ContainerState, ExecOutput, Layers, PodIdentity, Runtime, RuntimeError, SandboxSpec, SandboxState,
    StreamRequest, StreamServer,
};
use crate::{
    cgroups::{self, Driver, Limits, PodCgroup, Qos},
    constants::{CRI_ANSWER_BYTES_MAX, CRI_CALL_S_MAX, CRI_QUICK_CALL_S_MAX, EXEC_BYTES_MAX},
    images::{ImageName, ImageStore},
    metrics::RuntimeCalls,
    socket,
};

const QUICK_CALL: Duration = Duration::from_secs(CRI_QUICK_CALL_S_MAX);
const CALL: Duration = Duration::from_secs(CRI_CALL_S_MAX);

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
}

/// The remains of an earlier start of the same sandbox or container.
enum Earlier {
    Nothing,
    /// A half-made one, which has been removed.
    Removed,
    /// A complete one: the agent did not hear of its success.
    Whole(String),
}

fn error(status: &Status) -> RuntimeError {
    let said = status.message().to_owned();
    // With a cause, it was made on this side: there was no answer.
    if let Some(cause) = std::error::Error::source(status) {
        let mut causes = vec![said, cause.to_string()];
        let mut next = cause.source();
        while let Some(cause) = next {
            causes.push(cause.to_string());
            next = cause.source();
        }
        causes.dedup();
        return RuntimeError::Unavailable(causes.join(": "));
    }
    match status.code() {
        Code::NotFound => RuntimeError::NotFound(said),
        Code::Unavailable | Code::DeadlineExceeded => RuntimeError::Unavailable(said),
        // containerd has no code for it. It answers so until it has read its sandboxes.
        Code::Unknown if said.ends_with("not initialized yet") => {
            RuntimeError::Unavailable(RuntimeError::STARTING.into())
        }
        _ => RuntimeError::Failed(said),
    }
}

/// A sandbox or container that is not there need not be ended.
fn gone_is_fine<T: Default>(result: Result<T, RuntimeError>) -> Result<T, RuntimeError> {
    match result {
        Err(RuntimeError::NotFound(_)) => Ok(T::default()),
        other => other,
    }
}

/// Treats any failure of a list as "unavailable": some runtimes return errors of their own while they start.
fn listed<T>(answer: Result<T, RuntimeError>) -> Result<T, RuntimeError> {
    answer.map_err(|error| match error {
        RuntimeError::Failed(said) => RuntimeError::Unavailable(said),
        error => error,
    })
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
        }
    }

    /// Awaits a CRI call with the time-out `limit`.
    async fn call<T>(
        &self,
        operation: &'static str,
        limit: Duration,
        answer: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, RuntimeError> {
        let answer = async {
            match tokio::time::timeout(limit, answer).await {
                Ok(Ok(response)) => Ok(response.into_inner()),
                Ok(Err(status)) => Err(error(&status)),
                Err(_) => Err(RuntimeError::Unavailable(format!("no answer within {} s", limit.as_secs()))),
            }
        };
        self.counted(operation, answer).await
    }

    /// Counts a CRI call under the kubelet's name for the operation.
    async fn counted<T, E>(&self, operation: &'static str, call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let begun = self.env.now();
        let answer = call.await;
        self.calls.record(operation, self.env.now() - begun, answer.is_err());
        answer
    }

    async fn change_cgroup<T: Send + 'static>(
        &self,
        operation: &'static str,
        change: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let begun = self.env.now();
        let outcome = self.env.offload(change).await;
        self.calls.cgroups.observe([operation], self.env.now() - begun);
        outcome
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

    async fn list_sandboxes(&self, labels: BTreeMap<String, String>) -> Result<Vec<pb::PodSandbox>, RuntimeError> {
        let filter = pb::PodSandboxFilter { id: String::new(), label_selector: labels };
        let request = pb::ListPodSandboxRequest { filter: Some(filter) };
        Ok(listed(self.call("list_podsandbox", QUICK_CALL, self.runtime().list_pod_sandbox(request)).await)?.items)
    }

    async fn list_containers(&self, sandbox: &str) -> Result<Vec<pb::Container>, RuntimeError> {
        let filter = pb::ContainerFilter { pod_sandbox_id: sandbox.to_owned(), ..Default::default() };
        let request = pb::ListContainersRequest { filter: Some(filter) };
        Ok(listed(self.call("list_containers", QUICK_CALL, self.runtime().list_containers(request)).await)?.containers)
    }

    async fn sandbox_status(&self, id: &str) -> Result<pb::PodSandboxStatus, RuntimeError> {
        let request = pb::PodSandboxStatusRequest { pod_sandbox_id: id.to_owned(), verbose: false };
        Ok(self
            .call("podsandbox_status", QUICK_CALL, self.runtime().pod_sandbox_status(request))
            .await?
            .status
            .unwrap_or_default())
    }

    async fn address(&self, id: &str) -> Result<String, RuntimeError> {
        if let Some((address, _)) = self.cache.addresses(id) {
            return Ok(address);
        }
        let pb::PodSandboxNetworkStatus { ip, additional_ips } =
            self.sandbox_status(id).await?.network.unwrap_or_default();
        let second =
            additional_ips.into_iter().map(|other| other.ip).find(|other| other.contains(':') != ip.contains(':'));
        self.cache.keep_addresses(id, &ip, second);
        Ok(ip)
    }

    /// The details of a listed container; `None` if it is gone, or was a leftover that has been removed.
    async fn details(&self, listed: &pb::Container) -> Result<Option<ContainerState>, RuntimeError> {
        if let Some(details) = self.cache.details(&listed.id, listed.state) {
            return Ok(Some(details));
        }
        let metadata = listed.metadata.clone().unwrap_or_default();
        let key: ContainerKey = (listed.pod_sandbox_id.clone(), metadata.name, metadata.attempt);
        // Asked before the status: a start that has ended by now has left the state `created` behind.
        let starting = self.cache.is_starting(&key);
        let request = pb::ContainerStatusRequest { container_id: listed.id.clone(), verbose: false };
        let status = match self.call("container_status", QUICK_CALL, self.runtime().container_status(request)).await {
            Err(RuntimeError::NotFound(_)) => return Ok(None),
            answered => answered?.status.unwrap_or_default(),
        };
        let scheme = self.scheme().await?;
        let state = watcher::container_state(scheme, status);
        if state.phase == super::ContainerPhase::Created && !starting {
            tracing::info!(container = %state.id, name = %state.name, "a container that was never started is removed");
            self.remove_container(&listed.id).await?;
            return Ok(None);
        }
        self.cache.keep_details(&listed.id, listed.state, &state, self.now_unix_ns());
        Ok(Some(state))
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

    fn now_unix_ns(&self) -> i64 {
        let since = self.env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
    }

    async fn run_sandbox(&self, config: &pb::PodSandboxConfig, handler: &str) -> Result<String, RuntimeError> {
        let request = pb::RunPodSandboxRequest { config: Some(config.clone()), runtime_handler: handler.to_owned() };
        Ok(self.call("run_podsandbox", CALL, self.runtime().run_pod_sandbox(request)).await?.pod_sandbox_id)
    }

    /// The earlier sandbox that may hold the name of the one that did not start. Runtimes report a name conflict in
    /// different words, so the sandbox is looked for.
    async fn earlier_sandbox(&self, spec: &SandboxSpec) -> Result<Earlier, RuntimeError> {
        let mut found = Earlier::Nothing;
        let labels = BTreeMap::from([(messages::POD_UID.to_owned(), spec.pod.uid.clone())]);
        for left in self.list_sandboxes(labels).await? {
            if left.metadata.as_ref().is_some_and(|m| m.attempt == spec.attempt) {
                if left.state == pb::PodSandboxState::SandboxReady as i32 {
                    return Ok(Earlier::Whole(left.id));
                }
                self.remove_sandbox_alone(&left.id).await?;
                found = Earlier::Removed;
            }
        }
        Ok(found)
    }

    /// Removes a sandbox, and leaves its pod's cgroup.
    async fn remove_sandbox_alone(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_sandbox(id).await?;
        let request = pb::RemovePodSandboxRequest { pod_sandbox_id: id.to_owned() };
        gone_is_fine(self.call("remove_podsandbox", CALL, self.runtime().remove_pod_sandbox(request)).await).map(drop)
    }

    async fn image_status(&self, image: &str) -> Result<Option<pb::Image>, RuntimeError> {
        let image = Some(messages::image_spec(image, ""));
        let request = pb::ImageStatusRequest { image, verbose: false };
        Ok(self.call("image_status", QUICK_CALL, self.images.clone().image_status(request)).await?.image)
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

    async fn sandbox_config(
        &self,
        spec: &SandboxSpec,
        first_user: Option<u32>,
    ) -> Result<pb::PodSandboxConfig, RuntimeError> {
        let cgroup = self.driver().await?.of_pod(&self.options.cgroup_parent, spec.cgroup.class, &spec.pod.uid);
        Ok(messages::sandbox(spec, &self.options.node, &cgroup, first_user))
    }

    /// Sets what the pod as a whole may use. Its containers have their own limits, so it runs without too.
    async fn set_cgroup(&self, uid: &str, cgroup: &PodCgroup) -> Result<(), RuntimeError> {
        let (driver, parent) = (self.driver().await?, self.options.cgroup_parent.clone());
        let (pod, cgroup) = (uid.to_owned(), cgroup.clone());
        let set = self.change_cgroup("update", move || cgroups::set(driver, &parent, &pod, &cgroup)).await;
        set.map_err(|error| RuntimeError::Failed(format!("the cgroup of pod {uid}: {error}")))
    }

    /// The runtime leaves a pod's own cgroup behind: it belongs to the agent.
    async fn remove_cgroup(&self, uid: &str) -> Result<(), RuntimeError> {
        let (driver, parent, uid) = (self.driver().await?, self.options.cgroup_parent.clone(), uid.to_owned());
        if !uid.is_empty() {
            self.change_cgroup("destroy", move || cgroups::remove(driver, &parent, &uid)).await;
        }
        Ok(())
    }

    /// The current working set of a running container.
    async fn memory_used_bytes(&self, id: &str) -> Result<u64, RuntimeError> {
        let all = self
            .call(
                "list_container_stats",
                QUICK_CALL,
                self.runtime().list_container_stats(pb::ListContainerStatsRequest {}),
            )
            .await?
            .stats;
        let own = all.into_iter().find(|s| s.attributes.as_ref().is_some_and(|a| a.id == bare(id)));
        Ok(own.and_then(|s| s.memory?.working_set_bytes).map_or(0, |bytes| bytes.value))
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
        let all = self
            .call(
                "list_container_stats",
                QUICK_CALL,
                self.runtime().list_container_stats(pb::ListContainerStatsRequest {}),
            )
            .await?
            .stats;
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
        // Pods are admitted after the first poll: by then it is known what the runtime lacks.
        self.machine().await?;
        let sandboxes = self.list_sandboxes(messages::own(&self.options.node)).await?;
        // All containers: a filter by sandbox would be a call for each.
        let listed = self.list_containers("").await?;
        let ids: BTreeSet<&str> = sandboxes.iter().map(|s| s.id.as_str()).collect();
        let containers: BTreeSet<&str> = listed.iter().map(|c| c.id.as_str()).collect();
        self.cache.retain(&ids, &containers);
        let mut by_sandbox: BTreeMap<&str, Vec<ContainerState>> = BTreeMap::new();
        let scheme = self.scheme().await?;
        let mut answers = true;
        for container in listed.iter().filter(|c| ids.contains(c.pod_sandbox_id.as_str())) {
            let details = match answers {
                true => self.details(container).await,
                false => Err(RuntimeError::Unavailable("not asked".into())),
            };
            // One container about which the runtime cannot speak hides no other.
            let state = details.unwrap_or_else(|error| {
                tracing::debug!(container = %container.id, %error, "no details of a container");
                answers &= !matches!(error, RuntimeError::Unavailable(_));
                Some(watcher::listed_state(scheme, container))
            });
            by_sandbox.entry(&container.pod_sandbox_id).or_default().extend(state);
        }
        let mut seen = Vec::new();
        for sandbox in &sandboxes {
            let metadata = sandbox.metadata.clone().unwrap_or_default();
            let ready = sandbox.state == pb::PodSandboxState::SandboxReady as i32;
            let ip = match ready {
                true => match gone_is_fine(self.address(&sandbox.id).await) {
                    Err(error @ RuntimeError::Unavailable(_)) => return Err(error),
                    answered => answered.unwrap_or_default(),
                },
                false => String::new(),
            };
            let mut containers = by_sandbox.remove(sandbox.id.as_str()).unwrap_or_default();
            containers.sort_by(|a, b| (&a.name, a.attempt).cmp(&(&b.name, b.attempt)));
            seen.push(SandboxState {
                id: sandbox.id.clone(),
                pod: PodIdentity { uid: metadata.uid, namespace: metadata.namespace, name: metadata.name },
                attempt: metadata.attempt,
                ready,
                ip,
                created_unix_ns: sandbox.created_at,
                containers,
            });
        }
        seen.sort_by(|a, b| (&a.pod, a.attempt).cmp(&(&b.pod, b.attempt)));
        Ok(seen)
    }

    async fn start_sandbox(&self, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        self.start_sandbox_of(&Pod::default(), spec).await
    }

    async fn start_sandbox_of(&self, pod: &Pod, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        let (env, log_dir) = (self.env.clone(), spec.log_dir.clone());
        let made = self.env.offload(move || env.disk().create_dir_all(&log_dir)).await;
        made.map_err(|e| RuntimeError::Failed(format!("log folder: {e}")))?;
        let first_user = self.promise_users(spec).await?;
        let mut config = self.sandbox_config(spec, first_user).await?;
        if let (Some(linux), Some(pod)) = (&mut config.linux, &pod.spec) {
            linux.resources = Some(messages::resources(&cgroups::of_containers(pod)));
            linux.overhead = Some(cgroups::of_overhead(pod).as_ref().map(messages::resources).unwrap_or_default());
        }
        if let Err(error) = self.set_cgroup(&spec.pod.uid, &spec.cgroup).await {
            tracing::warn!(%error, "a pod has no limits as a whole");
        }
        let id = match self.run_sandbox(&config, &spec.handler).await {
            Err(error @ RuntimeError::Failed(_)) => match self.earlier_sandbox(spec).await? {
                Earlier::Whole(id) => id,
                Earlier::Removed => self.run_sandbox(&config, &spec.handler).await?,
                Earlier::Nothing => return Err(error),
            },
            answered => answered?,
        };
        self.users_are_listed(spec).await;
        Ok(id)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let request = pb::StopPodSandboxRequest { pod_sandbox_id: id.to_owned() };
        gone_is_fine(self.call("stop_podsandbox", CALL, self.runtime().stop_pod_sandbox(request)).await).map(drop)
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let uid = gone_is_fine(self.sandbox_status(id).await)?.metadata.unwrap_or_default().uid;
        let mut of_pod = messages::own(&self.options.node);
        of_pod.insert(messages::POD_UID.to_owned(), uid.clone());
        // All sandboxes of a pod share its cgroup, and systemd ends what runs in a slice that is removed.
        let is_last = self.list_sandboxes(of_pod).await?.iter().all(|sandbox| sandbox.id == id);
        self.remove_sandbox_alone(id).await?;
        match is_last {
            true => self.remove_cgroup(&uid).await,
            false => Ok(()),
        }
    }

    async fn start_container(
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
            made.map_err(|e| RuntimeError::Failed(format!("log folder: {e}")))?;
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
                tracing::debug!(container = %id, %left, "a container that did not start is still there");
            }
            return Err(error);
        }
        Ok(format!("{}{id}", self.scheme().await?))
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let timeout = i64::try_from(grace.as_secs()).unwrap_or(i64::MAX);
        let request = pb::StopContainerRequest { container_id: bare(id).to_owned(), timeout };
        gone_is_fine(
            self.call("stop_container", grace.saturating_add(CALL), self.runtime().stop_container(request)).await,
        )
        .map(drop)
    }

    async fn resize_container(&self, id: &str, pod: &Pod, container: &Container) -> Result<(), RuntimeError> {
        let limits = cgroups::limits_of(&pod.spec.clone().unwrap_or_default(), container);
        let used = self.memory_used_bytes(id).await?;
        if limits.memory_bytes > 0 && used >= u64::try_from(limits.memory_bytes).unwrap_or(0) {
            let said = format!(
                "attempting to set container {:?} memory limit ({}) below current usage ({used})",
                container.name, limits.memory_bytes
            );
            return Err(RuntimeError::Refused(said));
        }
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        // A pod has to grow before its containers, and cannot shrink before them.
        let grown = self.set_cgroup(&uid, &PodCgroup::of(pod)).await;
        let linux = Some(messages::resources(&limits));
        let request = pb::UpdateContainerResourcesRequest { container_id: bare(id).to_owned(), linux };
        self.call("update_container", CALL, self.runtime().update_container_resources(request)).await?;
        match grown {
            Ok(()) => Ok(()),
            Err(_) => self.set_cgroup(&uid, &PodCgroup::of(pod)).await,
        }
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

/// Fails with the first of the runtime's conditions that keeps the node from being ready.
fn ready(conditions: &[pb::RuntimeCondition]) -> Result<(), RuntimeError> {
    let Some(unmet) = conditions.iter().find(|c| !c.status && c.r#type.ends_with("Ready")) else { return Ok(()) };
    let pb::RuntimeCondition { r#type: kind, reason, message, .. } = unmet;
    Err(match kind.as_str() {
        "NetworkReady" => RuntimeError::Failed(format!(
            "{}: {kind}=false reason:{reason} message:{message}",
            RuntimeError::NO_NETWORK
        )),
        _ => RuntimeError::Unavailable(format!("{kind} is false: {message}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtime_without_a_cni_plugin_is_not_called_down() {
        let unmet = |kind: &str| {
            let (reason, message) = ("NetworkPluginNotReady".into(), "no plugin".into());
            ready(&[pb::RuntimeCondition { r#type: kind.into(), status: false, reason, message }])
        };
        assert_eq!(
            unmet("NetworkReady").unwrap_err().node_message(),
            "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:no plugin"
        );
        assert!(unmet("RuntimeReady").unwrap_err().node_message().starts_with("container runtime is down: "));
        assert!(unmet("ContainerdHasNoDeprecationWarnings").is_ok());
    }

    #[test]
    fn a_starting_containerd_is_told_from_one_that_fails_or_is_down() {
        let starting = error(&Status::unknown("server is not initialized yet"));
        assert!(starting.is_starting() && matches!(starting, RuntimeError::Unavailable(_)));
        assert!(listed::<()>(Err(starting)).unwrap_err().is_starting());
        for other in [Status::unknown("cni plugin not initialized"), Status::unavailable("connection refused")] {
            assert!(!error(&other).is_starting(), "{other}");
        }
    }
}
