//! The two roles of a machine, and where each keeps its files.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{AGENT_UNIT, CONFIG_DIR, SERVER_UNIT};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Master,
    Worker,
}

impl Role {
    /// The folder below [`CONFIG_DIR`] in which `init` and `join` keep the keys.
    pub fn folder(self) -> &'static str {
        match self {
            Self::Master => "pki",
            Self::Worker => "node-pki",
        }
    }

    pub fn pki_dir(self) -> PathBuf {
        Path::new(CONFIG_DIR).join(self.folder())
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
