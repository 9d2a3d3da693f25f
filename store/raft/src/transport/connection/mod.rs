//! The framed connection: a byte stream between two members for the few RPCs that are nearly all of their traffic.
//!
//! HTTP/2 gives each call headers, flow control and a state of its own, which costs more than the members'
//! small messages do. Here calls go one way and answers the other, in any order, each a length-prefixed
//! protobuf message:
//!
//! ```text
//! caller: preface, 0 hello, 1 append, 2 append, 3 read index
//! member: 0, 3 at index 41, 1 appended, 2 appended
//! ```
//!
//! Calls that are waiting when one end is ready to write go out together. An older release, which takes the
//! preface for broken HTTP/2 and hangs up, is called by gRPC. All other RPCs always use gRPC.

mod caller;
mod codec;
mod heartbeat;
mod server;
#[cfg(test)]
mod tests;

pub(crate) use caller::{Destination, FramedConnection, never_connected};

use std::time::Duration;

use keelstone_env::BoxedIo;
use tokio_util::codec::Framed;

use codec::Codec;

/// The first bytes of a framed connection. As long as HTTP/2's preface, so that an HTTP/2 server refuses it at once.
/// Its text is part of the wire format, and keeps the connection's former name.
const PREFACE: &[u8; 24] = b"keelstone line version 1";
/// The most calls that wait to be sent; a further caller blocks.
const CALLS_QUEUED_MAX: usize = 1_024;
/// The most calls that the server works on at a time; it reads no more until one is answered.
const CALLS_RUNNING_MAX: usize = 1_024;
/// The write buffer is flushed when it holds this many bytes.
const WRITE_BYTES: usize = 64 << 10;
/// How often either end checks that it has heard from the other. If the caller has not, it sends a heartbeat:
/// an empty call, which the server answers. While a large call is arriving, the server sends empty answers unasked.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The silence after which the caller closes the connection; the election time-out that the link needs is added.
const CALLER_SILENCE_MAX: Duration = Duration::from_secs(1);
/// The silence after which the server closes the connection: longer than any caller's.
const SERVER_SILENCE_MAX: Duration = Duration::from_secs(15);
/// The time-out for connecting, and again for the handshake. It can be long, because a lost request is repeated meanwhile.
pub(crate) const CONNECT_TIME_MAX: Duration = Duration::from_millis(keelstone_env::HANDSHAKE_MS_MAX);
/// How long the caller falls back to gRPC after a member hung up on the preface.
const GRPC_FALLBACK_TIME: Duration = Duration::from_secs(10);

/// One end of a framed connection, which receives `In` and sends `Out`.
type Wire<In, Out> = Framed<BoxedIo, Codec<In, Out>>;

fn wire<In, Out>(io: BoxedIo) -> Wire<In, Out> {
    let mut wire = Framed::new(io, Codec::default());
    wire.set_backpressure_boundary(WRITE_BYTES);
    wire
}
