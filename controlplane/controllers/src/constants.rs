//! Bounds and periods of this crate, with the values of Kubernetes where it has one.

/// Pods that one owner creates or deletes in one reconciliation; the next one goes on.
pub const REPLICA_BURST_MAX: usize = 500;
/// The copies of a template that one plan holds, in bytes of JSON; the next plan makes the others.
pub const BURST_BYTES_MAX: usize = 1 << 20;
/// The first batch of creations; each further one is twice as large while all succeed.
pub const SLOW_START_BATCH: usize = 1;
/// Bytes of `deployment.kubernetes.io/revision-history`.
pub const REVISION_HISTORY_BYTES_MAX: usize = 2_000;
/// Endpoints that the controller puts into one EndpointSlice. The API accepts larger slices from other writers.
pub const SLICE_ENDPOINTS_MAX: usize = 100;
/// Addresses in one Endpoints object.
pub const ENDPOINTS_ADDRESSES_MAX: usize = 1_000;
/// Keys of one controller worked on at a time.
pub const CONTROLLER_WORKERS: usize = 5;
/// Requests under way at a time for one key.
pub const REQUESTS_PER_KEY_MAX: usize = 16;
/// How often a terminating namespace that is not yet empty is checked again, at first.
pub const NAMESPACE_RECHECK_MS: u64 = 1_000;
/// The same for a namespace that has been terminating for a long time.
pub(crate) const NAMESPACE_RECHECK_MAX: std::time::Duration = std::time::Duration::from_secs(30);
/// A deleted namespace stays for at least this time: an API server whose cache is behind still creates objects in it.
pub const NAMESPACE_STAYS_S: u64 = 5;
/// How often the garbage collector asks which resources there are.
pub const DISCOVERY_S: u64 = 30;
/// It also asks this long after a definition has changed: by then the kind is served, and a chart has added more.
pub const DISCOVERY_AFTER_DEFINITION_MS: u64 = 500;
/// The garbage collector begins after this long even if a resource cannot be listed.
pub const SYNC_S_MAX: u64 = 30;
/// Objects that the garbage collector works on at a time.
pub const COLLECTOR_WORKERS: usize = 20;
/// Owners remembered as certainly gone.
pub const ABSENT_OWNERS_MAX: usize = 500;
/// The pause before a failed pod of a DaemonSet is replaced on its node. It doubles each time, up to the second value.
pub const FAILED_POD_PAUSE_S: u64 = 1;
pub const FAILED_POD_PAUSE_S_MAX: u64 = 900;
/// A pod whose eviction was granted is taken for gone for so long, and keeps its condition `DisruptionTarget`.
pub const DISRUPTED_S_MAX: u64 = 120;
/// Pods whose end a job's status lists before it has counted them.
pub const UNCOUNTED_PODS_MAX: usize = 500;
/// The pause after a failed pod of a job. It doubles with each further failure, up to the second value.
pub const JOB_BACKOFF_S: u64 = 10;
pub const JOB_BACKOFF_S_MAX: u64 = 600;
/// The failures that are remembered for one job. Older ones are forgotten, because these already give the longest pause.
pub(crate) const JOB_FAILURES_KEPT_MAX: usize = 7;
/// A CronJob that has missed more runs than this gets a warning.
pub(crate) const MISSED_RUNS_MAX: usize = 100;
/// Usage that no object explains is taken out of a quota after this time. Admission counts before it writes, and an API server
/// goes on trying that write for 8 s.
pub const QUOTA_SETTLE_MS: u64 = 10_000;
/// How often the objects of kinds that are not followed are counted for the quotas that name them.
pub const QUOTA_RECOUNT_S: u64 = 30;
/// A request for a certificate stays for so long after it was decided, and for so long while it is not.
pub const REQUEST_DECIDED_S: u64 = 3_600;
pub const REQUEST_OPEN_S: u64 = 86_400;
/// A request for a certificate of a pod stays for so long.
pub const POD_REQUEST_S: u64 = 900;
/// The longest and the shortest life of a certificate that is signed here.
pub const CERTIFICATE_S_MAX: i64 = 365 * 86_400;
pub const CERTIFICATE_S_MIN: i64 = 600;
/// Certificates begin so far in the past, for clocks that are behind.
pub const CERTIFICATE_BACKDATED_S: i64 = 300;
/// A certificate with a shorter life than this gets all of it from now on.
pub const CERTIFICATE_SHORT_S: i64 = 8 * 3_600;
/// A range of Service addresses is given up so long after its deletion: until then a master may still give addresses of it.
pub const RANGE_ENDS_S: u64 = 10;
/// Kinds for which the expressions of one policy are checked.
pub const CHECKED_KINDS_MAX: usize = 10;
/// A node that does not answer keeps a volume that no pod there needs for so long: it may still write to it.
pub const SILENT_NODE_KEEPS_S: u64 = 360;
/// How often an autoscaler polls its metrics.
pub const SCALE_POLL_S: u64 = 15;
/// An update of a scale is repeated after this many conflicts at most. After that, it waits for the next poll.
pub(crate) const SCALE_CONFLICTS_MAX: usize = 4;
#[deprecated(since = "0.2.0", note = "use `SCALE_POLL_S`")]
pub const SCALE_LOOK_S: u64 = SCALE_POLL_S;
/// How far a metric may be from its target, as a part of it, before the number of pods changes.
pub const SCALE_TOLERANCE: f64 = 0.1;
/// Fewer pods are recommended for so long before some are removed.
pub const SCALE_DOWN_WINDOW_S: u64 = 300;
/// The length of an autoscaler's history: no window or period of a policy is longer.
pub const SCALE_HISTORY_S: u64 = 3_600;
/// For so long after its start a pod may use its processor to get ready.
pub const CPU_INITIALIZATION_S: u64 = 300;
/// A pod that became unready so soon after its start has never been ready.
pub const READINESS_DELAY_S: u64 = 30;
/// The time over which a metric is a mean, if it does not say so.
pub const METRIC_WINDOW_S: f64 = 60.0;
/// A controller that gives things away waits so long until its cache shows what it has given.
pub const SEEN_MS_MAX: u64 = 5_000;
/// The status of a DeviceTaintRule is written again after this time, while pods have to go because of the rule.
pub const DEVICE_RULE_STATUS_S: u64 = 10;
/// Objects that are read at once while all of a resource are written again.
pub const MIGRATION_PAGE_OBJECTS: u32 = 500;
/// A migration waits so long for a resource that is not served.
pub const MIGRATION_RESOURCE_WAIT_S: u64 = 60;
/// The pods' range is cut into at most 2 to the power of this number of parts.
pub const NODE_RANGE_BITS_MAX: u8 = 16;
/// A token that was made automatically is refused when nobody has used it for more than this time, and deleted after as long again.
pub const UNUSED_TOKEN_DAYS: i64 = 365;
/// How often such a token is checked.
pub const UNUSED_TOKEN_POLL_S: u64 = 24 * 60 * 60;
#[deprecated(since = "0.2.0", note = "use `UNUSED_TOKEN_POLL_S`")]
pub const UNUSED_TOKEN_LOOK_S: u64 = UNUSED_TOKEN_POLL_S;
/// A budget for whose pods' controller the number of replicas is not known is retried after this time.
pub const BUDGET_RETRY_S: u64 = 30;
/// How often the hints of `topology-mode: Auto` are compared with the nodes. Nodes report too often to follow each one.
pub const TOPOLOGY_RECHECK_S: u64 = 30;
/// An older node gets no event `RegisteredNode`: a new leader would write one for every node of the cluster.
pub(crate) const NODE_NEW_S_MAX: u64 = 300;
/// The pause after a node's last answer or heartbeat before it is dialled again.
pub(crate) const PROBE_INTERVAL_MS: u64 = 2_000;
/// With more nodes than this, the pause is just over half the period of their Leases: one dial between two renewals.
pub(crate) const PROBE_SMALL_CLUSTER_NODES_MAX: usize = 250;
pub(crate) const PROBE_INTERVAL_LARGE_MS: u64 = 5_250;
/// The pause for a node that has never answered doubles so many times.
pub(crate) const PROBE_BACKOFF_DOUBLINGS_MAX: u32 = 3;
/// The time-out of a dial. TCP repeats its first packet after a second, so one lost packet fails no dial.
pub(crate) const PROBE_TIMEOUT_MS: u64 = 1_200;
/// A dial without an answer opens another connection at this interval, because a lossy link loses several packets in a row.
pub(crate) const PROBE_REPEAT_MS: u64 = 150;
/// These further connections of all dials together; beyond it a dial opens none.
pub(crate) const PROBE_REPEATS_MAX: usize = 512;
/// The time after its time-out in which the answer to a dial still counts. It outlasts the dial that confirms a silence.
pub(crate) const PROBE_LATE_MS: u64 = 1_800;
/// The interval at which dials are begun and silent nodes are judged.
pub(crate) const PROBE_STEP_MS: u64 = 250;
/// Dials under way; further nodes wait for their turn.
pub(crate) const PROBES_MAX: usize = 256;
/// Nodes that one step dials ahead of their turn, to learn whether a silent node is the only one.
pub(crate) const PROBE_WITNESSES_MAX: usize = 16;
/// The pause after a node's condition could not be written.
pub(crate) const PROBE_WRITE_RETRY_MS: u64 = 1_000;
/// On slow hardware, a wait for another's write is at least this multiple of the store's slack. An API server tries a write for 3.
pub(crate) const OTHERS_WRITE_SLACKS: u32 = 5;
/// A pod that empties a volume is stopped after this time; the next one goes on with what is left.
pub const RECYCLE_TIME_MAX: std::time::Duration = std::time::Duration::from_secs(60 * 60);
/// The least time between two attempts to empty a volume.
pub const RECYCLE_RETRY: std::time::Duration = std::time::Duration::from_secs(60);
/// The pause before a storage migration is repeated because objects are still stale, or the masters have different keys.
pub(crate) const MIGRATION_RETRY_S: u64 = 15;
/// How often the directory of manifests is read, and how often it is applied if nothing in it changes.
pub(crate) const MANIFESTS_POLL_S: u64 = 2;
pub(crate) const MANIFESTS_APPLY_S: u64 = 60;
/// The manifest files that are applied; those with later names are ignored, and the first of them is reported.
pub(crate) const MANIFEST_FILES_MAX: usize = 256;
/// The size of all manifest files together; a file that does not fit is reported and skipped.
pub(crate) const MANIFEST_BYTES_MAX: usize = 16 << 20;
