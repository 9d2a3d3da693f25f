//! The two roles of a machine, and where an installation keeps its files.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

/// The keys and the flags of an installation.
pub const CONFIG_DIR: &str = "/etc/keelstone";
/// The data of an installation.
pub const DATA_DIR: &str = "/var/lib/keelstone";
/// A master's continuous backup.
pub const BACKUP_DIR: &str = "/var/lib/keelstone/backup";
/// The directory in a backup that has the record's copy.
pub const BACKUP_KEYS: &str = "keys";
/// A backup from S3, while `restore` runs.
pub const DOWNLOAD_DIR: &str = "/var/lib/keelstone/download";
/// The restored data, until it takes the place of a master's.
pub const RESTORE_DIR: &str = "/var/lib/keelstone/restore";
/// The data, backups and keys of this machine's earlier masters, in a numbered directory for each.
pub const REPLACED_DIR: &str = "/var/lib/keelstone/replaced";
/// The administrator's kubeconfig, in [`CONFIG_DIR`].
pub const ADMIN_KUBECONFIG: &str = "admin.kubeconfig";
/// A master's EncryptionConfiguration, among its keys.
pub const ENCRYPTION: &str = "encryption.yaml";
/// The CAs of an imported cluster's kubelets, among a master's keys, if they have their own. No machine's name has a dot.
pub const KUBELET_CA: &str = "kubelets.ca.crt";
/// The key that seals the record, among a master's keys.
pub const RECOVERY_KEY: &str = "recovery.key";

pub const SERVER_UNIT: &str = "keelstone-server.service";
pub const AGENT_UNIT: &str = "keelstone-agent.service";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Master,
    Worker,
}

impl Role {
    /// The name of the directory of keys, in [`CONFIG_DIR`].
    pub fn pki_name(self) -> &'static str {
        match self {
            Self::Master => "pki",
            Self::Worker => "node-pki",
        }
    }

    pub fn pki_dir(self) -> PathBuf {
        Path::new(CONFIG_DIR).join(self.pki_name())
    }

    pub const fn data_dir(self) -> &'static str {
        match self {
            Self::Master => "/var/lib/keelstone/master",
            Self::Worker => "/var/lib/keelstone/node",
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Self::Master => SERVER_UNIT,
            Self::Worker => AGENT_UNIT,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Master => "master",
            Self::Worker => "worker",
        })
    }
}
