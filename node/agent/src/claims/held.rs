//! The claims that drivers have made ready on this node, and the pods that use them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_plugin_api::dra::Claim;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// The claim's requests that it is for; none: all of them.
    pub requests: Vec<String>,
    /// The CDI ids of the devices that the runtime gives to containers.
    pub cdi_ids: Vec<String>,
}

/// A claim that a pod of this node uses, or is about to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    pub namespace: String,
    pub name: String,
    /// By uid.
    pub pods: BTreeSet<String>,
    /// By driver, what it has made ready; `None`: perhaps something.
    pub drivers: BTreeMap<String, Option<Vec<Device>>>,
    /// The drivers have been asked since the agent began: before that the machine may have started anew.
    #[serde(skip)]
    pub is_fresh: bool,
}

impl Held {
    pub fn is_ready(&self) -> bool {
        self.drivers.values().all(Option::is_some)
    }

    /// As drivers know it.
    pub fn claim(&self, uid: &str) -> Claim {
        Claim { namespace: self.namespace.clone(), uid: uid.to_owned(), name: self.name.clone() }
    }

    /// The devices of one request, or of all if it is empty.
    pub fn cdi_ids<'h>(&'h self, request: &'h str) -> impl Iterator<Item = &'h String> {
        let of_request = move |device: &&Device| {
            request.is_empty() || device.requests.is_empty() || device.requests.iter().any(|name| name == request)
        };
        self.drivers.values().flatten().flatten().filter(of_request).flat_map(|device| &device.cdi_ids)
    }
}
