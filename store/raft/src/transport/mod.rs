//! The transport between members: framed connections, gRPC, and openraft's messages on both.

pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod contacts;
pub(crate) mod convert;
#[cfg(test)]
pub(crate) mod fuzz;
pub(crate) mod network;
pub(crate) mod peers;
pub(crate) mod ping;
pub(crate) mod service;
