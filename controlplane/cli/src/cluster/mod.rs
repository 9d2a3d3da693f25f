//! A cluster that machines join by a token: `keelstone init`, `join`, `token`, `remove`, `certs` and `restore`.
//!
//! One [`record`] in the store says which machines belong to the cluster and which [`keys`] it has. A task on each
//! [`master`] and [`worker`] keeps the machine's files as the record wants them, and all other parts follow these files.
//! Masters read the record from the [`store`]; workers and new machines ask the masters' join [`service`].

mod api;
pub mod commands;
mod identity;
mod install;
mod keys;
mod kubeadm;
pub mod master;
mod protocol;
mod record;
mod service;
mod store;
#[cfg(test)]
mod tests;
pub mod worker;

use std::time::Duration;

use keelstone_env::Env;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::pki::PkiError;

/// The port of the masters' join service.
pub const JOIN_PORT: u16 = 9345;
/// How long the parts of a machine may take to follow a changed file.
const FOLLOW_TIME: Duration = Duration::from_secs(3);
/// The pause before a task tries again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A few failures in a row are normal: during an election, or while a new master has no vote.
const FAILURES_PER_WARNING: u64 = 30;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// Asking again is of no use.
    #[error("{0}")]
    Refused(String),
    /// Another master, or a later attempt, may succeed.
    #[error("{0}")]
    Unavailable(String),
}

fn refuse<T>(why: impl Into<String>) -> Result<T, Error> {
    Err(Error::Refused(why.into()))
}

impl From<PkiError> for Error {
    fn from(error: PkiError) -> Self {
        let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
        Self::Refused(format!("{error}{}", cause.unwrap_or_default()))
    }
}

impl From<rcgen::Error> for Error {
    fn from(error: rcgen::Error) -> Self {
        PkiError::from(error).into()
    }
}

/// 256 random bits as text: a token, a machine's secret or a recovery key.
fn new_secret() -> String {
    let mut bytes = [0; 32];
    Env::os().random().fill(&mut bytes);
    hash(bytes)
}

/// SHA-256 in hexadecimal.
fn hash(bytes: impl AsRef<[u8]>) -> String {
    format!("{:x}", Sha256::digest(bytes))
}
