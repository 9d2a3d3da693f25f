use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::{
    core::v1::NodeSelector,
    resource::v1::{Counter, Device, ResourceSlice},
};
use keelstone_machinery::quantity::Quantity;
use keelstone_runtime::placement;

use super::{amounts::quantity, inventory::Inventory, taken::id};
use crate::{node_info::NodeInfo, selectors::labels_of};

/// A counter by its set and its name.
pub type CounterName<'s> = (&'s str, &'s str);

/// Devices of one driver that are managed together, as far as a node can reach them.
pub struct Pool<'s> {
    pub driver: &'s str,
    pub name: &'s str,
    pub state: State,
    pub devices: Vec<(&'s ResourceSlice, &'s Device)>,
    /// The amounts that devices in use leave of the counters that all devices share.
    pub counters: BTreeMap<CounterName<'s>, Quantity>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Usable,
    /// The pool's driver is still writing the pool's slices.
    Incomplete,
    /// The pool's slices are inconsistent.
    Invalid,
}

/// The pools that the node can reach, in the order in which devices are tried: by driver and name, those last whose devices
/// have to be made ready first.
pub fn gather<'s>(inventory: &'s Inventory, node: &NodeInfo) -> Vec<Pool<'s>> {
    let mut newest: BTreeMap<(&str, &str), Vec<&ResourceSlice>> = BTreeMap::new();
    for slice in inventory.slices_for(&node.name).filter(|slice| !has_groups(slice) && reaches(slice, node)) {
        let pool = newest.entry((&slice.spec.driver, &slice.spec.pool.name)).or_default();
        let generation = slice.spec.pool.generation;
        match pool.first().map_or(generation, |first| first.spec.pool.generation) {
            known if known == generation => pool.push(slice),
            known if known < generation => *pool = vec![slice],
            _ => {}
        }
    }
    let mut pools: Vec<Pool> = newest.into_iter().filter_map(|(id, slices)| pool(inventory, id, slices)).collect();
    let waits = |pool: &Pool| pool.devices.iter().any(|(_, device)| device.binding_conditions.is_some());
    pools.sort_by_key(waits);
    pools
}

/// Devices that exclude each other by groups are an experiment of Kubernetes that is off.
fn has_groups(slice: &ResourceSlice) -> bool {
    let consumed = slice.spec.devices.iter().flatten().flat_map(|device| device.consumes_counters.iter().flatten());
    consumed.into_iter().any(|counters| counters.compatibility_groups.as_ref().is_some_and(|groups| !groups.is_empty()))
}

fn reaches(slice: &ResourceSlice, node: &NodeInfo) -> bool {
    let spec = &slice.spec;
    let has_place = spec.node_name.is_some() || spec.all_nodes == Some(true) || spec.node_selector.is_some();
    match has_place {
        true => is_at(node, spec.node_name.as_deref(), spec.all_nodes, spec.node_selector.as_ref()),
        false => {
            let mut devices = spec.devices.iter().flatten();
            spec.per_device_node_selection == Some(true) && devices.any(|device| is_device_at(device, node))
        }
    }
}

pub fn is_device_at(device: &Device, node: &NodeInfo) -> bool {
    is_at(node, device.node_name.as_deref(), device.all_nodes, device.node_selector.as_ref())
}

fn is_at(node: &NodeInfo, name: Option<&str>, all: Option<bool>, selector: Option<&NodeSelector>) -> bool {
    match name.filter(|name| !name.is_empty()) {
        Some(name) => *node.name == *name,
        None => all == Some(true) || selector.is_some_and(|s| placement::selector_matches(s, labels_of(node))),
    }
}

/// `None`: a newer state of the pool has nothing for the node.
fn pool<'s>(
    inventory: &'s Inventory,
    (driver, name): (&'s str, &'s str),
    mut near: Vec<&'s ResourceSlice>,
) -> Option<Pool<'s>> {
    let count = near.first().map_or(0, |first| first.spec.pool.resource_slice_count);
    let is_whole = |slices: usize| i64::try_from(slices) == Ok(count);
    let mut far: Vec<&ResourceSlice> = Vec::new();
    let mut pool = Pool { driver, name, state: State::Incomplete, devices: Vec::new(), counters: BTreeMap::new() };
    if !is_whole(near.len()) {
        let generation = near.first().map_or(0, |first| first.spec.pool.generation);
        let all = || inventory.slices_of(driver, name);
        if all().any(|slice| slice.spec.pool.generation > generation) {
            return None;
        }
        let same = all().filter(|slice| slice.spec.pool.generation == generation && !has_groups(slice));
        far = same.filter(|slice| !near.iter().any(|near| std::ptr::eq(*near, *slice))).collect();
        if !is_whole(near.len() + far.len()) {
            return Some(pool);
        }
    }
    near.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
    let read = read(inventory, &near, &far);
    pool.state = if read.is_some() { State::Usable } else { State::Invalid };
    (pool.devices, pool.counters) = read.unwrap_or_default();
    Some(pool)
}

type Read<'s> = (Vec<(&'s ResourceSlice, &'s Device)>, BTreeMap<CounterName<'s>, Quantity>);

/// The devices of the slices that the node can reach, and the counters of all; `None` if they do not go together.
fn read<'s>(inventory: &Inventory, near: &[&'s ResourceSlice], far: &[&'s ResourceSlice]) -> Option<Read<'s>> {
    let (mut sets, mut counters) = (BTreeSet::new(), BTreeMap::new());
    for set in near.iter().chain(far).flat_map(|slice| slice.spec.shared_counters.iter().flatten()) {
        if !sets.insert(&set.name) {
            return None;
        }
        let of_set = set.counters.iter().map(|(name, counter)| ((&*set.name, &**name), quantity(&counter.value)));
        counters.extend(of_set);
    }
    let devices = |slices: &[&'s ResourceSlice]| -> Vec<(&'s ResourceSlice, &'s Device)> {
        slices
            .iter()
            .flat_map(|&slice| slice.spec.devices.iter().flatten().map(move |device| (slice, device)))
            .collect()
    };
    let (near, far) = (devices(near), devices(far));
    let mut names = BTreeSet::new();
    if !near.iter().all(|(_, device)| names.insert(&device.name)) {
        return None;
    }
    for (slice, device) in near.iter().chain(&far) {
        let id = id(&slice.spec.driver, &slice.spec.pool.name, &device.name);
        let is_used = inventory.taken.is_whole(&id) || inventory.taken.share(&id).is_some();
        for (name, counter) in consumed(device) {
            let left = counters.get_mut(&name)?;
            if is_used {
                *left = left.sub(quantity(&counter.value));
            }
        }
    }
    Some((near, counters))
}

/// The counters that the device consumes when it is in use.
pub fn consumed(device: &Device) -> impl Iterator<Item = (CounterName<'_>, &Counter)> {
    let sets = device.consumes_counters.iter().flatten();
    sets.flat_map(|set| set.counters.iter().map(|(name, counter)| ((&*set.counter_set, &**name), counter)))
}
