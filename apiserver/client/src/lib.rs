//! The Kubernetes API as the system's own parts use it: a typed and dynamic client that fails over between
//! masters, informers with indexed stores, leader election over leases, and event recording.
//!
//! Invariants: a mutating request whose outcome is unknown is never repeated here; a store never goes back to
//! an older state, also across masters, unless the cluster itself has gone back; a leader stops before another may start, unless the store
//! fences its writes; no object, whatever it holds, keeps an informer from the others.

mod api;
mod client;
pub mod constants;
mod creations;
mod decode;
mod error;
mod events;
mod informer;
mod leader;
mod meter;
mod object;
mod options;
mod query;
mod store;
mod transport;
mod watch;

pub use api::{Api, DynamicApi, ObjectList};
pub use client::{Client, WriteGuard};
pub use creations::count_creations;
pub use decode::{SharedObjects, Unreadable};
pub use error::{ClientError, ClientResult};
pub use events::{EventRecorder, EventType, ObjectRef};
pub use informer::{Informer, InformerOptions};
pub use leader::{FailureDetector, LeaderConfig, LeaderElector, Leadership};
pub use meter::RequestMeter;
pub use object::{DynamicObject, Object, object_key, split_key};
pub use options::{
    DeleteOptions, ListOptions, LogOptions, Patch, PatchOptions, Propagation, VersionMatch, WatchOptions,
};
pub use query::Query;
pub use store::{Index, Store, StoreEvent, Subscription, parse_version};
pub use tokio_util::sync::CancellationToken;
pub use transport::{
    Body, BoxError, ChangingTransport, ClusterPin, Credentials, InProcess, TcpOptions, TcpTransport, Transport,
    TransportError,
};
pub use watch::WatchEvent;
