//! The work that a member does by itself beside requests: compaction, retention, backup and the quota's alarm.

pub(crate) mod auto_compaction;
pub(crate) mod backup;
pub(crate) mod retention;
pub(crate) mod space;
