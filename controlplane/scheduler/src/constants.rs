//! Bounds, periods and weights, with Kubernetes' defaults.

/// The scheduler of pods that name none.
pub const DEFAULT_SCHEDULER: &str = "default-scheduler";
/// The requests assumed for a container without a request for CPU or memory when nodes are compared (never when it is
/// decided whether a pod fits).
pub const DEFAULT_CPU_MILLI: i64 = 100;
pub const DEFAULT_MEMORY_BYTES: i64 = 200 << 20;
/// The best score of one plugin.
pub const SCORE_MAX: i64 = 100;
/// Back-off of a pod that could not be placed: first, doubled for each further try, and longest.
pub const BACKOFF_MS_MIN: u64 = 1_000;
pub const BACKOFF_MS_MAX: u64 = 10_000;
/// A pod that could not be placed is tried again after this long even if nothing seems to have changed.
pub const UNSCHEDULABLE_S_MAX: u64 = 300;
/// Bindings under way at a time.
pub const BINDINGS_MAX: usize = 64;
/// How long a binding of unknown outcome may still take effect.
pub const BINDING_UNCERTAIN_MS: u64 = 3_000;
/// Pause between attempts to find out what became of a binding.
pub const BINDING_CHECK_MS: u64 = 1_000;
/// How long a new scheduler waits until it knows all claims, volumes and disruption budgets.
pub const OTHERS_SYNC_S_MAX: u64 = 5;
/// How long a pod waits for volumes that are made for its node before its room is given to others, and how often it looks.
pub const VOLUMES_MS_MAX: u64 = 2_000;
pub const VOLUMES_CHECK_MS: u64 = 20;
/// Nodes on which evictions were found to help before one of them is chosen: at least so many, and so much of all.
pub const CANDIDATES_MIN: usize = 100;
pub const CANDIDATES_PERCENT: usize = 10;
/// Pods that are evicted at a time for one pod.
pub const EVICTIONS_MAX: usize = 16;
/// How long a pod waits to see in the cache that those before it are being deleted, and how often it looks.
pub const EVICTION_SEEN_MS_MAX: u64 = 5_000;
pub const EVICTION_SEEN_CHECK_MS: u64 = 20;
/// Scheduling attempts between two looks at what has changed.
pub const BATCH_PODS_MAX: usize = 16;
/// Shapes of pods for which it is kept how good each node is. With 5,000 nodes one takes some 300 KB.
pub const RANKINGS_MAX: usize = 32;
/// Changes of the cluster that are kept to bring these up to date; after more of them one is made anew.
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
/// How long a device may take to become ready for its pod before another one is looked for.
pub const DEVICE_READY_S_MAX: i64 = 600;
pub const DYNAMIC_RESOURCES_WEIGHT: i64 = 2;
