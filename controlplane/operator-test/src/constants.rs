//! Bounds and periods.

use std::time::Duration;

/// The search ends after so many failed plans, each of which costs a time-out.
pub const FAILED_PLANS_MAX: usize = 16;
/// A run that is void is tried so often in all. Then its plan is skipped.
pub(crate) const ATTEMPTS_MAX: usize = 3;
/// A failure is a finding once one of so many further runs shows it too.
pub(crate) const CONFIRMATIONS_MAX: usize = 3;
/// Later errors of a search are only printed.
pub(crate) const ERRORS_MAX: usize = 20;
/// The faults of one random plan.
pub const FAULTS_PER_PLAN_MAX: usize = 3;
/// An operator that causes more changes in one run does not come to rest.
pub const CHANGES_MAX: usize = 20_000;
/// Later entries of a run's time line are left out.
pub const TIMELINE_ENTRIES_MAX: usize = 5_000;
/// The differences that are listed for one run.
pub const VIOLATIONS_MAX: usize = 50;
/// Longer values are cut in reports.
pub const VALUE_CHARS_MAX: usize = 120;
/// The end of the operator's log that a recording keeps.
pub const LOG_BYTES_MAX: usize = 16 << 10;
/// The file system in memory that holds a run's store, the operator's log and its temporary files.
pub const SCRATCH_MIB_MAX: u32 = 1024;
/// The operator's open connections to the API, and those to its outside server; more wait. Each watch needs one.
pub(crate) const CONNECTIONS_MAX: usize = 512;
pub const NODES_MAX: u32 = 100;
/// A run's store starts at a random revision up to this, so that a field with a copy of one is learned as random.
pub(crate) const FIRST_REVISION_MAX: u64 = 64;
/// Shorter random values can be equal by chance.
pub(crate) const TIED_CHARS_MIN: usize = 8;

/// How often the operator's volumes follow their sources, and a failed check of the outside is repeated.
pub(crate) const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(200);
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Of a longer time in which the run's process did not run, only this much counts toward its timeouts.
pub(crate) const TICK_MAX: Duration = Duration::from_millis(100);
/// A run's clock is so much slower while the operator needs a CPU. It does not stop, so that a busy loop times out too.
pub(crate) const BUSY_SLOWDOWN: u32 = 10;
/// A run that fails after a longer stall is void: its cluster and its operator have timeouts of their own.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(2);
/// Begins the error of a run that says nothing about the operator, and should be repeated.
pub(crate) const VOID: &str = "the run is void";
/// An operator that exits is started again after this pause.
pub const RESTART_PAUSE: Duration = Duration::from_millis(200);

/// Resources that record the way and not the result, or change by themselves.
pub const IGNORED_RESOURCES: [&str; 12] = [
    "controllerrevisions",
    "customresourcedefinitions",
    "endpoints",
    "endpointslices",
    "events",
    "ipaddresses",
    "leases",
    "nodeports",
    "nodes",
    "persistentvolumes",
    "replicasets",
    "serviceips",
];

/// Fields that count writes or containers.
pub const IGNORED_FIELDS: [&str; 6] = [
    "containerID",
    "deployment.kubernetes.io/revision",
    "generation",
    "managedFields",
    "observedGeneration",
    "resourceVersion",
];
/// The Java Operator SDK's note of an object's version before its last write.
pub(crate) const PREVIOUS_VERSION: &str = "javaoperatorsdk.io/previous";
