//! Off-site backups: an encrypted copy of a backup folder in an S3 bucket.
//!
//! ```text
//! PREFIX/<cluster id>/<master>-<id>/manifest                     the files of this copy, and their pieces
//! PREFIX/<cluster id>/<master>-<id>/<kind>-<upload>-<from>-<to>  a piece: these bytes of one file
//! ```
//!
//! Invariants: each copy has one writer. A piece never changes. It is uploaded before a manifest names it, and deleted
//! well after the last manifest that did. So every manifest can be restored, wherever an upload stops.

mod bucket;
mod choice;
pub mod constants;
mod download;
mod error;
mod key;
mod manifest;
mod remote;
mod s3;
mod scan;
mod service;
#[cfg(test)]
mod tests;
mod trial;
mod upload;

pub use bucket::{Bucket, Object};
pub use error::OffsiteError;
pub use key::{Key, KeyError};
pub use remote::{Found, Remote, RemoteBackup};
pub use s3::{Authorities, CredentialSource, S3Bucket, S3Options, S3Url};
pub use service::{Offsite, OffsiteOptions, Status};
pub use trial::{Digest, Scratch, TrialCheck};
