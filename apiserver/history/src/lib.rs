//! The messages of the history API (docs/reference/api.md), which the API server and its clients share.
//!
//! Invariant: a [`Change`] never has the values of a Secret.

mod authors;
mod change;
mod secret;

pub use change::{Action, Change};
use keelstone_machinery::meta;
pub use secret::mask;
use serde::{Deserialize, Serialize};

/// Returns a [`Reach`]. Below it, `/REVISION` precedes the paths of the Kubernetes API as it was.
pub const PATH: &str = "/history";
/// Returns [`Changes`].
pub const CHANGES_PATH: &str = "/history/changes";

/// A revision, and when the master's backup received it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Moment {
    pub revision: i64,
    /// RFC 3339, rounded down to a second: the state at this time does not have the revision yet.
    pub time: String,
}

impl Moment {
    pub fn new(revision: i64, unix_ms: u64) -> Self {
        Self { revision, time: meta::rfc3339_from_unix((unix_ms / 1000).cast_signed()) }
    }

    /// In seconds since 1970.
    pub fn unix_s(&self) -> i64 {
        meta::parse_rfc3339(&self.time).map_or(0, |(unix_s, _)| unix_s)
    }
}

/// The part of the past that a user can read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reach {
    pub oldest: Moment,
    pub newest: Moment,
    /// The moment that the parameter `at` names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Moment>,
}

/// A page of changes, newest first. It may be empty although more pages follow.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Changes {
    pub items: Vec<Change>,
    /// The first and the last revision of a range whose changes this master's backup lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<(i64, i64)>,
    /// The parameter `below` for the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Moment>,
}
