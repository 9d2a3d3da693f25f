//! The allocation that a claim gets, in the words of the API.

use k8s_openapi::{
    api::{
        core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm},
        resource::v1::{
            AllocationResult, Device, DeviceAllocationConfiguration, DeviceAllocationResult, DeviceClass,
            DeviceRequestAllocationResult, ResourceClaim, ResourceSlice,
        },
    },
    apimachinery::pkg::api::resource::Quantity as ApiQuantity,
};

use super::{amounts::Amounts, wish::Wish};

/// A device that was chosen for a request.
pub struct Given<'a> {
    pub wish: Wish<'a>,
    pub slice: &'a ResourceSlice,
    pub device: &'a Device,
    /// The amounts that the request takes of a device that can be shared.
    pub amounts: Option<Amounts>,
}

/// `chosen` has the wish and the class of each request. A share's id is left empty: it is made when it is written.
pub fn grant(claim: &ResourceClaim, chosen: &[(Wish, &DeviceClass)], given: &[Given], node: &str) -> AllocationResult {
    let (results, config) = (given.iter().map(result).collect(), config(claim, chosen));
    let devices = DeviceAllocationResult { results: filled(results), config: filled(config) };
    AllocationResult { devices: Some(devices), node_selector: selector(given, node), allocation_timestamp: None }
}

fn filled<T>(list: Vec<T>) -> Option<Vec<T>> {
    (!list.is_empty()).then_some(list)
}

fn result(given: &Given) -> DeviceRequestAllocationResult {
    let Given { wish, slice, device, amounts } = given;
    let written = amounts.iter().flatten().map(|(name, amount)| (name.clone(), ApiQuantity(amount.to_string())));
    DeviceRequestAllocationResult {
        request: wish.name(),
        driver: slice.spec.driver.clone(),
        pool: slice.spec.pool.name.clone(),
        device: device.name.clone(),
        admin_access: wish.is_admin.then_some(true),
        tolerations: filled(wish.tolerations.to_vec()),
        share_id: amounts.as_ref().map(|_| String::new()),
        consumed_capacity: Some(written.collect()).filter(|all: &std::collections::BTreeMap<_, _>| !all.is_empty()),
        binding_conditions: device.binding_conditions.clone(),
        binding_failure_conditions: device.binding_failure_conditions.clone(),
        skip_node_operations: None,
    }
}

/// The configuration for drivers: each class's once, then the claim's for the requests that were chosen.
fn config(claim: &ResourceClaim, chosen: &[(Wish, &DeviceClass)]) -> Vec<DeviceAllocationConfiguration> {
    let mut all: Vec<DeviceAllocationConfiguration> = Vec::new();
    for (index, (_, class)) in chosen.iter().enumerate() {
        if chosen[..index].iter().any(|(_, other)| other.metadata.name == class.metadata.name) {
            continue;
        }
        let same = chosen.iter().filter(|(_, other)| other.metadata.name == class.metadata.name);
        let requests: Vec<String> = same.map(|(wish, _)| wish.name()).collect();
        let configs = class.spec.iter().flat_map(|spec| spec.config.iter().flatten());
        all.extend(configs.map(|config| DeviceAllocationConfiguration {
            source: "FromClass".into(),
            requests: Some(requests.clone()),
            opaque: config.opaque.clone(),
        }));
    }
    let own =
        claim.spec.iter().flat_map(|spec| spec.devices.iter()).flat_map(|devices| devices.config.iter().flatten());
    for config in own {
        let requests = config.requests.as_deref().unwrap_or_default();
        if requests.is_empty() || chosen.iter().any(|(wish, _)| wish.is_named_by(requests)) {
            all.push(DeviceAllocationConfiguration {
                source: "FromClaim".into(),
                requests: filled(requests.to_vec()),
                opaque: config.opaque.clone(),
            });
        }
    }
    for config in &mut all {
        // No names stand for all requests.
        config.requests.take_if(|requests| chosen.iter().all(|(wish, _)| wish.is_named_by(requests)));
    }
    all
}

/// The nodes on which all the devices can be used.
fn selector(given: &[Given], node: &str) -> Option<NodeSelector> {
    let mut term = NodeSelectorTerm::default();
    for Given { slice, device, .. } in given {
        let (name, selector) = match slice.spec.per_device_node_selection {
            Some(true) => (&device.node_name, &device.node_selector),
            _ => (&slice.spec.node_name, &slice.spec.node_selector),
        };
        if name.is_some() || device.binds_to_node == Some(true) {
            let only = NodeSelectorRequirement {
                key: "metadata.name".into(),
                operator: "In".into(),
                values: Some(vec![node.to_owned()]),
            };
            let term = NodeSelectorTerm { match_fields: Some(vec![only]), match_expressions: None };
            return Some(NodeSelector { node_selector_terms: vec![term] });
        }
        for more in selector.iter().flat_map(|selector| selector.node_selector_terms.first()) {
            join(&mut term.match_fields, more.match_fields.as_ref());
            join(&mut term.match_expressions, more.match_expressions.as_ref());
        }
    }
    let says_something = term.match_fields.is_some() || term.match_expressions.is_some();
    says_something.then(|| NodeSelector { node_selector_terms: vec![term] })
}

fn join(all: &mut Option<Vec<NodeSelectorRequirement>>, more: Option<&Vec<NodeSelectorRequirement>>) {
    for requirement in more.into_iter().flatten() {
        let all = all.get_or_insert_default();
        if !all.contains(requirement) {
            all.push(requirement.clone());
        }
    }
}
