use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, validation};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::conditions;
use crate::json::{is_empty, items, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "storagemigration.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "StorageVersionMigration",
    plural: "storageversionmigrations",
    singular: "storageversionmigration",
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "StorageVersionMigration")];

static COLUMNS: &[Column] = &[
    Column { format: "", ..columns::NAME },
    column("Resource", "string", "GroupResource to migrate"),
    column("Status", "string", "Status of the migration"),
];

const VERSION: &str = "status.resourceVersion";
const CONDITIONS: &str = "status.conditions";
/// The ends of a migration, which are final.
const ENDS: [&str; 2] = ["Succeeded", "Failed"];

/// StorageVersionMigration, storagemigration.k8s.io/v1: all objects of a resource are to be stored anew.
pub static STORAGE_VERSION_MIGRATIONS: Kind = Kind {
    has_status: true,
    fixed: &["spec"],
    unconditional_update: false,
    check: |object, causes| {
        let (resource, group) = (text(object, "spec.resource.resource"), text(object, "spec.resource.group"));
        if resource.is_empty() {
            check::required(causes, "spec.resource.resource", "resource is required to be set");
        } else if let Some(message) = joined(validation::dns1035_label(resource)) {
            check::invalid(causes, "spec.resource.resource", &resource.into(), &message);
        }
        if let Some(message) = joined(validation::dns1123_subdomain(group)).filter(|_| !group.is_empty()) {
            check::invalid(causes, "spec.resource.group", &group.into(), &message);
        }
    },
    check_update_of: |context, new, old, causes| {
        if context.subresource == "status" {
            check_status(new, old, causes);
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, _| {
        let resource = match text(object, "spec.resource.group") {
            "" => text(object, "spec.resource.resource").to_owned(),
            group => format!("{}.{group}", text(object, "spec.resource.resource")),
        };
        let mut kinds = items(object, CONDITIONS).iter().map(|one| text(one, "type"));
        let state = kinds.rfind(|kind| (*kind == "Running" || ENDS.contains(kind)) && is(object, kind));
        vec![columns::name(object), resource.into(), state.unwrap_or("Unknown").into()]
    })
};

fn joined(messages: Vec<String>) -> Option<String> {
    (!messages.is_empty()).then(|| messages.join(","))
}

fn is(object: &Value, kind: &str) -> bool {
    items(object, CONDITIONS).iter().any(|one| text(one, "type") == kind && text(one, "status") == "True")
}

fn check_status(new: &Value, old: &Value, causes: &mut Causes) {
    let version = text(new, VERSION);
    let mut refuse = |path: &str, detail: &str| check::invalid(causes, path, &version.into(), detail);
    if version.starts_with('0') || !version.bytes().all(|byte| byte.is_ascii_digit()) {
        refuse(VERSION, "must be a number");
    }
    if !is_empty(old, VERSION) && version != text(old, VERSION) {
        refuse(VERSION, "field is immutable");
    }
    if ENDS.iter().all(|end| is(new, end)) {
        refuse(CONDITIONS, "Both success and failed conditions cannot be true at the same time");
    }
    for (end, name) in ENDS.iter().zip(["Success", "Failed"]) {
        if is(old, end) && !is(new, end) {
            refuse(CONDITIONS, &format!("{name} condition cannot be set to false once it is true"));
        }
    }
    conditions::check(new, CONDITIONS, causes);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors_of};
    use serde_json::json;

    #[test]
    fn an_end_is_final() {
        let with = |ends: &[&str]| {
            let condition =
                |kind: &&str| json!({"type": kind, "status": "True", "reason": "R", "lastTransitionTime": "t"});
            let conditions: Vec<Value> = ends.iter().map(condition).collect();
            json!({"spec": {"resource": {"resource": "pods"}}, "status": {"conditions": conditions, "resourceVersion": "5"}})
        };
        let change = |new: &[&str], old: &[&str]| {
            update_errors_of(&STORAGE_VERSION_MIGRATIONS, "status", with(new), with(old)).len()
        };
        assert_eq!((change(&["Succeeded"], &["Running"]), change(&[], &["Failed"])), (0, 1));
        assert_eq!(change(&["Succeeded", "Failed"], &[]), 1);
        assert_eq!(cells(&STORAGE_VERSION_MIGRATIONS, &with(&["Running"]), 0)[1..], ["pods", "Running"]);
        assert_eq!(errors(&STORAGE_VERSION_MIGRATIONS, json!({})).len(), 1);
    }
}
