//! How much of a device's capacities a request takes.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::resource::v1::{CapacityRequestPolicy, Device, DeviceCapacity},
    apimachinery::pkg::api::resource::Quantity as ApiQuantity,
};
use keelstone_machinery::quantity::Quantity;

pub type Amounts = BTreeMap<String, Quantity>;
type Requested<'a> = Option<&'a BTreeMap<String, ApiQuantity>>;

pub fn quantity(of: &ApiQuantity) -> Quantity {
    Quantity::parse(&of.0).unwrap_or(Quantity::from_units(0))
}

pub fn read(amounts: Requested) -> Amounts {
    amounts.into_iter().flatten().map(|(name, amount)| (name.clone(), quantity(amount))).collect()
}

pub fn add(to: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let sum = to.entry(name.clone()).or_insert(Quantity::from_units(0));
        *sum = sum.add(*amount);
    }
}

/// The amount that a request takes of each capacity. Of a capacity that it does not name it takes as much as the device
/// says, or all of it.
///
/// # Errors
/// The request is for more than a number can say.
pub fn taken(device: &Device, requested: Requested) -> Result<Amounts, String> {
    let amount = |(name, capacity): (&String, &DeviceCapacity)| {
        let amount = taken_of(capacity, requested.and_then(|requested| requested.get(name)).map(quantity));
        match amount.filter(|amount| !amount.is_negative()) {
            Some(amount) => Ok((name.clone(), amount)),
            None => Err(format!("capacity \"{name}\": the request cannot be represented in the device's steps")),
        }
    };
    device.capacity.iter().flatten().map(amount).collect()
}

fn taken_of(capacity: &DeviceCapacity, requested: Option<Quantity>) -> Option<Quantity> {
    let policy = capacity.request_policy.as_ref();
    let Some(requested) = requested else {
        let default = policy.and_then(|policy| policy.default.as_ref());
        return Some(quantity(default.unwrap_or(&capacity.value)));
    };
    let Some(policy) = policy else { return Some(requested) };
    if let Some(range) = &policy.valid_range {
        let (min, step) = (quantity(&range.min), range.step.as_ref().map(quantity));
        return match step {
            _ if requested < min => Some(min),
            None => Some(requested),
            Some(step) => requested.stepped(min, step),
        };
    }
    let mut values = policy.valid_values.iter().flatten().map(quantity);
    Some(values.find(|value| requested <= *value).unwrap_or(requested))
}

/// The device lets so much be taken at a time.
fn is_allowed(policy: &CapacityRequestPolicy, amount: Quantity) -> bool {
    if policy.default.as_ref().is_some_and(|default| quantity(default) == amount) {
        return true;
    }
    if let Some(range) = &policy.valid_range {
        let is_step = |step: &ApiQuantity| amount.stepped(quantity(&range.min), quantity(step)) == Some(amount);
        return range.max.as_ref().is_none_or(|max| amount <= quantity(max)) && range.step.as_ref().is_none_or(is_step);
    }
    let values = policy.valid_values.as_deref().unwrap_or_default();
    values.is_empty() || values.iter().any(|value| quantity(value) == amount)
}

/// The device has what is asked for, beside what is used of it.
///
/// # Errors
/// As [`taken`].
pub fn fits(device: &Device, requested: Requested, used: &[&Amounts]) -> Result<bool, String> {
    let capacities = device.capacity.as_ref();
    let has = |name: &String| capacities.is_some_and(|capacities| capacities.contains_key(name));
    if !requested.into_iter().flatten().all(|(name, _)| has(name)) {
        return Ok(false);
    }
    let taken = taken(device, requested)?;
    Ok(capacities.into_iter().flatten().all(|(name, capacity)| {
        let amount = taken[name];
        let all = used.iter().filter_map(|used| used.get(name)).fold(amount, |sum, used| sum.add(*used));
        capacity.request_policy.as_ref().is_none_or(|policy| is_allowed(policy, amount))
            && all <= quantity(&capacity.value)
    }))
}
