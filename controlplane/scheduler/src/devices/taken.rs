use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::resource::v1::AllocationResult;

use super::amounts::{self, Amounts};

/// A device by its driver, its pool and its name.
pub fn id(driver: &str, pool: &str, device: &str) -> String {
    format!("{driver}/{pool}/{device}")
}

/// The devices, and shares of devices, that claims hold.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Taken {
    whole: BTreeSet<String>,
    /// Devices that several claims can have, with the amounts that are used of them.
    shares: BTreeMap<String, Amounts>,
}

impl Taken {
    /// Devices for administration are not taken from others.
    pub fn add(&mut self, allocation: &AllocationResult) {
        let results = allocation.devices.iter().flat_map(|devices| devices.results.iter().flatten());
        for result in results.filter(|result| result.admin_access != Some(true)) {
            let id = id(&result.driver, &result.pool, &result.device);
            if result.share_id.is_none() {
                self.whole.insert(id);
                continue;
            }
            let used = amounts::read(result.consumed_capacity.as_ref());
            amounts::add(self.shares.entry(id).or_default(), &used);
        }
    }

    pub fn is_whole(&self, id: &str) -> bool {
        self.whole.contains(id)
    }

    /// The amounts that are used of a shared device; `None` if no claim has a share of it.
    pub fn share(&self, id: &str) -> Option<&Amounts> {
        self.shares.get(id)
    }
}
