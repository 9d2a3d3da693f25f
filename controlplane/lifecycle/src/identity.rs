//! Who a machine is in its cluster.

use serde::{Deserialize, Serialize};

use crate::{Error, Role, new_secret, pki::Pki, plan::Machine};

/// The file of a machine's identity, among its keys.
pub(crate) const FILE: &str = "machine.json";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub machine: Machine,
    pub role: Role,
    /// Proves the machine to the masters. Unlike a certificate it does not expire while the machine is switched off.
    pub(crate) secret: String,
    /// The command that installed the machine.
    pub(crate) command: String,
    /// The name of the CA that signed when `secret` was made. A worker replaces its secret when another one signs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) secret_signer: Option<String>,
    /// Replaces `secret` once a master has confirmed it. Until then the masters may know either of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next_secret: Option<String>,
}

impl Identity {
    pub(crate) fn new(machine: Machine, role: Role, command: &str, random: &dyn keelstone_env::Random) -> Self {
        let (secret, command) = (new_secret(random), command.to_owned());
        Self { machine, role, secret, command, secret_signer: None, next_secret: None }
    }

    /// `None` for a directory of keys that belongs to no machine of a record.
    pub fn read(pki: &Pki) -> Result<Option<Self>, Error> {
        let parse = || {
            let parsed = serde_json::from_str(&pki.read(FILE)?);
            parsed.map_err(|error| Error::Usage(format!("{}: {error}", pki.path(FILE).display())))
        };
        pki.has(FILE).then(parse).transpose()
    }

    pub(crate) fn write(&self, pki: &Pki) -> Result<(), Error> {
        Ok(pki.write(FILE, &serde_json::to_string_pretty(self).map_err(Error::of)?)?)
    }

    pub(crate) fn secrets(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.secret).chain(&self.next_secret)
    }
}
