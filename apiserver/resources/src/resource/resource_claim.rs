use keelstone_machinery::{ResourceInfo, SubresourceInfo};
use keelstone_registry::Column;
use serde_json::Value;

use super::{allocation, claim_spec};
use crate::columns::{self, column};
use crate::json::{at, get_mut, has, is_empty};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "resource.k8s.io";

pub(super) static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "ResourceClaim",
    plural: "resourceclaims",
    singular: "resourceclaim",
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "ResourceClaim")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("State", "string", "A summary of the current state (allocated, pending, reserved, etc.)."),
    columns::AGE,
];

/// ResourceClaim, resource.k8s.io/v1: the devices that pods share.
pub static RESOURCE_CLAIMS: Kind = Kind {
    has_status: true,
    fixed: &["spec"],
    checked_once: true,
    default: |object| {
        if let Some(spec) = get_mut(object, "spec") {
            claim_spec::default(spec);
        }
        allocation::default(object);
    },
    prepare_update: |context, new, old| {
        if context.subresource == "status" {
            allocation::forget_returned_devices(new, old);
        }
    },
    check: |object, causes| claim_spec::check(at(object, "spec"), "spec", causes),
    check_update_of: |context, new, old, causes| {
        if context.subresource == "status" {
            allocation::check(new, old, causes);
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::name(object), state(object).into(), columns::age(object, now)]
    })
};

fn state(object: &Value) -> String {
    let is_deleted = has(object, "metadata.deletionTimestamp");
    let is_allocated = has(object, "status.allocation");
    let states = [
        (is_deleted, "deleted"),
        (!is_deleted && !is_allocated, "pending"),
        (is_allocated, "allocated"),
        (is_allocated && !is_empty(object, "status.reservedFor"), "reserved"),
    ];
    states.into_iter().filter_map(|(holds, state)| holds.then_some(state)).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cells;
    use serde_json::json;

    #[test]
    fn states() {
        let state = |object: Value| cells(&RESOURCE_CLAIMS, &object, 0).remove(1);
        assert_eq!(state(json!({})), "pending");
        assert_eq!(state(json!({"status": {"allocation": {}, "reservedFor": [{}]}})), "allocated,reserved");
        assert_eq!(state(json!({"metadata": {"deletionTimestamp": "t"}})), "deleted");
    }
}
