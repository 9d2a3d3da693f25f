//! The operations of the services. gRPC and the in-process client share them.

mod auth;
mod cluster;
mod kv;
mod lease;
mod maintenance;
mod range_stream;
mod snapshot;
pub(crate) mod told_hashes;

pub(crate) use range_stream::StreamRefused;
