//! Cluster DNS of one node. It answers names of Services and pods from memory and forwards all others to the node's
//! resolvers.
//!
//! ```text
//! API server --(informers)--> objects -> index
//!                                          |
//! packet -> question ------------------> zone (pure) -> writer -> packet
//!                                          |              |
//!                                          +-> forward ---+   cache, resolvers
//! ```
//!
//! Invariants: names of the cluster need no master, for as long as all masters are away; the answer NXDOMAIN needs a
//! complete index; no packet of a client or a resolver ends the service.

pub mod constants;
mod entries;
mod follow;
mod forward;
#[cfg(test)]
mod golden;
mod http;
mod index;
mod interface;
mod metrics;
mod objects;
mod question;
mod run;
mod saved;
mod serve;
mod writer;
mod zone;

pub use entries::{Entries, HostEntry, Rewrite, StubDomain};
pub use forward::Resolvers;
pub use interface::INTERFACE;
pub use run::{DnsConfig, PORT, run, run_with, run_with_entries, run_without_udp};

/// Parsers that `sim-tests/fuzz` calls. They are no part of the crate's interface.
#[doc(hidden)]
pub mod parsers {
    pub use crate::zone::{Resolution, Zone};
    pub use crate::{forward::Reply, index::Index, question::Question, saved::State, writer::Writer};
}
