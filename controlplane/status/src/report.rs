//! What a master says of itself. Masters of different releases read each other's reports, so every field has a default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Durations are by the reporting master's own clock, so that a skewed clock elsewhere raises no alarm.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Report {
    pub version: String,
    /// The API server, as `host:port`.
    pub address: String,
    pub uptime_seconds: u64,
    pub leads_scheduler: bool,
    pub leads_controllers: bool,
    /// It leads the store, and the round trip to a quorum is too long for writes. Only release 0.2.0 has such a limit.
    pub too_distant: bool,
    pub store_bytes: u64,
    /// 0: no quota.
    pub quota_bytes: u64,
    pub disk_free_bytes: Option<u64>,
    /// The writes that this master has proposed since its start, and their time in all. Two reports give a latency.
    pub writes: u64,
    pub write_seconds: f64,
    /// The certificate in its folder of keys that ends first.
    pub certificate: Option<Certificate>,
    /// The backup folder, and its copy in a bucket.
    pub backup: Option<Backup>,
    pub upload: Option<Backup>,
    /// The id of the store's cluster, in hexadecimal. Release 0.2.0 lacks this and the following fields.
    pub cluster_id: Option<String>,
    /// Its wall clock, in milliseconds since 1970.
    pub unix_ms: Option<i64>,
    /// Why its `/readyz` fails.
    pub not_ready: Option<String>,
    pub write_test: Option<WriteTest>,
    /// The settings that must be the same on all masters, by their flags; secret and long ones as digests.
    pub settings: BTreeMap<String, String>,
    /// The cluster's settings with which it has started. Masters differ in them during a rollout.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cluster_flags: Vec<String>,
    /// The ids of the keys whose service account tokens it accepts. It signs with the first.
    pub token_keys: Vec<String>,
    pub pace: Pace,
    /// What needs attention and is no fault: an upgrade that is not finalized, settings that are refused or being applied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// How fast a master finds its disk, its links and its followers. Its store decides what counts as slow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Pace {
    /// The last sync of its log, or the one in progress.
    pub sync_ms: u64,
    /// By how much slow hardware has extended its election time-out; about the time of a write then.
    pub slack_ms: u64,
    /// Its typical sync, if that has been slow for some time.
    pub slow_sync_ms: Option<u64>,
    /// The typical round trip of each link that has been slow for some time, by the master at its other end.
    pub slow_round_trips_ms: BTreeMap<String, u64>,
    /// If it leads: the entries that each follower lacks which has been behind for some time.
    pub lags: BTreeMap<String, u64>,
}

/// The outcome of a write that goes through the store's log and changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct WriteTest {
    /// Of the last one that has finished.
    pub error: Option<String>,
    /// How long the one in progress has waited.
    pub waiting_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Certificate {
    pub file: String,
    /// Negative once it has ended.
    pub left_seconds: i64,
    pub lifetime_seconds: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Backup {
    /// Since it was last complete; `None` if it has not been since the master's start.
    pub age_seconds: Option<u64>,
    pub error: Option<String>,
}

impl Backup {
    /// `complete_unix_ms` is when it was last complete, or 0.
    pub fn new(complete_unix_ms: u64, now_unix_s: i64, error: Option<String>) -> Self {
        let age_s = now_unix_s.unsigned_abs().saturating_sub(complete_unix_ms / 1_000);
        Self { age_seconds: (complete_unix_ms > 0).then_some(age_s), error }
    }
}
