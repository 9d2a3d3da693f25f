//! The ways in: listeners for clients and for other members, what a connection is, and how much is worked on at one time.

pub(crate) mod admission;
pub(crate) mod client_listener;
pub(crate) mod connection;
pub(crate) mod http;
pub(crate) mod method;
pub(crate) mod peer_listener;
pub(crate) mod ports;
