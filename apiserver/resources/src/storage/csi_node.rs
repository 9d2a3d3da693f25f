use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::json::{by_name, int, items, remove, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "storage.k8s.io",
    kind: "CSINode",
    plural: "csinodes",
    singular: "csinode",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Drivers", "integer", "Drivers indicates the number of CSI drivers registered on the node"),
    columns::AGE,
];

const NODE_ID_BYTES_MAX: usize = 256;

/// CSINode, storage.k8s.io/v1: the drivers that a node has.
pub static CSI_NODES: Kind = Kind {
    unconditional_update: false,
    check,
    check_update: |new, old, causes| {
        let but_allocatable = |driver: &Value| {
            let mut driver = driver.clone();
            remove(&mut driver, "allocatable");
            driver
        };
        let mut known = by_name(items(old, "spec.drivers"));
        for driver in items(new, "spec.drivers") {
            if let Some(before) = known.remove(text(driver, "name")) {
                check::immutable(causes, "spec.drivers", &but_allocatable(driver), &but_allocatable(before));
            }
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::name(object), items(object, "spec.drivers").len().into(), columns::age(object, now)]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, driver) in items(object, "spec.drivers").iter().enumerate() {
        let path = format!("spec.drivers[{index}]");
        let (name, id) = (text(driver, "name"), text(driver, "nodeID"));
        check::driver_name(causes, &format!("{path}.name"), name);
        if id.is_empty() {
            check::required(causes, &format!("{path}.nodeID"), "");
        } else if id.len() > NODE_ID_BYTES_MAX {
            let detail = format!("must be {NODE_ID_BYTES_MAX} characters or less");
            check::invalid(causes, &format!("{path}.nodeID"), &id.into(), &detail);
        }
        check::not_negative(causes, &format!("{path}.allocatable.count"), int(driver, "allocatable.count"));
        if !names.insert(name) {
            check::duplicate(causes, &format!("{path}.name"), name);
        }
        let mut keys = BTreeSet::new();
        for key in items(driver, "topologyKeys").iter().filter_map(Value::as_str) {
            if key.is_empty() {
                check::required(causes, &path, "");
            }
            if !keys.insert(key) {
                check::duplicate(causes, &path, key);
            }
            check::qualified_name(causes, &path, key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{errors, update_errors};
    use serde_json::json;

    #[test]
    fn a_driver_changes_only_its_allocatable_count() {
        let node = |id: &str, count: i64| json!({"spec": {"drivers": [{"name": "d", "nodeID": id, "allocatable": {"count": count}}]}});
        assert_eq!(errors(&CSI_NODES, node("n", 1)), [""; 0]);
        assert_eq!(errors(&CSI_NODES, node("", -1)).len(), 2);
        assert_eq!(update_errors(&CSI_NODES, node("n", 2), node("n", 1)), [""; 0]);
        assert_eq!(update_errors(&CSI_NODES, node("m", 1), node("n", 1)).len(), 1);
    }
}
