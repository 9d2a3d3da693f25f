//! Backups: etcd's snapshot files (written, streamed, read, imported), continuous backup to a directory, and
//! restores from both.
//!
//! Invariants: whatever a file's bytes are, reading it ends in a value or an error that says what is wrong and
//! where; what is written is streamed in bounded memory; the disk is reached through `Env` alone.

pub mod archive;
pub mod bbolt;
mod bulk;
pub mod constants;
mod contents;
mod error;
pub mod etcd;

pub use bulk::{throttle, write_in_steps};
pub use contents::Contents;
pub use error::BackupError;
