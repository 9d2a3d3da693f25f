//! Bounds and periods, with their units.

use std::time::Duration;

/// The first back-off before a container is restarted (CrashLoopBackOff); doubles from restart to restart.
pub const RESTART_BACKOFF_S_MIN: u64 = 10;
/// The longest back-off before a restart.
pub const RESTART_BACKOFF_S_MAX: u64 = 300;
/// A container that ran so long has its back-off reset.
pub const RESTART_BACKOFF_RESET_S: u64 = 600;
/// The longest grace period; a pod that asks for more gets this (100 years).
pub const GRACE_S_MAX: u64 = 3_153_600_000;
/// The shortest grace period of a container, however little is left of its pod's.
pub const STOP_S_MIN: u64 = 2;
/// Pods on one node (the kubelet's default).
pub const PODS_MAX: usize = 110;
/// A node's status that has not changed is written again after this time; its lease is the heartbeat.
pub const NODE_STATUS_S_MAX: i64 = 300;
/// The time-out for reading the Node once more before a pod is refused for its labels or taints.
pub(crate) const NODE_READ_S_MAX: u64 = 10;
/// The largest images that a node's status lists, and the names of each (the kubelet's numbers).
pub(crate) const NODE_IMAGES_MAX: usize = 50;
pub(crate) const NODE_IMAGE_NAMES_MAX: usize = 5;
/// Records of the kernel's log that one poll reads; more wait for the next. The kernel writes none longer than the second.
pub(crate) const KERNEL_RECORDS_MAX: usize = 4_096;
pub(crate) const KERNEL_RECORD_BYTES_MAX: usize = 8 << 10;
/// How often storage drivers are checked for being due to tell their limit of volumes again.
pub(crate) const CSI_LIMITS_POLL_S: u64 = 2;
/// A runtime that has not answered a poll for so long makes its node not ready.
pub const RUNTIME_SILENT_S_MAX: u64 = 180;
/// The poll interval for terminating pods while the node shuts down.
pub const SHUTDOWN_POLL_MS: u64 = 200;
/// The pause before the subscription to the machine's shutdown signal is retried.
pub const SHUTDOWN_RETRY_S: u64 = 10;
/// The poll interval of the folder of static pods.
pub const STATIC_PODS_POLL_S: u64 = 2;
/// How often a node without static pods checks for orphaned mirror pods.
pub const ORPHANED_MIRRORS_POLL_S: u64 = 20;
/// The most files that are read from the folder of static pods, and the size of one.
pub const STATIC_PODS_MAX: usize = 110;
pub const STATIC_POD_BYTES_MAX: usize = 1 << 20;
/// A pod's first status is reported once it runs, or after this time.
pub const START_UNTOLD_MS_MAX: u64 = 1_000;
/// The poll interval of the runtime, which is also polled after each action.
pub const OBSERVE_EVERY_MS: u64 = 1_000;
/// One line of a container's log is kept in pieces of at most so many bytes (CRI's `P` tag).
pub const LOG_LINE_BYTES_MAX: usize = 16 << 10;
/// A container's log is rotated once it has grown to so many bytes (the kubelet's 10 MiB).
pub const LOG_BYTES_MAX: u64 = 10 << 20;
/// Log files of one run, with the one that is written.
pub const LOG_FILES_MAX: usize = 5;
/// The longest name of a file that usual file systems take; the name of a link to a log is cut to it.
pub(crate) const FILE_NAME_BYTES_MAX: usize = 255;
/// The pause before the limits of all pods together are set again after a failure.
pub(crate) const PODS_CGROUP_RETRY_S: u64 = 5;
/// How often the sizes of logs are checked for rotation.
pub const LOG_POLL_S: u64 = 10;
/// The first back-off before the start of a sandbox is retried; doubles with each failure.
pub const SANDBOX_BACKOFF_S_MIN: u64 = 2;
pub const SANDBOX_BACKOFF_S_MAX: u64 = 60;
/// The first back-off after a container could not be started (an image that is not there, a command that does
/// not exist); doubles with each failure.
pub const IMAGE_BACKOFF_S_MIN: u64 = 5;
pub const IMAGE_BACKOFF_S_MAX: u64 = 300;
/// The first back-off where an object of the API is missing or forbidden: it may be there at any moment.
pub const OBJECT_BACKOFF_S_MIN: u64 = 1;
pub const OBJECT_BACKOFF_S_MAX: u64 = 30;
/// The time-out of a CRI call; after it the runtime counts as unavailable.
pub const CRI_CALL_S_MAX: u64 = 120;
/// The time-out of a quick CRI call, such as a list or a status.
pub const CRI_QUICK_CALL_S_MAX: u64 = 10;
/// The time-out for connecting to a socket of this machine: the runtime's, or a plug-in's.
pub const SOCKET_CONNECT_S_MAX: u64 = 2;
/// Answers of the container runtime (ExecSync's output is bounded by the runtime at twice 16 MiB).
pub const CRI_ANSWER_BYTES_MAX: usize = 40 << 20;
/// The attempts of a probe that gets no answer; retries follow at once.
pub const PROBE_TRIES_MAX: usize = 3;
/// Output of a probe or hook that is kept.
pub const EXEC_BYTES_MAX: usize = 16 << 10;
/// Files of ConfigMaps, Secrets, tokens and the pod's own fields are compared with their sources again after this time
/// at most. The answer that they are compared with may be older, by `OBJECT_AGE_S_MAX`.
pub const VOLUME_REFRESH_S: u64 = 40;
/// A change of the node's certificate or CA file is the sign of a rotation. For `ROTATION_WATCH_S` after it, pods' files
/// are refreshed at this shorter interval, and one token is renewed each time to learn which key signs.
pub(crate) const ROTATION_REFRESH_S: u64 = 5;
pub(crate) const ROTATION_WATCH_S: u64 = 300;
/// Pods whose turn comes within this time share an answer of the API.
pub const OBJECT_AGE_S_MAX: u64 = 10;
/// A restart waits so long for new files, variables and credentials, then takes those of the last start.
pub const REFRESH_WAIT_S_MAX: u64 = 2;
/// After such a time-out the pod's restarts do not ask the API for so long.
pub const REFRESH_PAUSE_S: u64 = 10;
/// All parts of a pod's checkpoint but the pod itself. They lie in the node's memory twice: in the agent and as files.
pub const CHECKPOINT_BYTES_MAX: usize = 16 << 20;
/// One turn adds to a running pod's checkpoint for so long, and until so many containers have failed. Other pods wait for it.
pub const CHECKPOINT_TURN_S_MAX: u64 = 2;
pub const CHECKPOINT_FAILURES_MAX: usize = 4;
/// The time-out of the question whether a pod that a list lacks is gone, and the pause before its retry.
pub const UNLISTED_RETRY_S: u64 = 5;
/// An agent that starts waits so long for the API's pods, then goes on with the pods of its checkpoints.
pub const RESUME_WAIT_S: u64 = 5;
/// The names and values of a container's variables; the same for its command and arguments. With the usual stack limit
/// the kernel starts no program with more than half of this.
pub const VARIABLES_BYTES_MAX: usize = 4 << 20;
/// The files from the API in all volumes of a pod, which lie in the node's memory.
pub const POD_FILES_BYTES_MAX: usize = 128 << 20;
/// What each such file, and each folder in its path, counts for beside the content.
pub const FILE_OVERHEAD_BYTES: usize = 4 << 10;
/// A `subPathExpr` with its variables filled in (the kernel's longest path).
pub const SUB_PATH_BYTES_MAX: usize = 4 << 10;
/// The host name of a registry in a pull secret, or of an NFS server.
pub const HOST_BYTES_MAX: usize = 253;
/// User ids of a pod that has its own (`hostUsers: false`), as the kubelet gives.
pub const USER_IDS_PER_POD: u32 = 65_536;
/// Pods of a runtime that can have user ids of their own: then the numbers end.
pub const USER_RANGES_MAX: u32 = 65_534;
/// Pods whose files are refreshed at the same time.
pub const VOLUME_REFRESHES_MAX: usize = 8;
/// A token is renewed once so much of its life has passed, or at this age.
pub const TOKEN_RENEW_PERCENT: u64 = 80;
pub const TOKEN_AGE_S_MAX: u64 = 24 * 60 * 60;
/// Tokens are renewed up to so much earlier, so that not all are at once.
pub const TOKEN_JITTER_S_MAX: u64 = 10;
/// The number of polls of a PodCertificateRequest, and their interval, before the pod's start is retried.
pub const CERTIFICATE_POLLS_MAX: usize = 10;
pub const CERTIFICATE_POLL_MS: u64 = 300;
/// The attempts to read an object that the API forbids, with a back-off that doubles: 3 s in all.
pub const FORBIDDEN_TRIES_MAX: u32 = 6;
pub const FORBIDDEN_PAUSE_MS: u64 = 100;
/// The size of a container's termination message, and of the part of its log that is taken in its place.
pub const TERMINATION_MESSAGE_BYTES_MAX: usize = 4 << 10;
pub const LAST_LOG_BYTES_MAX: usize = 2 << 10;
pub const LAST_LOG_LINES_MAX: usize = 80;
/// The size of the termination messages of all containers of a pod together.
pub const POD_TERMINATION_MESSAGES_BYTES_MAX: usize = 12 << 10;
/// Bytes of a stream that are read at once.
pub const STREAM_PIECE_BYTES_MAX: usize = 32 << 10;
/// One message of a client's WebSocket (as Kubernetes allows).
pub const SOCKET_MESSAGE_BYTES_MAX: usize = 32 << 20;
/// A control frame of SPDY, and the headers in one after decompression.
pub const SPDY_CONTROL_BYTES_MAX: usize = 16 << 10;
pub const SPDY_HEADER_BYTES_MAX: usize = 64 << 10;
/// The runtime answers a request for streams, and then opens all of them, each within this time.
pub const STREAMS_OPEN_WAIT: Duration = Duration::from_secs(30);
/// The idle time-out of streams.
pub const STREAMS_IDLE_MAX: Duration = Duration::from_secs(4 * 60 * 60);
/// The keep-alive interval: clients are pinged so that no load balancer takes their connection for a dead one.
pub const PING_PERIOD: Duration = Duration::from_secs(5);
/// After one side of a stream has ended, the time-out for the other to take the bytes in flight.
pub const LAST_WORDS_WAIT: Duration = Duration::from_secs(10);
/// How long a container's start waits for the informer of services, or of trust bundles, to sync; then it is
/// retried later.
pub const FOLLOWED_WAIT_S_MAX: u64 = 5;
/// The limits of the C library's resolvers: more nameservers, search domains and letters are left out.
pub const DNS_SERVERS_MAX: usize = 3;
pub const DNS_SEARCHES_MAX: usize = 32;
pub const DNS_SEARCH_LETTERS_MAX: usize = 2048;
pub const DNS_DOMAIN_LETTERS_MAX: usize = 253;
/// A file of variables that containers leave for others.
pub const ENV_FILE_BYTES_MAX: u64 = 1 << 20;
/// Connections to the agent's server at one time, each for masters, for other authorized clients, and for strangers.
pub const CONNECTIONS_MAX: usize = 256;
/// Answers of the API about tokens, and about rights, that are kept; and for how long.
pub const REVIEWS_MAX: usize = 1024;
pub const TOKENS_KEPT: Duration = Duration::from_secs(2 * 60);
pub const ALLOWED_KEPT: Duration = Duration::from_secs(5 * 60);
pub const REFUSED_KEPT: Duration = Duration::from_secs(30);
/// A command of `/run`, whose output is told at once.
pub const RUN_WAIT_MAX: Duration = Duration::from_secs(120);
/// The period within which a container's CPU time is counted.
pub const CPU_PERIOD_US: i64 = 100_000;
/// The kernel takes no smaller limit of CPU time.
pub const CPU_QUOTA_US_MIN: i64 = 1_000;
/// Pulls at one time, so that a slow registry does not hold up the others.
pub const IMAGE_PULLS_MAX: usize = 4;
/// Pull secrets that are noted for an image; a pod with another secret has to ask the registry.
pub const IMAGE_SECRETS_MAX: usize = 100;
/// The interval of image garbage collection, and the least age of an image that it removes.
pub const IMAGE_COLLECT_S: u64 = 300;
pub const IMAGE_AGE_S_MIN: u64 = 120;
/// The wait for a pod's volumes to be mounted in the kubelet directory. After it the pod goes on without that.
pub(crate) const PUBLISH_S_MAX: u64 = 10;
/// The time-out for reading a file system's usage.
pub const DISK_USAGE_S_MAX: u64 = 10;
/// The time-out of an NFS mount.
pub const MOUNT_S_MAX: u64 = 60;
/// The time-out of a CSI call, after which it is retried.
pub const CSI_CALL_S_MAX: u64 = 120;
/// A container that starts waits so long for its volumes to be attached to the node, then tries again later.
pub const ATTACH_WAIT_S_MAX: u64 = 60;
/// The first interval between polls of whether a volume is attached; doubles up to the second value.
pub const ATTACH_POLL_MS: u64 = 100;
pub const ATTACH_POLL_MS_MAX: u64 = 2_000;
/// The volumes of ended pods are taken back within this time; if a driver fails, the retries have the second period.
pub const CSI_POLL_S: u64 = 1;
pub const CSI_RETRY_S: u64 = 10;
/// The interval at which the usage of CSI volumes is measured.
pub const VOLUME_USAGE_POLL_S: u64 = 60;
/// The poll interval of the folder of plug-ins' sockets.
pub const PLUGINS_POLL_S: u64 = 1;
/// The timeout of a call in which a plug-in describes itself, or takes the answer to its registration.
pub const PLUGIN_CALL_S_MAX: u64 = 5;
/// The first pause before a plug-in whose registration failed is asked again; doubles up to the second value.
pub const PLUGIN_RETRY_S: u64 = 1;
pub const PLUGIN_RETRY_S_MAX: u64 = 120;
/// The time-out of a call to a DRA driver (the kubelet's).
pub const CLAIM_CALL_S_MAX: u64 = 45;
/// A driver of devices that has left, or not come since the agent began, is given so long to return.
pub const DRIVER_RETURN_S_MAX: u64 = 30;
/// The timeout of a call to a device plug-in when a container starts.
pub const DEVICE_CALL_S_MAX: u64 = 30;
/// How long a driver's report on a device's health counts, unless it says otherwise.
pub(crate) const DEVICE_HEALTH_S_DEFAULT: u64 = 30;
/// The pause before a driver whose reports have ended is asked again.
pub(crate) const DEVICE_HEALTH_RETRY_S: u64 = 5;
/// The devices of one driver whose health is kept; that of further ones is unknown.
pub(crate) const DEVICE_HEALTH_REPORTS_MAX: usize = 16_384;
/// A longer message is cut.
pub(crate) const DEVICE_HEALTH_MESSAGE_BYTES_MAX: usize = 1_024;
/// Sockets of plug-ins that count.
pub const PLUGINS_MAX: usize = 256;
/// The interval at which the usage of the node and its pods is measured; rates are between two measurements.
pub const USAGE_POLL_S: u64 = 10;
/// The intervals of the checks for node pressure, and for pods that exceed their ephemeral storage.
pub const PRESSURE_POLL_S: u64 = 10;
pub const STORAGE_POLL_S: u64 = 60;
/// The pause after a measurement of local claims or of pods' files is at least so many times as long as it took.
pub const CLAIM_PAUSE_PER_MEASURING: u32 = 20;
/// A pressure condition stays for so long after its last sign, so that it does not flap.
pub const PRESSURE_S_MIN: u64 = 300;
/// The grace period of a pod that is evicted.
pub const EVICTION_GRACE_S: u64 = 1;

// The names of earlier releases.
#[deprecated(since = "0.2.0", note = "use `SHUTDOWN_POLL_MS`")]
pub const SHUTDOWN_LOOK_MS: u64 = SHUTDOWN_POLL_MS;
#[deprecated(since = "0.2.0", note = "use `STATIC_PODS_POLL_S`")]
pub const STATIC_PODS_LOOK_S: u64 = STATIC_PODS_POLL_S;
#[deprecated(since = "0.2.0", note = "use `ORPHANED_MIRRORS_POLL_S`")]
pub const LEFT_MIRRORS_LOOK_S: u64 = ORPHANED_MIRRORS_POLL_S;
#[deprecated(since = "0.2.0", note = "use `LOG_POLL_S`")]
pub const LOG_LOOK_S: u64 = LOG_POLL_S;
#[deprecated(since = "0.2.0", note = "use `CRI_QUICK_CALL_S_MAX`")]
pub const CRI_LOOK_S_MAX: u64 = CRI_QUICK_CALL_S_MAX;
#[deprecated(since = "0.2.0", note = "use `CERTIFICATE_POLLS_MAX`")]
pub const CERTIFICATE_LOOKS_MAX: usize = CERTIFICATE_POLLS_MAX;
#[deprecated(since = "0.2.0", note = "use `CERTIFICATE_POLL_MS`")]
pub const CERTIFICATE_LOOK_MS: u64 = CERTIFICATE_POLL_MS;
#[deprecated(since = "0.2.0", note = "use `DISK_USAGE_S_MAX`")]
pub const DISK_LOOK_S_MAX: u64 = DISK_USAGE_S_MAX;
#[deprecated(since = "0.2.0", note = "use `ATTACH_POLL_MS`")]
pub const ATTACH_LOOK_MS: u64 = ATTACH_POLL_MS;
#[deprecated(since = "0.2.0", note = "use `ATTACH_POLL_MS_MAX`")]
pub const ATTACH_LOOK_MS_MAX: u64 = ATTACH_POLL_MS_MAX;
#[deprecated(since = "0.2.0", note = "use `CSI_POLL_S`")]
pub const CSI_LOOK_S: u64 = CSI_POLL_S;
#[deprecated(since = "0.2.0", note = "use `VOLUME_USAGE_POLL_S`")]
pub const VOLUME_USAGE_LOOK_S: u64 = VOLUME_USAGE_POLL_S;
#[deprecated(since = "0.2.0", note = "use `PLUGINS_POLL_S`")]
pub const PLUGINS_LOOK_S: u64 = PLUGINS_POLL_S;
#[deprecated(since = "0.2.0", note = "use `USAGE_POLL_S`")]
pub const USAGE_LOOK_S: u64 = USAGE_POLL_S;
#[deprecated(since = "0.2.0", note = "use `PRESSURE_POLL_S`")]
pub const PRESSURE_LOOK_S: u64 = PRESSURE_POLL_S;
#[deprecated(since = "0.2.0", note = "use `STORAGE_POLL_S`")]
pub const STORAGE_LOOK_S: u64 = STORAGE_POLL_S;
#[deprecated(since = "0.2.0", note = "use `TERMINATION_MESSAGE_BYTES_MAX`")]
pub const LAST_WORDS_BYTES_MAX: usize = TERMINATION_MESSAGE_BYTES_MAX;
#[deprecated(since = "0.2.0", note = "use `POD_TERMINATION_MESSAGES_BYTES_MAX`")]
pub const POD_LAST_WORDS_BYTES_MAX: usize = POD_TERMINATION_MESSAGES_BYTES_MAX;
#[deprecated(since = "0.2.0", note = "use `SOCKET_CONNECT_S_MAX`")]
pub const CRI_CONNECT_S_MAX: u64 = SOCKET_CONNECT_S_MAX;
#[deprecated(since = "0.2.0", note = "use `SANDBOX_BACKOFF_S_MIN`")]
pub const SANDBOX_BACKOFF_S: i64 = SANDBOX_BACKOFF_S_MIN as i64;
#[deprecated(since = "0.2.0", note = "the agent no longer reads this")]
pub const IMAGE_PULL_S_MAX: u64 = 600;

/// A pod is read from the API if the informer has not shown the agent's own write to it for this long.
pub const OWN_WRITE_CONFIRM_S: u64 = 10;

/// A credential provider that takes longer is ended, and the pull goes on without it.
pub(crate) const CREDENTIAL_PROVIDER_TIME_MAX: Duration = Duration::from_secs(60);
/// The kept answers of one credential provider. Further ones are used once.
pub(crate) const CREDENTIAL_ANSWERS_MAX: usize = 256;
/// What is kept of the standard output and the standard error of a credential provider or `ctr`. The rest is dropped.
pub(crate) const PULL_PROGRAM_OUTPUT_BYTES_MAX: u64 = 256 << 10;
pub(crate) const PULL_PROGRAM_ERROR_BYTES_MAX: u64 = 2 << 10;
/// A pull from a mirror that takes longer is given up for the next mirror, or the registry.
pub(crate) const MIRROR_PULL_TIME_MAX: Duration = Duration::from_secs(600);
/// So is one whose image containerd has not offered to pods after this time.
pub(crate) const MIRROR_NOTED_TIME_MAX: Duration = Duration::from_secs(30);
