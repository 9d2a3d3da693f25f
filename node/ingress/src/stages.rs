//! The order in which Ingresses have asked for their hosts.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::networking::v1::Ingress;
use keelstone_client::Object;

/// The API server's record of the hosts that updates have added: `HOST=SECONDS,...`, in seconds since 1970.
const ADDED_HOSTS: &str = "keelstone.io/hosts-added";

/// An Ingress at one moment: its creation, or an update that has added hosts.
pub struct Stage<'a> {
    pub ingress: &'a Ingress,
    /// The hosts that this update has added; `None` for the creation.
    update: Option<BTreeSet<&'a str>>,
    /// At the creation, the hosts of all updates.
    later: BTreeSet<&'a str>,
}

impl Stage<'_> {
    /// Whether the Ingress has got this one of its hosts at this stage.
    pub fn has(&self, host: &str) -> bool {
        self.update.as_ref().map_or_else(|| !self.later.contains(host), |added| added.contains(host))
    }
}

/// The earliest first. Within one second, creations come before updates.
pub fn in_order<'a>(ingresses: &[&'a Ingress]) -> Vec<Stage<'a>> {
    let mut stages = Vec::new();
    for &ingress in ingresses {
        let created_s = ingress.metadata.creation_timestamp.as_ref().map_or(i64::MIN, |time| time.0.as_second());
        let added = added_hosts(ingress);
        let mut updates = BTreeMap::<i64, BTreeSet<&str>>::new();
        for (host, unix_s) in &added {
            updates.entry(created_s.max(*unix_s)).or_default().insert(*host);
        }
        stages.push((created_s, Stage { ingress, update: None, later: added.into_keys().collect() }));
        let stage = |hosts| Stage { ingress, update: Some(hosts), later: BTreeSet::new() };
        stages.extend(updates.into_iter().map(|(unix_s, hosts)| (unix_s, stage(hosts))));
    }
    stages.sort_by_cached_key(|(unix_s, stage)| (*unix_s, stage.update.is_some(), stage.ingress.key()));
    stages.into_iter().map(|(_, stage)| stage).collect()
}

fn added_hosts(ingress: &Ingress) -> BTreeMap<&str, i64> {
    let entries =
        ingress.annotation(ADDED_HOSTS).unwrap_or_default().split(',').filter_map(|entry| entry.split_once('='));
    entries.filter_map(|(host, unix_s)| Some((host, unix_s.parse().ok()?))).collect()
}
