//! The status of a claim: the devices that it has, their consumers, and the status that their drivers report.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::{claim_spec, claim_spec::RequestNames, names, resource_claim, taints};
use crate::check;
use crate::conditions;
use crate::equal;
use crate::json::{at, child, has, items, remove, set, text};
use crate::pod_spec::validate::node_selector;

const USERS_MAX: usize = 256;
const RESULTS_MAX: usize = 32;
const CONDITIONS_MAX: usize = 8;
const DATA_BYTES_MAX: usize = 10 * 1024;
const INTERFACE_BYTES_MAX: usize = 256;
const HARDWARE_BYTES_MAX: usize = 128;
const ADDRESSES_MAX: usize = 16;

/// Driver, pool, device and share: what tells allocated devices apart.
type Id<'a> = [&'a str; 4];

fn id(device: &Value) -> Id<'_> {
    ["driver", "pool", "device", "shareID"].map(|field| text(device, field))
}

fn allocated(object: &Value) -> BTreeSet<Id<'_>> {
    items(object, "status.allocation.devices.results").iter().map(id).collect()
}

pub fn default(object: &mut Value) {
    let results = object.pointer_mut("/status/allocation/devices/results").and_then(Value::as_array_mut);
    results.into_iter().flatten().for_each(taints::default_tolerations);
}

/// Drops the status that drivers reported for devices that are no longer allocated.
pub fn forget_returned_devices(new: &mut Value, old: &Value) {
    let (before, now) = (allocated(old), allocated(new));
    let listed = items(new, "status.devices");
    let kept: Vec<Value> =
        listed.iter().filter(|device| now.contains(&id(device)) || !before.contains(&id(device))).cloned().collect();
    if kept.len() == listed.len() {
        return;
    }
    let Some(status) = child(new, "status") else { return };
    if kept.is_empty() {
        remove(status, "devices");
    } else {
        set(status, "devices", kept);
    }
}

/// The rules of a change of the status.
pub fn check(new: &Value, old: &Value, causes: &mut Causes) {
    check_users(new, old, causes);
    let (allocation, before) = (at(new, "status.allocation"), at(old, "status.allocation"));
    if allocation.is_object() && before.is_object() {
        equal::immutable(causes, &resource_claim::INFO, "status.allocation", new, old);
    } else if allocation.is_object() {
        check_allocation(allocation, &RequestNames::of(at(new, "spec")), causes);
    }
    let (mut seen, given) = (BTreeSet::new(), allocated(new));
    for (index, device) in items(new, "status.devices").iter().enumerate() {
        let path = format!("status.devices[{index}]");
        check_device(device, &path, causes);
        if !given.contains(&id(device)) {
            let detail = "must be an allocated device in the claim";
            check::invalid(causes, &path, &id(device).join("/").into(), detail);
        }
        if !seen.insert(id(device)) {
            check::duplicate(causes, &path, &id(device).join("/"));
        }
    }
}

fn check_users(new: &Value, old: &Value, causes: &mut Causes) {
    let (path, users) = ("status.reservedFor", items(new, "status.reservedFor"));
    if users.len() > USERS_MAX {
        return check::too_many(causes, path, users.len(), USERS_MAX);
    }
    let mut seen = BTreeSet::new();
    for (index, user) in users.iter().enumerate() {
        let path = format!("{path}[{index}]");
        for field in ["resource", "name", "uid"].iter().filter(|field| text(user, field).is_empty()) {
            check::required(causes, &format!("{path}.{field}"), "");
        }
        if !seen.insert(text(user, "uid")) {
            check::duplicate(causes, &path, text(user, "uid"));
        }
    }
    if users.is_empty() {
        return;
    }
    if !has(new, "status.allocation") {
        check::forbidden(causes, path, "may not be specified when `allocated` is not set");
    } else if has(new, "metadata.deletionTimestamp")
        && users.iter().any(|user| !items(old, "status.reservedFor").contains(user))
    {
        let detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set";
        check::forbidden(causes, path, detail);
    }
}

fn check_allocation(allocation: &Value, requests: &RequestNames<'_>, causes: &mut Causes) {
    let (path, results) = ("status.allocation.devices.results", items(allocation, "devices.results"));
    if claim_spec::fits(results, RESULTS_MAX, path, causes) {
        for (index, result) in results.iter().enumerate() {
            let path = format!("{path}[{index}]");
            requests.check(text(result, "request"), &format!("{path}.request"), causes);
            check_names(result, &path, causes);
            taints::check_binding_conditions(result, &path, causes);
            for (index, toleration) in items(result, "tolerations").iter().enumerate() {
                taints::check_toleration(toleration, &format!("{path}.tolerations[{index}]"), causes);
            }
        }
    }
    let (path, configs) = ("status.allocation.devices.config", items(allocation, "devices.config"));
    // The configurations of the claim and of its class.
    if claim_spec::fits(configs, 2 * claim_spec::CONFIGS_MAX, path, causes) {
        for (index, config) in configs.iter().enumerate() {
            let path = format!("{path}[{index}]");
            let source = text(config, "source");
            check::required_one_of(causes, &format!("{path}.source"), source, &["FromClaim", "FromClass"]);
            requests.check_list(config, &path, causes);
            claim_spec::check_config(config, &path, causes);
        }
    }
    if has(allocation, "nodeSelector") {
        node_selector(at(allocation, "nodeSelector"), "status.allocation.nodeSelector", causes);
    }
}

fn check_names(device: &Value, path: &str, causes: &mut Causes) {
    check::driver_name(causes, &format!("{path}.driver"), text(device, "driver"));
    names::pool(causes, &format!("{path}.pool"), text(device, "pool"));
    check::dns_label(causes, &format!("{path}.device"), text(device, "device"));
    if has(device, "shareID") && !is_uuid(text(device, "shareID")) {
        let detail = "must be a UUID in lower case, as `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx`";
        check::invalid(causes, &format!("{path}.shareID"), at(device, "shareID"), detail);
    }
}

fn check_device(device: &Value, path: &str, causes: &mut Causes) {
    check_names(device, path, causes);
    let count = items(device, "conditions").len();
    if count > CONDITIONS_MAX {
        check::too_many(causes, &format!("{path}.conditions"), count, CONDITIONS_MAX);
    }
    let mut own = Causes::new();
    conditions::check(device, "conditions", &mut own);
    for mut cause in own.into_vec() {
        cause.field = format!("{path}.{}", cause.field);
        causes.push(cause);
    }
    if has(device, "data") {
        claim_spec::check_raw(at(device, "data"), DATA_BYTES_MAX, &format!("{path}.data"), causes);
    }
    let (network, path) = (at(device, "networkData"), format!("{path}.networkData"));
    for (field, bytes_max) in [("interfaceName", INTERFACE_BYTES_MAX), ("hardwareAddress", HARDWARE_BYTES_MAX)] {
        if text(network, field).len() > bytes_max {
            check::too_long(causes, &format!("{path}.{field}"), bytes_max);
        }
    }
    if !claim_spec::fits(items(network, "ips"), ADDRESSES_MAX, &format!("{path}.ips"), causes) {
        return;
    }
    let mut seen = BTreeSet::new();
    for (index, address) in items(network, "ips").iter().filter_map(Value::as_str).enumerate() {
        let path = format!("{path}.ips[{index}]");
        if !is_interface_address(address) {
            let detail = "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)";
            check::invalid(causes, &path, &address.into(), detail);
        }
        if !seen.insert(address) {
            check::duplicate(causes, &path, address);
        }
    }
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f' | '-'))
}

/// An address in its shortest form, with the length of its network.
fn is_interface_address(text: &str) -> bool {
    let Some((address, bits)) = text.split_once('/') else { return false };
    let Ok(parsed) = address.parse::<std::net::IpAddr>() else { return false };
    let bits_max = if parsed.is_ipv4() { 32 } else { 128 };
    parsed.to_canonical().to_string() == address
        && bits.parse::<u8>().is_ok_and(|n| n <= bits_max && n.to_string() == bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::resource_claim::RESOURCE_CLAIMS;
    use crate::testing::{update_errors_of, updated};
    use serde_json::json;

    fn claim(status: Value) -> Value {
        let request = json!({"name": "r", "exactly": {"deviceClassName": "c", "count": 1}});
        json!({"spec": {"devices": {"requests": [request]}}, "status": status})
    }

    fn device() -> Value {
        json!({"driver": "e.com", "pool": "p", "device": "d"})
    }

    fn result(request: &str) -> Value {
        let mut result = device();
        result["request"] = request.into();
        result
    }

    fn errors(new: Value, old: Value) -> usize {
        update_errors_of(&RESOURCE_CLAIMS, "status", claim(new), claim(old)).len()
    }

    #[test]
    fn an_allocation_is_made_once() {
        let with = |request: &str| json!({"allocation": {"devices": {"results": [result(request)]}}});
        assert_eq!((errors(with("r"), json!({})), errors(with("other"), json!({}))), (0, 1));
        assert_eq!((errors(with("x"), with("r")), errors(json!({}), with("r"))), (1, 0));
        let many =
            |count: usize| errors(json!({"allocation": {"devices": {"results": vec![result("r"); count]}}}), json!({}));
        assert_eq!((many(RESULTS_MAX), many(RESULTS_MAX + 1)), (0, 1));
    }

    #[test]
    fn users_need_an_allocation() {
        let users = |count: usize| -> Value {
            (0..count).map(|i| json!({"resource": "pods", "name": "a", "uid": i.to_string()})).collect()
        };
        let with =
            |count: usize| errors(json!({"allocation": {}, "reservedFor": users(count)}), json!({"allocation": {}}));
        assert_eq!((with(USERS_MAX), with(USERS_MAX + 1)), (0, 1));
        assert_eq!(errors(json!({"reservedFor": users(1)}), json!({})), 1);
    }

    #[test]
    fn what_drivers_say_is_about_allocated_devices() {
        let with = |mut device: Value, more: Value| {
            device.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            json!({"allocation": {"devices": {"results": [result("r")]}}, "devices": [device]})
        };
        let old = json!({"allocation": {"devices": {"results": [result("r")]}}});
        let of = |more: Value| errors(with(device(), more), old.clone());
        assert_eq!((of(json!({})), of(json!({"device": "e"})), of(json!({"data": [1]}))), (0, 1, 1));
        let network = |value: Value| of(json!({"networkData": value}));
        assert_eq!((network(json!({"ips": ["10.0.0.1/8"]})), network(json!({"ips": ["10.0.0.1"]}))), (0, 1));
        assert_eq!(network(json!({"interfaceName": "x".repeat(INTERFACE_BYTES_MAX + 1)})), 1);
        let returned = json!({"devices": [device()]});
        let after = updated(&RESOURCE_CLAIMS, "status", claim(returned), &claim(with(device(), json!({}))));
        assert_eq!(after["status"], json!({}));
    }
}
