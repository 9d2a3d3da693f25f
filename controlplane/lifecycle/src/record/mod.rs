//! The record of a cluster: its machines, keys and join tokens, and the rules by which they change. Only [`store`] has input
//! and output.
//!
//! A master of 0.2.0 drops the fields that it does not know when it writes the record, so each of those may be missing.

mod certificates;
pub(crate) mod config;
pub(crate) mod keys;
mod machines;
mod names;
mod settings;
pub mod store;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod tickets;

use std::collections::{BTreeMap, BTreeSet};

use keelstone_env::Random;
use serde::{Deserialize, Serialize};

pub(crate) use self::{
    certificates::{CERTIFICATES_MAX, forget_expired},
    machines::Caller,
};
use self::{config::Configuration, keys::Keys, tickets::Tickets};
pub use self::{keys::Issued, machines::Revoked, settings::Settings};
use crate::{Error, Identity, Role, hash, kubeadm::kubelets::Kubelets, plan::Machine, refuse};

/// The format of the record (docs/formats.md).
const VERSION: u32 = 1;
/// Beyond this size the record takes no further machine and no token. The store takes twice as much, for rotations and revocations.
pub const RECORD_BYTES_MAX: usize = 750 << 10;

/// What the cluster knows of one of its machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Enrolment {
    secret_hash: String,
    /// The last step of the keys that the machine has taken.
    step: u64,
    certificates: BTreeSet<Issued>,
    /// Until then the machine may have valid certificates that are not listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unlisted_until_unix_s: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Token {
    role: Role,
    expires_unix_s: i64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    version: u32,
    /// Counts the writes. Of two copies the one with the higher number holds, also after a restore of the store.
    pub serial: u64,
    pub settings: Settings,
    pub(crate) keys: Keys,
    /// The masters' EncryptionConfiguration.
    pub encryption: String,
    /// Other ones that masters have started with, the oldest first, as far as they have further keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier_encryption: Vec<String>,
    machines: BTreeMap<String, Enrolment>,
    /// By their hashes.
    tokens: BTreeMap<String, Token>,
    /// The nodes that kubeadm has added. `None`: the cluster takes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kubelets: Option<Kubelets>,
    /// `None`: no directory of `keelstone machines` may change the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tickets: Option<Tickets>,
    #[serde(default, skip_serializing_if = "Configuration::is_empty")]
    pub(crate) configuration: Configuration,
}

impl Record {
    /// A cluster whose only machine is `first`.
    pub(crate) fn new(
        mut settings: Settings,
        first: &Identity,
        encryption: String,
        random: &dyn Random,
        now: i64,
    ) -> Result<Self, Error> {
        // Only `init` itself writes a unit that founds a cluster.
        settings.plan.masters_changed = true;
        let mut record = Self {
            version: VERSION,
            serial: 0,
            settings,
            keys: Keys::new(random, now)?,
            encryption,
            earlier_encryption: Vec::new(),
            machines: BTreeMap::new(),
            tokens: BTreeMap::new(),
            kubelets: None,
            tickets: None,
            configuration: Configuration::new(),
        };
        record.check_names(&first.machine, Role::Master, None)?;
        record.enrol(first);
        Ok(record)
    }

    pub(crate) fn parse(json: &[u8]) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let unreadable = |error| Error::Refused(format!("the cluster's record cannot be read: {error}"));
        match serde_json::from_slice::<Versioned>(json).map_err(unreadable)?.version {
            VERSION => serde_json::from_slice(json).map_err(unreadable),
            other => refuse(format!("the cluster's record is of version {other}: upgrade this program")),
        }
    }

    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(crate) fn check_room(&self) -> Result<(), Error> {
        match self.to_json().len() < RECORD_BYTES_MAX {
            true => Ok(()),
            false => {
                refuse("the cluster's record is full: remove machines; `keelstone certs rotate` drops revocations")
            }
        }
    }

    pub(crate) fn add_token(&mut self, token: &str, role: Role, expires_unix_s: i64) -> Result<(), Error> {
        self.check_room()?;
        self.tokens.insert(hash(token), Token { role, expires_unix_s });
        Ok(())
    }

    pub(crate) fn drop_tokens(&mut self) {
        self.tokens.clear();
    }

    fn check_token(&self, token: &str, role: Role, now: i64) -> Result<(), Error> {
        match self.tokens.get(&hash(token)).filter(|token| now < token.expires_unix_s).map(|token| token.role) {
            None => refuse("the token is wrong or has expired: `keelstone token` on a master prints a new one"),
            Some(other) if other != role => refuse(format!("the token is for {other}s, not for a {role}")),
            Some(_) => Ok(()),
        }
    }

    pub fn find(&self, name: &str) -> Option<(Machine, Role)> {
        let plan = &self.settings.plan;
        let masters = plan.masters.iter().map(|master| (master, Role::Master));
        let mut all = masters.chain(plan.nodes.iter().map(|worker| (&worker.machine, Role::Worker)));
        all.find(|(machine, _)| machine.name == name).map(|(machine, role)| (machine.clone(), role))
    }

    /// The names of all masters, workers and nodes of kubeadm.
    pub fn machine_names(&self) -> BTreeSet<String> {
        let machines = self.settings.plan.machines().into_iter().map(|machine| machine.name);
        machines.chain(self.all_kubelets().map(|(name, _)| name.clone())).collect()
    }

    /// The settings as one machine needs them: without the other workers. A worker of 0.2.0 would drop `added_names`, find its
    /// view outdated and ask without a pause.
    pub(crate) fn settings_for(&self, name: &str) -> Settings {
        let mut settings = Settings { added_names: BTreeSet::new(), ..self.settings.clone() };
        settings.plan.nodes.retain(|worker| worker.machine.name == name);
        // Ingress is no flag of a process. A unit must not get the other settings, or it would keep them when they are removed.
        settings.plan.ingress = self.config().applied_to(&settings.plan).ingress;
        settings
    }
}
