//! Bounds, periods and weights, with Kubernetes' defaults.

/// The scheduler of pods that name none.
pub const DEFAULT_SCHEDULER: &str = "default-scheduler";
/// The requests assumed for a container without a request for CPU or memory when nodes are compared (never when it is
/// decided whether a pod fits).
pub const DEFAULT_CPU_MILLI: i64 = 100;
pub const DEFAULT_MEMORY_BYTES: i64 = 200 << 20;
/// The best score of one plugin.
pub const SCORE_MAX: i64 = 100;
/// The back-off of an unschedulable pod: the first, which doubles with each retry, and the longest.
pub const BACKOFF_MS_MIN: u64 = 1_000;
pub const BACKOFF_MS_MAX: u64 = 10_000;
/// After a change in the cluster, an idle scheduler ends back-offs early until this many attempts have failed. The
/// remaining pods wait for the end of their back-off.
pub(crate) const EARLY_FAILURES_MAX: usize = 16;
/// An unschedulable pod is retried after this long even if nothing seems to have changed.
pub const UNSCHEDULABLE_S_MAX: u64 = 300;
/// Bindings in flight at a time.
pub const BINDINGS_MAX: usize = 64;
/// How long a binding of unknown outcome may still take effect.
pub const BINDING_UNCERTAIN_MS: u64 = 3_000;
/// The pause between retries to read the outcome of a binding.
pub const BINDING_CHECK_MS: u64 = 1_000;
/// How long a new scheduler waits for the informers of claims, volumes and disruption budgets to sync.
pub const OTHERS_SYNC_S_MAX: u64 = 5;
/// The time-out for a pod's volumes to be provisioned, after which its room is given to others, and the poll interval.
pub const VOLUMES_MS_MAX: u64 = 2_000;
pub const VOLUMES_CHECK_MS: u64 = 20;
/// Candidate nodes that preemption finds before it chooses one: at least this number, and this share of all nodes.
pub const CANDIDATES_MIN: usize = 100;
pub const CANDIDATES_PERCENT: usize = 10;
/// Pods that are evicted at a time for one pod.
pub const EVICTIONS_MAX: usize = 16;
/// The time-out for the informer to show that the victims of a preemption are being deleted, and the poll interval.
pub const EVICTION_SEEN_MS_MAX: u64 = 5_000;
pub const EVICTION_SEEN_CHECK_MS: u64 = 20;
/// Scheduling cycles between two checks for informer events.
pub const BATCH_PODS_MAX: usize = 16;
/// Pod shapes whose rankings are cached. With 5,000 nodes one takes some 300 KB.
pub const RANKINGS_MAX: usize = 32;
/// Changes of the cluster that are kept to update cached rankings; a ranking that is further behind is rebuilt.
pub const CHANGES_MAX: usize = 4_096;
/// Weights of the plugins' scores.
pub const TAINT_TOLERATION_WEIGHT: i64 = 3;
pub const NODE_AFFINITY_WEIGHT: i64 = 2;
pub const POD_TOPOLOGY_SPREAD_WEIGHT: i64 = 2;
pub const INTER_POD_AFFINITY_WEIGHT: i64 = 2;
pub const RESOURCES_FIT_WEIGHT: i64 = 1;
pub const BALANCED_ALLOCATION_WEIGHT: i64 = 1;
pub const IMAGE_LOCALITY_WEIGHT: i64 = 1;
pub const VOLUME_BINDING_WEIGHT: i64 = 1;
/// Weight of a required affinity term of a running pod when nodes are compared for another.
pub const HARD_POD_AFFINITY_WEIGHT: i64 = 1;
/// Devices of one claim, as the API has it, and of all claims of a pod: the search for them goes so deep.
pub const CLAIM_DEVICES_MAX: usize = 32;
pub const POD_DEVICES_MAX: usize = 256;
/// The characters that the name of a claim for extended resources takes from its pod's name and uid. The name then has
/// at most 63 characters, as generated names do.
pub const CLAIM_NAME_POD_CHARS_MAX: usize = 35;
pub const CLAIM_NAME_UID_CHARS: usize = 8;
/// Devices that are tried for one pod on one node before it is given up.
pub const SEARCH_STEPS_MAX: usize = 200_000;
/// Expressions that are kept compiled.
pub const SELECTORS_MAX: usize = 64;
/// The time-out for a device to become ready for its pod, after which another one is allocated.
pub const DEVICE_READY_S_MAX: i64 = 600;
pub const DYNAMIC_RESOURCES_WEIGHT: i64 = 2;

#[deprecated(since = "0.2.0", note = "the scheduler no longer reads this")]
pub const PODS_PER_NODE: i64 = 110;
