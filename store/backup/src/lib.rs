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

/// The offset in a file of `part`, which is a slice of `whole`, which was read at `offset`. 0 for an empty part.
fn offset_of(part: &[u8], whole: &[u8], offset: u64) -> u64 {
    debug_assert!(part.is_empty() || whole.as_ptr_range().contains(&part.as_ptr()));
    part.first().map_or(0, |_| offset + (part.as_ptr().addr() - whole.as_ptr().addr()) as u64)
}
