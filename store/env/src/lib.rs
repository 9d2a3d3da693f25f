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
pub use contain::{Panicked, contain, contained};
pub use cost::Cost;
pub use disk::{Disk, DiskFile, DiskLock, OpenMode};
pub use env::{Env, WallClock};
pub use file_hooks::FileHooks;
pub use followed_files::{FileContents, follow_files, unusable_file};
pub use following::{TLS_FILES_INTERVAL, TlsFiles, following_acceptor, following_connector};
#[cfg(madsim)]
pub use grpc::Tasks;
pub use grpc::{
    ChannelOptions, GrpcPeer, GrpcStream, HANDSHAKE_MS_MAX, HANDSHAKES_MAX, channel, dial, incoming, unix_channel,
};
pub use hedge::{HEDGES_MAX, hedged};
pub use http_client::HttpClient;
pub use net::{BoxedIo, Io, Listener, Net};
pub use offload::Offload;
#[cfg(not(madsim))]
pub use one_task::{Calls, GatheredIo, OneTask, Turns, UNWRITTEN_BYTES_MAX, one_task};
#[cfg(not(madsim))]
pub use os::{ProcessStats, eventually, eventually_blocking, lower_thread_priority, private, process_stats};
pub use random::Random;
pub use revocation::Revocations;
pub use tls::{
    Accepted, ClientTls, Identity, ServerTls, Tls, TlsAcceptor, TlsConnector, TlsStream, TlsVersion, Untrusted,
};
pub use tls_policy::{CipherSuite, TlsPolicy};
