//! The claims that drivers have made ready on this node, and the pods that use them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_plugin_api::dra::Claim;
use serde::{Deserialize, Serialize};

use crate::pod_resources::pb::{CdiDevice, ClaimResource, DynamicResource};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// The claim's requests that it is for; none: all of them.
    pub requests: Vec<String>,
    /// The CDI ids of the devices that the runtime gives to containers.
    pub cdi_ids: Vec<String>,
    /// Its pool and name; empty in what earlier releases have noted.
    #[serde(default)]
    pub pool: String,
    #[serde(default)]
    pub name: String,
    pub share_id: Option<String>,
}

impl Device {
    /// An empty request stands for all.
    pub fn is_for(&self, request: &str) -> bool {
        request.is_empty() || self.requests.is_empty() || self.requests.iter().any(|name| name == request)
    }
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

    /// Each device with the name of its driver.
    pub fn devices(&self) -> impl Iterator<Item = (&String, &Device)> {
        self.drivers.iter().flat_map(|(driver, all)| all.iter().flatten().map(move |device| (driver, device)))
    }

    /// The devices of one request, or of all if it is empty.
    pub fn cdi_ids<'h>(&'h self, request: &'h str) -> impl Iterator<Item = &'h String> {
        let all = self.drivers.values().flatten().flatten();
        all.filter(move |device| device.is_for(request)).flat_map(|device| &device.cdi_ids)
    }

    /// The devices of these requests, as monitoring programs are told of them.
    pub fn listed(&self, requests: &[&str]) -> DynamicResource {
        let own = self.devices().filter(|(_, device)| requests.iter().any(|request| device.is_for(request)));
        let listed = own.map(|(driver, device)| ClaimResource {
            cdi_devices: device.cdi_ids.iter().map(|id| CdiDevice { name: id.clone() }).collect(),
            driver_name: driver.clone(),
            pool_name: device.pool.clone(),
            device_name: device.name.clone(),
            share_id: device.share_id.clone(),
        });
        DynamicResource {
            claim_name: self.name.clone(),
            claim_namespace: self.namespace.clone(),
            claim_resources: listed.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_that_an_earlier_release_has_noted_is_read() {
        let device: Device = serde_json::from_str(r#"{"requests": ["big"], "cdi_ids": ["d/gpu=1"]}"#).unwrap();
        assert!(device.is_for("big") && !device.is_for("small") && device.name.is_empty());
    }
}
