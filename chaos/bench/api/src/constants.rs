//! The numbers that define the benchmark's rows.

use std::time::Duration;

/// Clients of requests for single objects, and of lists; each has a connection of its own.
pub const CLIENTS: usize = 50;
pub const LIST_CLIENTS: usize = 4;
/// Text in each object.
pub const TEXT_BYTES: usize = 1_024;
/// Objects that are listed, in one namespace.
pub const LISTED_OBJECTS: u64 = 5_000;
pub const PAGE_OBJECTS: u64 = 500;
/// The objects that watchers watch.
pub const WATCHED_OBJECTS: u64 = 100;
/// Watches that begin with the state, all at once, and the objects of that state.
pub const WATCH_LISTS: usize = 1_024;
pub const WATCH_LIST_OBJECTS: u64 = 200;
/// How long a control plane may take to serve after its start.
pub const START_TIME_MAX: Duration = Duration::from_secs(120);
/// After the start, until the memory at rest is read.
pub const REST: Duration = Duration::from_secs(5);
/// The HTTP/2 windows of the clients' connections: the same as client-go's.
pub const STREAM_WINDOW_BYTES: u32 = 4 << 20;
pub const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// Pods of each Deployment that the controllers are given.
pub const DEPLOYMENT_PODS: u64 = 3;
/// Controllers that have not written for so long are at rest; after the second time they are given up.
pub const CONTROLLERS_REST: Duration = Duration::from_secs(5);
pub const CONTROLLERS_TIME_MAX: Duration = Duration::from_secs(600);
/// Deployments that the controllers are given at once.
pub const DEPLOYMENTS: u64 = 1_000;
/// Nodes that the schedulers choose from, in so many zones, and the pods of each shape.
pub const NODES: u64 = 5_000;
pub const ZONES: u64 = 3;
pub const SCHEDULED_PODS: u64 = 1_000;
/// How long the pods of one shape may take.
pub const SCHEDULING_TIME_MAX: Duration = Duration::from_secs(300);
/// Flags for Kubernetes' controllers and scheduler: their own bounds of 20 and 50 requests a second would be all that is measured.
pub const UNBOUNDED: [&str; 3] = ["--secure-port=0", "--kube-api-qps=100000", "--kube-api-burst=100000"];
/// How long an agent is watched at rest.
pub const IDLE: Duration = Duration::from_secs(20);
/// One CRD is installed for so many custom objects: 500 in a full run.
pub const OBJECTS_PER_DEFINITION: u64 = 20;
