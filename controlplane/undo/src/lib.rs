//! `keelstone history` and `keelstone undo`, as a client of the API with its user's rights.
//!
//! An undo has three parts: [`Cluster::plan`] reads the past and the present, the pure module `plan` compares them, and
//! [`Cluster::apply`] writes. Invariants: it changes nothing that has changed since the plan; it leaves no reference to a
//! missing owner; it gives a claim its old data or says that it has not; repeating it completes an interrupted one.

mod apply;
mod cluster;
mod constants;
mod content;
mod inventory;
mod kinds;
mod plan;
mod proxy;
mod read;
mod select;
pub mod show;
mod time;
mod write;

pub use apply::{Outcome, Progress};
pub use cluster::{ChangeQuery, Cluster};
pub use inventory::Id;
pub use plan::{Options, Plan, Step};
pub use proxy::serve_view;
pub use select::Target;
pub use time::parse_time;

/// Why the history cannot be read, or an undo cannot be planned.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("{0}")]
    Api(#[from] keelstone_client::ClientError),
    #[error("{0}; an administrator can bind the ClusterRole keelstone:history")]
    NoPermission(keelstone_client::ClientError),
    #[error("{0}")]
    Refused(String),
}
