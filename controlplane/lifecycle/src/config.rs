//! The cluster's configuration: the flags that all machines take from the record, and the release that it is committed to.
//!
//! A process reads its flags once, and restarts when they change. So no other part has to follow a setting.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Error, Role, hash, pki::Pki, plan::Plan};

/// The file of a machine's [`ClusterConfig`], among its keys.
const FILE: &str = "config.json";
/// This program's minor release.
pub const RELEASE: &str = concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"));

/// A larger configuration file is refused.
pub const FILE_BYTES_MAX: usize = 1 << 20;

/// Keys of the section `cluster`, each with the words that it adds to a command line.
pub type Section = BTreeMap<String, Vec<String>>;

/// The switch by which workers serve Ingresses.
pub const INGRESS: &str = "ingress";
/// The key that finalizes the upgrade to the release that it names. The record does not keep it.
pub const FINALIZE_UPGRADE: &str = "finalize-upgrade";
const LOAD_BALANCER_RANGE: &str = "load-balancer-range";
/// The `pod-max-pids` of new clusters and of the hardened profile.
pub const POD_PIDS_DEFAULT: &str = "4096";

const MASTERS: &[Role] = &[Role::Master];
const WORKERS: &[Role] = &[Role::Worker];
const ALL: &[Role] = &[Role::Master, Role::Worker];

/// The keys that the record keeps, with the roles that follow each. All but [`INGRESS`] are flags of these roles' commands.
pub const KEYS: &[(&str, &[Role])] = &[
    ("admission-control-config-file", MASTERS),
    ("controllers", MASTERS),
    ("default-toleration-s", MASTERS),
    ("dns-hosts", WORKERS),
    ("dns-rewrites", WORKERS),
    ("dns-stub-domains", WORKERS),
    ("enable-admission-plugins", MASTERS),
    ("hardened", ALL),
    ("history-retention", MASTERS),
    ("image-credential-provider-bin-dir", WORKERS),
    ("image-credential-provider-config", WORKERS),
    (INGRESS, WORKERS),
    ("load-balancer-class", MASTERS),
    (LOAD_BALANCER_RANGE, MASTERS),
    ("manifests-dir", MASTERS),
    ("pod-max-pids", WORKERS),
    ("pod-network-encryption", ALL),
    ("pod-network-vxlan", ALL),
    ("quota-backend-bytes", MASTERS),
    ("registry-mirrors", WORKERS),
    ("seccomp-default", WORKERS),
    ("tls-cipher-suites", ALL),
    ("tls-min-version", ALL),
];

/// What a cluster that this release creates has without being asked. An upgraded one keeps its behavior.
pub(crate) fn defaults() -> Section {
    Section::from([("pod-max-pids".to_owned(), vec![format!("--pod-max-pids={POD_PIDS_DEFAULT}")])])
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterConfig {
    /// No machine may go back behind this minor release. `None`: 0.2 or earlier.
    pub finalized: Option<String>,
    pub flags: Section,
}

impl ClusterConfig {
    /// A machine's copy, which is empty on a machine without a record.
    pub fn read(pki: &Pki) -> Result<Self, Error> {
        if !pki.has(FILE) {
            return Ok(Self::default());
        }
        let damaged = |why| Error::Usage(format!("{}: {why}; delete it to get a new copy", pki.path(FILE).display()));
        serde_json::from_str(&pki.read(FILE)?).map_err(damaged)
    }

    pub(crate) fn write(&self, pki: &Pki) -> Result<(), Error> {
        let text = (*self != Self::default()).then(|| serde_json::to_string_pretty(self).unwrap_or_default());
        Ok(pki.write_or_remove(FILE, &text.unwrap_or_default())?)
    }

    /// The flags of one role. Those that only a newer release knows are left out.
    pub fn flags_of(&self, role: Role) -> Section {
        let follows = |key: &str| KEYS.iter().any(|(known, roles)| *known == key && roles.contains(&role));
        self.flags.iter().filter(|(key, _)| follows(key)).map(|(key, words)| (key.clone(), words.clone())).collect()
    }

    /// The plan that is in effect: these keys take the place of the flags of `init` and `machines` that have their names.
    pub(crate) fn applied_to(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        if let Some(words) = self.flags.get(INGRESS) {
            plan.ingress = !words.is_empty();
        }
        if let Some(words) = self.flags.get(LOAD_BALANCER_RANGE) {
            plan.load_balancer_range = (!words.is_empty()).then(|| values(words));
        }
        plan
    }

    /// Whether this release may write what the one before cannot read.
    pub fn is_finalized(&self) -> bool {
        self.finalized.as_deref().and_then(minor_release) >= minor_release(RELEASE)
    }

    pub(crate) fn digest(&self) -> String {
        hash(serde_json::to_vec(self).unwrap_or_default())
    }
}

/// The values in the words `--flag=value`, joined by commas.
pub(crate) fn values(words: &[String]) -> String {
    words.iter().filter_map(|word| Some(word.split_once('=')?.1)).collect::<Vec<_>>().join(",")
}

/// The first two numbers of `0.3` or `0.3.1`.
pub fn minor_release(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split('.').map(|number| number.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}

#[cfg(test)]
mod tests {
    use keelstone_store_server::StoreConfig;

    /// The store raises its level by itself once all members support the next one, and an older release then refuses to start.
    #[test]
    fn the_stores_feature_level_is_that_of_the_release_to_which_a_cluster_can_go_back() {
        const LEVEL_OF_PREVIOUS_RELEASE: u32 = 3;
        assert_eq!(
            StoreConfig::new("m1", Vec::new(), "data").feature_level,
            LEVEL_OF_PREVIOUS_RELEASE,
            "a master must report the previous release's level until `ClusterConfig::is_finalized`: add that gate, and \
             replace this test with one for it"
        );
    }
}
