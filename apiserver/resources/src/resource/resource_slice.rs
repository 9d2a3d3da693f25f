use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::{Column, WriteContext};
use serde_json::Value;

use super::{device, names, taints};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, default_if_absent, get_mut, has, int, is_empty, items, items_mut, size, text};
use crate::kind::Kind;
use crate::pod_spec::validate::node_selector;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "resource.k8s.io",
    kind: "ResourceSlice",
    plural: "resourceslices",
    singular: "resourceslice",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Node", "string", "The node that has the devices."),
    column("Driver", "string", "The driver of the devices."),
    column("Pool", "string", "The pool that the devices are part of."),
    columns::AGE,
];

const DEVICES_MAX: usize = 128;
/// The most devices if one has taints or consumes counters.
const COMPLEX_DEVICES_MAX: usize = 64;
const COUNTER_SETS_MAX: usize = 8;

/// ResourceSlice, resource.k8s.io/v1: devices that a driver has.
pub static RESOURCE_SLICES: Kind = Kind {
    revised: Some("spec"),
    fixed: &["spec.pool.name", "spec.driver", "spec.nodeName"],
    default,
    prepare: |context, object| prepare(context, object),
    prepare_update: |context, new, _| prepare(context, new),
    check,
    fields: &["spec.driver", "spec.nodeName", "spec.pool.name"],
    warn: |new, _| {
        let driver = Some(text(new, "spec.driver")).filter(|driver| *driver != driver.to_lowercase());
        let why =
            |name| format!("spec.driver: driver names should be lowercase; {name:?} contains uppercase characters");
        driver.map(why).into_iter().collect()
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![
            columns::name(object),
            columns::cell(object, "spec.nodeName"),
            columns::cell(object, "spec.driver"),
            columns::cell(object, "spec.pool.name"),
            columns::age(object, now),
        ]
    })
};

/// An amount that is left out is zero.
fn default(object: &mut Value) {
    let fill = |owner: &mut Value, field: &str| {
        let amounts = get_mut(owner, field).and_then(Value::as_object_mut);
        amounts.into_iter().flat_map(|map| map.values_mut()).for_each(|amount| default_if_absent(amount, "value", "0"));
    };
    let Some(spec) = get_mut(object, "spec") else { return };
    items_mut(spec, "sharedCounters").for_each(|set| fill(set, "counters"));
    for device in items_mut(spec, "devices") {
        fill(device, "capacity");
        items_mut(device, "consumesCounters").for_each(|set| fill(set, "counters"));
    }
}

/// Dates taints.
fn prepare(context: &WriteContext, object: &mut Value) {
    let Some(spec) = get_mut(object, "spec") else { return };
    for device in items_mut(spec, "devices") {
        items_mut(device, "taints").for_each(|taint| taints::date(context, taint));
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    check::driver_name(causes, "spec.driver", text(spec, "driver"));
    names::pool(causes, "spec.pool.name", text(spec, "pool.name"));
    let slices = int(spec, "pool.resourceSliceCount").unwrap_or(0);
    if slices <= 0 {
        check::invalid(causes, "spec.pool.resourceSliceCount", &slices.into(), "must be greater than zero");
    }
    check::not_negative(causes, "spec.pool.generation", int(spec, "pool.generation"));
    check_place(spec, "spec", &["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"], causes);
    let terms = "spec.nodeSelector.nodeSelectorTerms";
    // The scheduler joins the terms of several slices into one.
    if has(spec, "nodeSelector") && items(object, terms).len() != 1 {
        check::invalid(causes, terms, at(object, terms), "must have exactly one node selector term");
    }
    let (devices, sets) = (items(spec, "devices"), items(spec, "sharedCounters"));
    if has(spec, "sharedCounters") && has(spec, "devices") {
        check::invalid(causes, "spec", &"".into(), "only one of `sharedCounters` or `devices` is allowed");
    }
    let is_complex = |device: &Value| !is_empty(device, "taints") || !is_empty(device, "consumesCounters");
    let devices_max = if devices.iter().any(is_complex) { COMPLEX_DEVICES_MAX } else { DEVICES_MAX };
    if devices.len() > devices_max {
        check::too_many(causes, "spec.devices", devices.len(), devices_max);
    } else {
        let mut names = BTreeSet::new();
        for (index, device) in devices.iter().enumerate() {
            let path = format!("spec.devices[{index}]");
            device::check(device, &path, causes);
            check_own_place(device, at(spec, "perDeviceNodeSelection") == true, &path, causes);
            if !names.insert(text(device, "name")) {
                check::duplicate(causes, &path, text(device, "name"));
            }
        }
    }
    if sets.len() > COUNTER_SETS_MAX {
        return check::too_many(causes, "spec.sharedCounters", sets.len(), COUNTER_SETS_MAX);
    }
    device::check_counter_sets(sets, "spec.sharedCounters", "name", causes);
}

/// Exactly one of `fields` says where devices can be used.
fn check_place(of: &Value, path: &str, fields: &[&str], causes: &mut Causes) {
    let mut set = Vec::new();
    for field in fields.iter().filter(|field| has(of, field)) {
        let (path, value) = (format!("{path}.{field}"), at(of, field));
        match *field {
            "nodeSelector" => node_selector(value, &path, causes),
            "nodeName" if text(of, field).is_empty() => {
                check::invalid(causes, &path, value, "must be either unset or set to a non-empty string");
                continue;
            }
            "nodeName" => check::dns_subdomain(causes, &path, text(of, field)),
            _ if *value != true => {
                check::invalid(causes, &path, value, "must be either unset or set to true");
                continue;
            }
            _ => {}
        }
        set.push(format!("`{field}`"));
    }
    let all = fields.iter().map(|field| format!("`{field}`")).collect::<Vec<_>>().join(", ");
    let detail = format!("exactly one of {all} is required");
    match set.len() {
        0 => check::required(causes, path, &detail),
        1 => {}
        _ => {
            let value = format!("{{{}}}", set.join(", "));
            check::invalid(causes, path, &value.into(), &format!("{detail}, but multiple fields are set"));
        }
    }
}

fn check_own_place(device: &Value, has_own: bool, path: &str, causes: &mut Causes) {
    let fields = ["nodeName", "nodeSelector", "allNodes"];
    if has_own {
        check_place(device, path, &fields, causes);
    } else if fields.iter().any(|field| has(device, field)) {
        let detail = "`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to \
                      true in the ResourceSlice spec";
        check::invalid(causes, path, &Value::Null, detail);
    }
}

/// The number of entries of a map that has room for so many.
pub(super) fn fits(object: &Value, field: &str, max: usize, path: &str, causes: &mut Causes) -> bool {
    let count = size(object, field);
    if count > max {
        check::too_many(causes, &format!("{path}.{field}"), count, max);
    }
    count <= max
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::remove;
    use crate::testing::errors;
    use keelstone_machinery::testing::sound;
    use serde_json::json;

    fn with(change: impl FnOnce(&mut Value)) -> usize {
        let mut object = sound("ResourceSlice", "");
        change(&mut object["spec"]);
        errors(&RESOURCE_SLICES, object).len()
    }

    #[test]
    fn a_slice_says_where_its_devices_are() {
        assert_eq!(with(|_| {}), 0);
        assert_eq!(with(|spec| spec["nodeName"] = "".into()), 2);
        assert_eq!(with(|spec| spec["allNodes"] = true.into()), 1);
        assert_eq!(with(|spec| spec["pool"]["resourceSliceCount"] = 0.into()), 1);
        let own = |node_name: Value| {
            with(|spec| {
                spec["nodeName"] = Value::Null;
                spec["perDeviceNodeSelection"] = true.into();
                spec["devices"] = json!([{"name": "a"}]);
                spec["devices"][0]["nodeName"] = node_name;
            })
        };
        assert_eq!((own(json!("n")), own(Value::Null)), (0, 1));
        assert_eq!(with(|spec| spec["devices"] = json!([{"name": "a", "allNodes": true}])), 1);
    }

    #[test]
    fn devices_at_their_bounds() {
        let devices = |count: usize, more: Value| {
            with(|spec| {
                let mut all: Vec<Value> = (0..count).map(|i| json!({"name": format!("d{i}")})).collect();
                all[0]["taints"] = more;
                spec["devices"] = all.into();
            })
        };
        assert_eq!((devices(DEVICES_MAX, json!([])), devices(DEVICES_MAX + 1, json!([]))), (0, 1));
        let taint = json!([{"key": "a", "effect": "None"}]);
        assert_eq!((devices(COMPLEX_DEVICES_MAX, taint.clone()), devices(COMPLEX_DEVICES_MAX + 1, taint)), (0, 1));
        let sets = |count: usize| {
            with(|spec| {
                let one = |i| json!({"name": format!("s{i}"), "counters": {"a": {"value": "1"}}});
                spec["sharedCounters"] = (0..count).map(one).collect();
                remove(spec, "devices");
            })
        };
        assert_eq!((sets(COUNTER_SETS_MAX), sets(COUNTER_SETS_MAX + 1)), (0, 1));
    }
}
