//! Gives devices to claims. Pure: from what drivers offer, what others have and what claims ask for to what they get.
//!
//! `pools` has what a node can reach, `taken` what is in use, `wish` what a request asks for. `search` tries one device after
//! the other until all claims have theirs; `grant` says that in the words of the API.

mod amounts;
mod constraint;
mod follow;
mod grant;
mod inventory;
mod pools;
mod search;
mod selectors;
mod taken;
mod wish;

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::resource::v1::{AllocationResult, DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice};
use keelstone_client::Object;
use keelstone_runtime::devices::allocation;

use crate::storage::Objects;
pub use follow::{DeviceChange, DeviceChanges};
pub use inventory::Inventory;
pub(crate) use search::SELECTOR_FAILED;
pub use selectors::Selectors;
pub use taken::Taken;

/// The scheduler's view of devices and of their claims.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Devices {
    pub claims: Objects<ResourceClaim>,
    pub slices: Objects<ResourceSlice>,
    pub classes: Objects<DeviceClass>,
    pub rules: Objects<DeviceTaintRule>,
    /// The allocations that claims are about to get, by the claim's uid: the cache does not show them yet.
    pending: BTreeMap<String, Pending>,
    pub selectors: Arc<Selectors>,
}

#[derive(Clone, Debug, PartialEq)]
struct Pending {
    /// The claim's key. The scheduler may be about to make the claim itself.
    claim: String,
    allocation: Arc<AllocationResult>,
    /// The version of the claim's last state, once that is known.
    until: Option<u64>,
}

impl Devices {
    /// The claim is about to get these devices: no other claim can have them.
    pub fn expect(&mut self, claim: &ResourceClaim, allocation: Arc<AllocationResult>) {
        self.pending.insert(claim.uid().to_owned(), Pending { claim: claim.key(), allocation, until: None });
    }

    /// Notes that the outcome of a claim's allocation is known: the cache shows it from this version on.
    pub fn decided(&mut self, uid: &str, version: u64) {
        if let Some(pending) = self.pending.get_mut(uid) {
            pending.until = Some(version);
        }
    }

    /// The cache has reached this version of claims.
    pub fn caught_up(&mut self, version: u64) {
        self.pending.retain(|_, pending| pending.until.is_none_or(|until| until > version));
    }

    pub fn is_pending(&self, claim: &ResourceClaim) -> bool {
        self.pending.contains_key(claim.uid())
    }

    /// The cache shows the claim with devices already.
    fn shows(&self, pending: &Pending) -> bool {
        self.claims.get(&pending.claim).is_some_and(|claim| allocation(claim).is_some())
    }

    /// All devices with what is taken of them.
    pub fn inventory(&self) -> Inventory {
        let mut taken = Taken::default();
        self.claims.values().filter_map(|claim| allocation(claim)).for_each(|allocation| taken.add(allocation));
        self.pending.values().filter(|pending| !self.shows(pending)).for_each(|pending| taken.add(&pending.allocation));
        Inventory::new(&self.slices, &self.rules, &self.classes, taken, self.selectors.clone())
    }
}
