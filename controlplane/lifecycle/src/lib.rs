//! The life cycle of a cluster: how it is founded, how machines join, move and leave, how its keys are rotated, and how it
//! is restored.
//!
//! One [`record`] in the store says which machines belong to the cluster and which keys it has; its rules are pure. A task on
//! each [`master`] and [`worker`] keeps the machine's files as the record wants them, and all other parts follow these files.
//! Workers and new machines ask the masters' join service. The [`operations`] are what an administrator's commands do. A
//! cluster can also be prepared [`offline`]. The record also has the [`config`] that all machines share.
//!
//! Everything runs on [`keelstone_env::Env`], and reaches the rest of a machine through [`Host`], so the simulator runs the
//! same code as the commands.

pub mod config;
pub mod encryption;
mod error;
mod host;
mod identity;
pub mod kubeadm;
pub mod kubeconfig;
pub mod layout;
pub mod master;
pub mod offline;
pub mod operations;
pub mod pki;
pub mod plan;
mod protocol;
pub mod record;
pub mod recovery;
mod service;
mod tunnel;
pub mod worker;

use std::time::Duration;

use keelstone_env::Random;
use sha2::{Digest, Sha256};

use self::error::refuse;
pub use self::{error::Error, host::Host, identity::Identity, layout::Role};

/// The port of the masters' join service.
pub const JOIN_PORT: u16 = 9345;
/// How long the parts of a machine may take to follow a changed file.
const FOLLOW_TIME: Duration = Duration::from_secs(3);
/// The pause before a task tries again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A few failures in a row are normal: during an election, or while a new master has no vote.
const FAILURES_PER_WARNING: u64 = 30;

/// 256 random bits as text: a token, a machine's secret or a recovery key.
fn new_secret(random: &dyn Random) -> String {
    let mut bytes = [0; 32];
    random.fill(&mut bytes);
    hash(bytes)
}

/// SHA-256 in hexadecimal.
fn hash(bytes: impl AsRef<[u8]>) -> String {
    base16ct::lower::encode_string(&Sha256::digest(bytes))
}
