//! Off-site backups: an encrypted copy of a backup folder in an S3 bucket.

mod key;

pub use key::{Key, KeyError};
