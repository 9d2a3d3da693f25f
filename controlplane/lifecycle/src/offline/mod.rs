//! The offline way to write a cluster's record, for `keelstone machines` and `keelstone import`.
//!
//! A [`Directory`] on the administrator's computer has the plan and the keys of a cluster. Each call on it gives every machine a
//! [`Kit`], which [`crate::operations::prepare_install`] installs there. The kit has a ticket, with which the machine joins like any
//! other. It also has what the machine needs when no master answers: because the cluster is new, or because it has no record yet.

mod directory;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::directory::Directory;
use crate::{
    Error, Identity, Role,
    config::ClusterConfig,
    plan::Machine,
    protocol::View,
    record::{Record, Settings},
};

/// The file of a [`Kit`]: in the machine's directory, and once it is installed among the machine's keys.
pub const KIT: &str = "kit.json";
/// The format of that file (docs/formats.md).
const VERSION: u32 = 1;

/// All that the installation of one machine needs.
#[derive(Clone, Serialize, Deserialize)]
pub struct Kit {
    pub(crate) version: u32,
    pub(crate) who: Identity,
    pub(crate) ticket: String,
    /// That of the ticket.
    pub(crate) edition: i64,
    /// As the directory has them, without the other workers.
    pub settings: Settings,
    /// The certificates of the API's CA.
    pub(crate) authorities: String,
    /// For a master, the directory's EncryptionConfiguration. It is empty if there is none.
    pub(crate) encryption: String,
    /// A worker that was added later has none: only the masters know which pod CIDRs are free by then.
    pub(crate) start: Option<Start>,
}

/// The keys with which a machine starts if no master answers.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Start {
    Master {
        record: Box<Record>,
        recovery_key: String,
    },
    Worker {
        view: Box<View>,
        /// Each certificate with its key, by the file of its subject.
        certificates: BTreeMap<String, String>,
        #[serde(default)]
        config: ClusterConfig,
    },
}

impl Kit {
    pub fn parse(text: &str) -> Result<Self, Error> {
        match serde_json::from_str::<Self>(text) {
            Ok(kit) if kit.version == VERSION => Ok(kit),
            _ => Err(Error::Usage(format!(
                "{KIT} is damaged, or from a later release: run `keelstone machines` with this release, and copy the \
                 machine's directory again"
            ))),
        }
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn machine(&self) -> &Machine {
        &self.who.machine
    }

    pub fn role(&self) -> Role {
        self.who.role
    }
}
