//! Bounds and periods of this crate.

use std::time::Duration;

/// Clients' connections at a time; more wait in the kernel's queue.
pub const CONNECTIONS_MAX: usize = 8_192;
/// Requests at a time on one connection of HTTP/2.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 128;
/// All headers of a request together.
pub const HEADER_BYTES_MAX: usize = 64 << 10;
/// A client has so long for a TLS handshake, and for the headers of its first or next request.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// HTTP/2 clients that are silent are asked whether they are still there.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// A pod has so long to accept a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Pods that are tried until one accepts a connection.
pub const CONNECT_TRIES: usize = 3;
/// A pod that did not is asked again after this, unless there is no other.
pub const REST: Duration = Duration::from_secs(10);
/// A pod has so long to begin its answer.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// A request or an answer ends when nothing of it has come for so long.
pub const BODY_IDLE_MAX: Duration = Duration::from_secs(300);
/// A WebSocket ends when nothing has passed for so long.
pub const TUNNEL_IDLE_MAX: Duration = Duration::from_secs(3_600);
pub const TUNNEL_BUFFER_BYTES: usize = 16 << 10;

/// Connections to one pod that are kept for further requests, and for how long: many servers close theirs after 5 s, and a
/// request that meets the end of one fails.
pub const IDLE_PER_POD_MAX: usize = 64;
pub const IDLE_MAX: Duration = Duration::from_secs(3);

/// Secrets with certificates that a proxy follows. Each takes one of the 3,200 streams that a client may have to a master.
pub const SECRETS_MAX: usize = 2_000;
/// The most Secrets that are watched in one namespace.
pub const NAMESPACE_SECRETS_MAX: usize = 250;
/// A proxy that starts waits at most so long for the certificates: one that cannot be read must not stop all hosts.
pub const SECRETS_WAIT: Duration = Duration::from_secs(10);

/// The interval at which the proxy's address is published in the API.
pub const PUBLISH_EVERY: Duration = Duration::from_secs(30);
pub const PUBLISH_RETRY: Duration = Duration::from_secs(2);
/// A proxy that stops accepts connections for so long, until they go to another node ...
pub const HANDOVER: Duration = Duration::from_millis(1_500);
/// ... and then gives open requests this long to end.
pub const DRAIN_MAX: Duration = Duration::from_secs(15);
