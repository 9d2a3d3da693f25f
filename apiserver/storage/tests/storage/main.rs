//! The storage of objects: one suite for all implementations, and laws of the cache.

mod cache;
mod encryption;
mod implementations;
mod law;
#[path = "../../../../store/client/tests/common/ports.rs"]
mod ports;
mod suite;
