use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::resource::v1::{AllocationResult, DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice};
use keelstone_runtime::devices::selects;

use super::{search::Search, selectors::Selectors, taken::Taken};
use crate::{node_info::NodeInfo, storage::Objects};

/// All devices of the cluster, with what is taken of them.
pub struct Inventory {
    slices: Vec<Arc<ResourceSlice>>,
    /// The indexes of slices in the list: of the slices that belong to a node, and of all others.
    by_node: BTreeMap<String, Vec<usize>>,
    anywhere: Vec<usize>,
    /// By driver and pool.
    by_pool: BTreeMap<(String, String), Vec<usize>>,
    pub classes: Objects<DeviceClass>,
    pub taken: Taken,
    pub selectors: Arc<Selectors>,
}

impl Inventory {
    pub fn new(
        slices: &Objects<ResourceSlice>,
        rules: &Objects<DeviceTaintRule>,
        classes: &Objects<DeviceClass>,
        taken: Taken,
        selectors: Arc<Selectors>,
    ) -> Self {
        let slices = slices.values().map(|slice| tainted(slice, rules)).collect();
        let (by_node, anywhere, by_pool) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
        let mut all = Self { slices, by_node, anywhere, by_pool, classes: classes.clone(), taken, selectors };
        for (index, slice) in all.slices.iter().enumerate() {
            let spec = &slice.spec;
            match spec.node_name.as_ref().filter(|name| !name.is_empty()) {
                Some(node) => all.by_node.entry(node.clone()).or_default().push(index),
                None => all.anywhere.push(index),
            }
            let pool = (spec.driver.clone(), spec.pool.name.clone());
            all.by_pool.entry(pool).or_default().push(index);
        }
        all
    }

    fn at<'s>(&'s self, indexes: Option<&'s Vec<usize>>) -> impl Iterator<Item = &'s ResourceSlice> {
        indexes.into_iter().flatten().map(|index| &*self.slices[*index])
    }

    /// The slices that may have something for the node.
    pub fn slices_for(&self, node: &str) -> impl Iterator<Item = &ResourceSlice> + use<'_> {
        self.at(self.by_node.get(node)).chain(self.at(Some(&self.anywhere)))
    }

    pub fn slices_of(&self, driver: &str, pool: &str) -> impl Iterator<Item = &ResourceSlice> + use<'_> {
        self.at(self.by_pool.get(&(driver.to_owned(), pool.to_owned())))
    }

    /// The allocation that each claim gets if their pod runs on the node; `None` if they cannot all have the devices
    /// that they ask for.
    ///
    /// # Errors
    /// Something is wrong with a claim, or with what its class or its devices say.
    pub fn allocate(
        &self,
        node: &NodeInfo,
        claims: &[Arc<ResourceClaim>],
    ) -> Result<Option<Vec<AllocationResult>>, String> {
        Search::new(self, node, claims)?.run()
    }
}

/// The slice with the taints that administrators give its devices.
fn tainted(slice: &Arc<ResourceSlice>, rules: &Objects<DeviceTaintRule>) -> Arc<ResourceSlice> {
    let mut changed: Option<ResourceSlice> = None;
    let (driver, pool) = (&slice.spec.driver, &slice.spec.pool.name);
    for rule in rules.values() {
        let selector = rule.spec.device_selector.as_ref();
        for (index, device) in slice.spec.devices.iter().flatten().enumerate() {
            if selects(selector, driver, pool, &device.name) {
                let devices = changed.get_or_insert_with(|| (**slice).clone()).spec.devices.get_or_insert_default();
                devices[index].taints.get_or_insert_default().push(rule.spec.taint.clone());
            }
        }
    }
    changed.map_or_else(|| slice.clone(), Arc::new)
}
