//! The only door to the outside world: clock, wall clock, randomness, network, disk, TLS and blocking work.
//!
//! Every component is given an [`Env`] by its constructor. [`Env::os`] is the real world; the simulator
//! (`sim-tests/world`) supplies its own parts. Timers are `tokio::time`, which is virtual under simulation,
//! so [`Env::now`] is tokio's clock; everything else goes through the traits here.
//!
//! Invariant: code that is simulated names no `std::fs`, `std::net`, `tokio::net`, `SystemTime::now`, `Instant::now`,
//! random number generator or thread. `clippy.toml` enforces it. Code that exists only on a real machine (the node's
//! runtimes, mounts and packet filter, RocksDB, the command line) is exempt by an `allow` in its file.

// See that crate.
#[cfg(madsim)]
extern crate keelstone_madsim as tokio;

mod aligned;
mod backoff;
pub mod bug;
mod contain;
mod cost;
mod disk;
pub mod duration;
mod env;
pub mod fault;
mod file_hooks;
mod followed_files;
mod following;
mod grpc;
mod hedge;
mod http_client;
mod net;
mod offload;
#[cfg(not(madsim))]
mod one_task;
#[cfg(not(madsim))]
mod os;
mod random;
mod revocation;
pub mod text;
mod tls;
mod tls_policy;

pub use backoff::Backoff;
pub use contain::{contain, contained, Panicked};
pub use cost::Cost;
pub use disk::{Disk, DiskFile, DiskLock, OpenMode};
pub use env::{Env, WallClock};
pub use file_hooks::FileHooks;
pub use followed_files::{follow_files, unusable_file, FileContents};
pub use following::{following_acceptor, following_connector, TlsFiles, TLS_FILES_INTERVAL};
#[cfg(madsim)]
pub use grpc::Tasks;
pub use grpc::{
    channel, dial, incoming, unix_channel, ChannelOptions, GrpcPeer, GrpcStream, HANDSHAKES_MAX, HANDSHAKE_MS_MAX,
};
pub use hedge::{hedged, HEDGES_MAX};
pub use http_client::HttpClient;
pub use net::{BoxedIo, Io, Listener, Net};
pub use offload::Offload;
#[cfg(not(madsim))]
pub use one_task::{one_task, Calls, GatheredIo, OneTask, Turns, UNWRITTEN_BYTES_MAX};
#[cfg(not(madsim))]
pub use os::{eventually, eventually_blocking, lower_thread_priority, private, process_stats, ProcessStats};
pub use random::Random;
pub use revocation::Revocations;
pub use tls::{
    Accepted, ClientTls, Identity, ServerTls, Tls, TlsAcceptor, TlsConnector, TlsStream, TlsVersion, Untrusted,
};
pub use tls_policy::{CipherSuite, TlsPolicy};
