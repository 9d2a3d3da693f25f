//! The agent's interface to a container runtime. The runtime keeps its containers running while the agent is away, and
//! shows them again afterwards: the agent itself remembers nothing that the runtime can tell.

pub mod cri;
mod hollow;
pub mod process;
mod streams;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use async_trait::async_trait;
pub use hollow::{HollowMachine, HollowRuntime};
use k8s_openapi::api::core::v1::{Container, Pod, SELinuxOptions};
pub use streams::{StreamRequest, StreamServer, Streams};

use crate::{
    cgroups::{Limits, PodCgroup},
    images::ImageStore,
};

/// Bytes and files that a container has written in its own layer, by the container's id without its scheme.
pub type Layers = BTreeMap<String, (u64, u64)>;

#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The image cannot be had, or would run as root against the container's `runAsNonRoot`.
    #[error("image {image}: {said}")]
    Image {
        image: String,
        /// The reason why the container waits: `ErrImagePull`, `ErrImageNeverPull`, `InvalidImageName` ...
        reason: &'static str,
        said: String,
    },
    /// The runtime cannot be reached now.
    #[error("the runtime does not answer: {0}")]
    Unavailable(String),
    /// The sandbox or container does not exist.
    #[error("no such sandbox or container: {0}")]
    NotFound(String),
    /// A command in a container outlasted its limit.
    #[error("command timed out: {0}")]
    TimedOut(String),
    /// The runtime does not make a container of this configuration.
    #[error("{0}")]
    Refused(String),
    /// The runtime failed.
    #[error("{0}")]
    Failed(String),
}

impl RuntimeError {
    /// Whether the runtime is unavailable only until it has finished its start.
    pub fn is_starting(&self) -> bool {
        matches!(self, Self::Unavailable(why) if why == Self::STARTING)
    }

    /// The message of the Node's condition Ready after this error, in the kubelet's words.
    pub(crate) fn node_message(&self) -> String {
        match self {
            Self::Failed(said) if said.starts_with(Self::NO_NETWORK) => said.clone(),
            _ => format!("container runtime is down: {self}"),
        }
    }

    const STARTING: &str = "it is still starting";
    const NO_NETWORK: &str = "container runtime network not ready";

    fn timed_out(command: &[String], limit: Duration) -> Self {
        Self::TimedOut(format!("\"{}\" timed out after {}s", command.join(" "), limit.as_secs_f64()))
    }
}

/// The pod that a sandbox belongs to; runtimes keep this identity with the sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PodIdentity {
    pub uid: String,
    pub namespace: String,
    pub name: String,
}

/// The settings that a pod's containers share.
#[derive(Clone, Debug, Default)]
pub struct SandboxSpec {
    pub pod: PodIdentity,
    /// Counts the sandboxes of one pod.
    pub attempt: u32,
    pub hostname: String,
    pub host_network: bool,
    pub host_pid: bool,
    pub host_ipc: bool,
    /// The pod has a user namespace (`hostUsers: false`): its root is nobody on the node.
    pub own_users: bool,
    /// One PID namespace for all containers.
    pub share_process_namespace: bool,
    /// Some container of the sandbox is privileged.
    pub privileged: bool,
    pub dns_servers: Vec<String>,
    pub dns_searches: Vec<String>,
    pub dns_options: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// Where the logs of the pod's containers are kept.
    pub log_dir: PathBuf,
    pub port_mappings: Vec<PortMapping>,
    pub cgroup: PodCgroup,
    pub se_linux: Option<SELinuxOptions>,
    /// The runtime's name for the handler that runs the pod (in a virtual machine, for instance); empty: the default
    /// handler.
    pub handler: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortMapping {
    pub protocol: String,
    pub container_port: u16,
    pub host_port: u16,
    pub host_ip: String,
}

/// A file or folder of the node that a container sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    pub host_path: PathBuf,
    pub container_path: String,
    pub read_only: bool,
    /// Whether the mounts below this one are read-only too.
    pub recursive_read_only: Recursive,
    /// `None`, `HostToContainer`, `Bidirectional`; empty: `None`.
    pub propagation: String,
    /// The mount belongs to the pod: a machine with SELinux relabels it for the pod.
    pub relabel: bool,
    /// An image in place of a path of the node.
    pub image: Option<MountedImage>,
}

/// A device of the node that a container may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    pub host_path: PathBuf,
    pub container_path: String,
    /// Of `r`, `w` and `m` (make the device's file).
    pub permissions: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Recursive {
    #[default]
    No,
    IfPossible,
    Must,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountedImage {
    pub name: String,
    pub pull_policy: String,
    pub sub_path: String,
}

/// A seccomp or AppArmor profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    #[default]
    Unconfined,
    RuntimeDefault,
    /// A file of the node (seccomp), or the name of a profile that the kernel has (AppArmor).
    Localhost(String),
}

/// A container to start.
#[derive(Clone, Debug, Default)]
pub struct ContainerSpec {
    pub name: String,
    /// Counts the starts of this container in its pod: the restart count.
    pub attempt: u32,
    pub image: String,
    /// `Always`, `IfNotPresent`, `Never`.
    pub image_pull_policy: String,
    /// Empty: the image's entry point.
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub working_dir: String,
    pub env: Vec<(String, String)>,
    pub mounts: Vec<Mount>,
    pub devices: Vec<Device>,
    /// Devices that the runtime knows by name, from files of their makers (Container Device Interface).
    pub cdi_devices: Vec<String>,
    pub annotations: BTreeMap<String, String>,
    pub tty: bool,
    pub stdin: bool,
    pub stdin_once: bool,
    pub privileged: bool,
    pub read_only_root: bool,
    pub run_as_user: Option<i64>,
    /// The container must not start as root, whatever its image says.
    pub run_as_non_root: bool,
    pub run_as_group: Option<i64>,
    pub supplemental_groups: Vec<i64>,
    pub add_capabilities: Vec<String>,
    pub drop_capabilities: Vec<String>,
    pub no_new_privileges: bool,
    pub seccomp: Profile,
    /// `None`: as the runtime does by itself.
    pub app_armor: Option<Profile>,
    pub se_linux: Option<SELinuxOptions>,
    /// Only the groups that the pod names, not the image's groups.
    pub strict_groups: bool,
    /// The container sees all of `/proc` and `/sys`.
    pub unmasked: bool,
    pub cpu_shares: i64,
    /// CPU time in each period of 100 ms, in microseconds; 0: no limit.
    pub cpu_quota_us: i64,
    /// 0: no limit.
    pub memory_limit_bytes: i64,
    pub oom_score_adj: i64,
    /// By page size (`2MB`); the container may not use sizes that are not listed.
    pub huge_page_limits_bytes: BTreeMap<String, u64>,
    /// Relative to the sandbox's log folder: `<container>/<attempt>.log`, in CRI's log format.
    pub log_path: String,
    /// The running container whose processes it shares and sees; empty: none (ephemeral containers).
    pub target_id: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerPhase {
    Created,
    Running,
    Exited {
        code: i32,
        finished_unix_ns: i64,
        /// `Completed`, `Error`, `OOMKilled`, as the runtime says.
        reason: String,
        message: String,
    },
    /// The runtime has lost track of the container.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerState {
    /// With the runtime's scheme: `containerd://...`.
    pub id: String,
    pub name: String,
    pub attempt: u32,
    pub phase: ContainerPhase,
    pub created_unix_ns: i64,
    /// 0 until it started.
    pub started_unix_ns: i64,
    /// As the runtime names it.
    pub image: String,
    pub image_id: String,
    /// As the pod's spec named it when the container was made; empty if that is not known.
    pub image_asked: String,
}

impl ContainerState {
    pub fn is_running(&self) -> bool {
        matches!(self.phase, ContainerPhase::Running | ContainerPhase::Created)
    }

    pub fn exit_code(&self) -> Option<i32> {
        match self.phase {
            ContainerPhase::Exited { code, .. } => Some(code),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxState {
    pub id: String,
    pub pod: PodIdentity,
    pub attempt: u32,
    pub ready: bool,
    /// Empty on the host's network, or when the sandbox is down.
    pub ip: String,
    pub created_unix_ns: i64,
    /// All attempts of all containers that the runtime still knows.
    pub containers: Vec<ContainerState>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecOutput {
    pub exit_code: i32,
    /// Standard output and error, cut at a bound of the runtime's.
    pub output: Vec<u8>,
}

#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    /// The runtime's name: `cri`, `process` or `hollow`.
    fn name(&self) -> &'static str;

    /// Adds the metrics of its own calls.
    fn collect(&self, _scrape: &mut keelstone_metrics::Scrape) {}

    /// The address of the other family, if a sandbox that was observed has one.
    fn second_address(&self, _sandbox: &str) -> Option<String> {
        None
    }

    /// False if its containers see no files: volumes and logs are then worked out, but nothing is written.
    fn has_files(&self) -> bool {
        self.name() != "hollow"
    }

    /// False if its containers only pretend to have addresses. Probes and hooks then succeed without a connection, which
    /// would reach whoever really has the address.
    fn has_network(&self) -> bool {
        self.name() != "hollow"
    }

    /// True if probes succeed without their delays and periods.
    fn is_instant(&self) -> bool {
        false
    }

    /// Whether containers run on when the agent ends. Then the agent leaves checkpoints of their pods for the next one.
    fn outlives_agent(&self) -> bool {
        self.has_files()
    }

    /// A feature that the pod asks for and this runtime lacks: the pod is refused, never run without it.
    fn lacks(&self, _pod: &Pod) -> Option<String> {
        None
    }

    /// Whether the mounts below a read-only mount can be made read-only too.
    fn has_recursive_read_only(&self) -> bool {
        false
    }

    /// The runtime's images; none where containers are made of the node's own files.
    fn images(&self) -> Option<&dyn ImageStore> {
        None
    }

    /// The cgroup of all that runs on this node; empty if the machine has nothing else.
    fn node_cgroup(&self) -> &str {
        ""
    }

    /// The cgroup of all pods together; `None` where nothing is counted.
    async fn pods_cgroup(&self) -> Option<String> {
        None
    }

    /// The cgroup of a pod, by which what it uses is counted; `None` where nothing is counted.
    async fn cgroup(&self, _pod: &Pod) -> Result<Option<String>, RuntimeError> {
        Ok(None)
    }

    /// Limits all pods of the node together. A runtime without cgroups does nothing.
    async fn limit_pods(&self, _limits: &Limits) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// The disk usage of the containers' own layers.
    async fn layers(&self) -> Result<Layers, RuntimeError> {
        Ok(Layers::new())
    }

    /// For the node's status: `containerd://1.6.20`.
    async fn version(&self) -> Result<String, RuntimeError>;

    /// Every sandbox that the agent has started on this node, with its containers.
    async fn observe(&self) -> Result<Vec<SandboxState>, RuntimeError>;

    async fn start_sandbox(&self, spec: &SandboxSpec) -> Result<String, RuntimeError>;

    /// As [`Self::start_sandbox`], for a runtime that sizes the sandbox by its pod.
    async fn start_sandbox_of(&self, _pod: &Pod, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        self.start_sandbox(spec).await
    }

    /// Kills what runs in a sandbox and releases its network; logs and exit codes stay. Idempotent.
    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError>;

    /// Removes a sandbox with all its containers. Idempotent.
    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError>;

    /// Pulls a container's image if its pull policy says so. The spec has only the container's name and its images.
    /// Dropping the future cancels the pull.
    async fn fetch_image(&self, _sandbox: &SandboxSpec, _spec: &ContainerSpec) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Creates and starts a container in a sandbox that was started with `sandbox`. A container whose process could not be
    /// started stays as a run that has ended, with the reason `StartError`.
    async fn start_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxSpec,
        spec: &ContainerSpec,
    ) -> Result<String, RuntimeError>;

    /// Sends a container SIGTERM and kills it after `grace`. Idempotent.
    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError>;

    /// Gives a pod's own cgroup the CPU and memory that the pod has now. A runtime without cgroups does nothing.
    async fn resize_pod(&self, _pod: &Pod) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Gives a running container the CPU and memory that `container` has now, and its pod room for it.
    async fn resize_container(&self, _id: &str, _pod: &Pod, _container: &Container) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(format!("the {} runtime does not resize containers", self.name())))
    }

    /// Removes a container that ended. Idempotent.
    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError>;

    /// A running container goes on in a new log file after its log was renamed. A runtime that does nothing here
    /// notices by itself.
    async fn reopen_log(&self, _id: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Prepares streams for a client, which must come for them soon.
    async fn streams(&self, _request: &StreamRequest) -> Result<StreamServer, RuntimeError> {
        Err(RuntimeError::Refused(format!("the {} runtime serves no streams", self.name())))
    }

    /// Runs a command in a running container.
    async fn exec(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecOutput, RuntimeError>;
}
