//! The code that the benchmarks share: load, latencies, the resource usage of processes, and the table of figures side
//! by side.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // for leaves alone: it reads clocks and /proc

mod chart;
pub mod go_clients;
pub mod histogram;
pub mod load;
#[path = "../../../../store/client/tests/common/ports.rs"]
mod ports;
pub mod process;
pub mod report;
pub mod usage;

/// Why a measurement could not be made.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{what}: {cause}")]
    Io { what: String, cause: std::io::Error },
    #[error("{0}")]
    Failed(String),
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        Self::Failed(format!("{:?}: {}", status.code(), status.message()))
    }
}

pub type Outcome<T> = Result<T, Failure>;

/// Names what was tried when it fails.
pub fn io<T>(what: impl Into<String>, result: std::io::Result<T>) -> Outcome<T> {
    result.map_err(|cause| Failure::Io { what: what.into(), cause })
}
