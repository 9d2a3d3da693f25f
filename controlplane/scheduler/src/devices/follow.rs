use futures::FutureExt;
use k8s_openapi::api::resource::v1::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice};
use keelstone_client::{Store, StoreEvent, Subscription};
use keelstone_runtime::SharedInformers;

use super::Devices;

pub enum DeviceChange {
    Claim(StoreEvent<ResourceClaim>),
    Slice(StoreEvent<ResourceSlice>),
    Class(StoreEvent<DeviceClass>),
    Rule(StoreEvent<DeviceTaintRule>),
}

/// Where the changes of [`Devices`] come from.
pub struct DeviceChanges {
    claims: Subscription<ResourceClaim>,
    slices: Subscription<ResourceSlice>,
    classes: Subscription<DeviceClass>,
    rules: Subscription<DeviceTaintRule>,
}

impl DeviceChanges {
    pub fn of(informers: &SharedInformers) -> Self {
        Self {
            claims: informers.store().subscribe(),
            slices: informers.store().subscribe(),
            classes: informers.store().subscribe(),
            rules: informers.store().subscribe(),
        }
    }

    pub fn claims(&self) -> &Store<ResourceClaim> {
        self.claims.store()
    }

    pub async fn wait_synced(&self) {
        let (claims, slices) = (self.claims.store(), self.slices.store());
        let (classes, rules) = (self.classes.store(), self.rules.store());
        tokio::join!(claims.wait_synced(), slices.wait_synced(), classes.wait_synced(), rules.wait_synced());
    }

    /// Waits for the next change. The future may be dropped at any moment.
    pub async fn next(&mut self) -> DeviceChange {
        tokio::select! {
            biased;
            change = self.claims.next() => DeviceChange::Claim(change),
            change = self.slices.next() => DeviceChange::Slice(change),
            change = self.classes.next() => DeviceChange::Class(change),
            change = self.rules.next() => DeviceChange::Rule(change),
        }
    }

    pub fn take(&self, change: DeviceChange, devices: &mut Devices) {
        match change {
            DeviceChange::Claim(change) => devices.claims.take(change, self.claims.store()),
            DeviceChange::Slice(change) => devices.slices.take(change, self.slices.store()),
            DeviceChange::Class(change) => devices.classes.take(change, self.classes.store()),
            DeviceChange::Rule(change) => devices.rules.take(change, self.rules.store()),
        }
    }

    /// Takes over all changes that there are; false if there is none.
    pub fn follow(&mut self, devices: &mut Devices) -> bool {
        // Read first: a later version may not be among the changes below, so it must not count as seen.
        let version = self.claims.store().version();
        let mut has_changed = false;
        while let Some(change) = self.next().now_or_never() {
            self.take(change, devices);
            has_changed = true;
        }
        devices.caught_up(version);
        has_changed
    }
}
