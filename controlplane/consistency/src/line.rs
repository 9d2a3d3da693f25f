//! One entry of a run's record.

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Class {
    Ok,
    /// Certainly without effect.
    Failed,
    /// Perhaps carried out, perhaps later.
    Unknown,
    /// Not an operation of a client: a fault, or a remark.
    Info,
}

/// One operation of a client, or one fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Line<W = Value> {
    /// The workload, or `nemesis`.
    pub source: String,
    pub client: u32,
    /// The member that was asked, or that was harmed.
    pub host: String,
    pub start_us: u64,
    pub end_us: u64,
    /// Such as `read` or `transfer`; a nemesis' name.
    pub kind: String,
    pub class: Class,
    /// It changes the store if it is acknowledged.
    pub writes: bool,
    /// The details that the source's checker reads.
    pub what: W,
}

pub const NEMESIS: &str = "nemesis";
/// The source of the suite's own remarks.
pub const SUITE: &str = "suite";
/// The kind of remark for a fault that found nothing to harm.
pub const MISS: &str = "miss";

impl Line {
    /// Whether a nemesis was at work. One that found nothing to harm may still have restarted a process.
    pub fn is_disturbance(&self) -> bool {
        self.source == NEMESIS || (self.source == SUITE && self.kind == MISS)
    }

    /// # Errors
    /// The line is of another kind.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, String> {
        T::deserialize(&self.what).map_err(|e| format!("{} of {}: {e}", self.kind, self.source))
    }
}
