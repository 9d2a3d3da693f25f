//! The scheduler's decisions and bindings.

#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;

mod decisions;
mod devices;
mod rankings;
mod scheduling;
mod upstream;
