//! Device claims: which claims may have admin access to devices that others use, and which user may write which part of
//! a claim's status.

use std::{collections::BTreeSet, sync::Arc};

use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{Operation, Request};
use crate::{Attributes, Lister, authz::Authorize, user::NODE_OF_ACCOUNT};

const GROUP: &str = "resource.k8s.io";
/// Claims in namespaces with this label may have admin access to devices, beside the devices' users.
const ADMIN_LABEL: &str = "resource.kubernetes.io/admin-access";

pub(super) fn check(
    request: &Request,
    rights: &dyn Authorize,
    lister: &Arc<dyn Lister>,
    object: Option<&Value>,
    old: Option<&Value>,
) -> ApiResult<()> {
    let Some(object) = object.filter(|_| request.group == GROUP) else { return Ok(()) };
    let kind = match request.resource.as_str() {
        "resourceclaims" => "ResourceClaim",
        "resourceclaimtemplates" => "ResourceClaimTemplate",
        _ => return Ok(()),
    };
    let mut causes = Causes::new();
    check_admin(request, lister, new_admin_access(request, Some(object), old), &mut causes);
    if request.subresource == "status" {
        check_writer(request, rights, &object["status"], &old.unwrap_or(&Value::Null)["status"], &mut causes);
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(ApiStatus::invalid(&GroupKind { group: GROUP.into(), kind: kind.into() }, meta::name(object), causes))
}

/// The path of the admin access that a write requests or allocates.
pub(super) fn new_admin_access(request: &Request, object: Option<&Value>, old: Option<&Value>) -> Option<String> {
    let object = object.filter(|_| request.group == GROUP)?;
    match (request.resource.as_str(), request.operation) {
        ("resourceclaims", Operation::Create) => asks_for_admin(&object["spec"]),
        ("resourceclaimtemplates", Operation::Create) => asks_for_admin(&object["spec"]["spec"]),
        ("resourceclaims", _) => has_admin(object).filter(|_| old.and_then(has_admin).is_none()),
        _ => None,
    }
}

fn list<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    object.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// The path of the first request that asks for a device beside its users.
fn asks_for_admin(spec: &Value) -> Option<String> {
    let at = list(spec, "/devices/requests").iter().position(|request| request["exactly"]["adminAccess"] == true)?;
    Some(format!("spec.devices.requests[{at}].adminAccess"))
}

fn has_admin(claim: &Value) -> Option<String> {
    let results = list(claim, "/status/allocation/devices/results");
    let at = results.iter().position(|result| result["adminAccess"] == true)?;
    Some(format!("status.allocation.devices.results[{at}].adminAccess"))
}

fn check_admin(request: &Request, lister: &Arc<dyn Lister>, path: Option<String>, causes: &mut Causes) {
    let Some(path) = path else { return };
    let namespace = lister.get("", "namespaces", "", &request.namespace);
    if namespace.is_none_or(|namespace| meta::label(&namespace, ADMIN_LABEL) != Some("true")) {
        let text =
            format!("admin access to devices requires the `{ADMIN_LABEL}: true` label on the containing namespace");
        causes.forbidden(&Path::from(path.as_str()), &text);
    }
}

/// Only a user who may bind claims allocates or reserves devices. Writing a device's status needs the permission for
/// its driver.
fn check_writer(request: &Request, rights: &dyn Authorize, new: &Value, old: &Value, causes: &mut Causes) {
    // Admission sees a patch as an update, so the permission for either counts.
    let refusal = |prefixes: &[&str], subresource: &str, namespace: &str, name: &str| {
        let asked = |verb: String| Attributes {
            subresource: subresource.into(),
            ..Attributes::resource(&request.user, &verb, GROUP, "resourceclaims", namespace, name)
        };
        let mut verbs = prefixes.iter().flat_map(|prefix| ["update", "patch"].map(|verb| format!("{prefix}{verb}")));
        let is_allowed = verbs.any(|verb| rights.authorize(&asked(verb)).allowed);
        (!is_allowed).then(|| asked(format!("{}update", prefixes[0])).forbidden("").message)
    };
    let is_rebound = ["allocation", "reservedFor"].iter().any(|field| new[field] != old[field]);
    if let Some(why) = is_rebound.then(|| refusal(&[""], "binding", "", "")).flatten() {
        let text = format!(
            "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", \
             verb=\"update\" permission: {why}"
        );
        causes.forbidden(&Path::from("status.allocation"), &text);
    }
    if !new["allocation"].is_object() {
        return;
    }
    let is_local = node_of(&new["allocation"]).is_some_and(|node| {
        request.user.service_account_name().is_some() && request.user.extra.get(NODE_OF_ACCOUNT) == Some(&vec![node])
    });
    let prefixes = if is_local { &["associated-node:", "arbitrary-node:"][..] } else { &["arbitrary-node:"] };
    let verbs = prefixes.iter().map(|prefix| format!("{prefix}update")).collect::<Vec<_>>().join(" ");
    for driver in changed_drivers(new, old) {
        if let Some(why) = refusal(prefixes, "driver", &request.namespace, driver) {
            let text = format!(
                "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{verbs}]\" permission: {why}"
            );
            causes.forbidden(&Path::from("status.devices"), &text);
        }
    }
}

/// The one node that an allocation is for.
fn node_of(allocation: &Value) -> Option<String> {
    let [term] = list(allocation, "/nodeSelector/nodeSelectorTerms") else { return None };
    let ([], [field]) = (list(term, "/matchExpressions"), list(term, "/matchFields")) else { return None };
    let ([node], true) = (list(field, "/values"), field["key"] == "metadata.name" && field["operator"] == "In") else {
        return None;
    };
    node.as_str().map(str::to_owned)
}

fn changed_drivers<'a>(new: &'a Value, old: &'a Value) -> BTreeSet<&'a str> {
    let (new, old) = (list(new, "/devices"), list(old, "/devices"));
    let changed = new.iter().filter(|device| !old.contains(device));
    let gone = old.iter().filter(|device| !new.contains(device));
    changed.chain(gone).filter_map(|device| device["driver"].as_str()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{FixedLister, User, admission::testing, authz::Rbac};

    fn request(operation: Operation, subresource: &str) -> Request {
        let user = User::new("driver", &[]);
        let request = testing::request("resourceclaims", "c");
        Request { operation, user, group: GROUP.into(), subresource: subresource.into(), ..request }
    }

    #[test]
    fn admin_access_needs_a_label() {
        let accepted = |label: &str| {
            let mut lister = FixedLister::default();
            lister.add("", "namespaces", json!({"metadata": {"name": "n", "labels": {ADMIN_LABEL: label}}}));
            let lister: Arc<dyn Lister> = Arc::new(lister);
            let claim = json!({"spec": {"devices": {"requests": [{"exactly": {"adminAccess": true}}]}}});
            check(&request(Operation::Create, ""), &Rbac::new(lister.clone()), &lister, Some(&claim), None).is_ok()
        };
        assert!(accepted("true") && !accepted("false"));
    }

    #[test]
    fn a_driver_writes_about_its_devices() {
        let mut lister = FixedLister::default();
        let group = "rbac.authorization.k8s.io";
        let verbs = ["arbitrary-node:patch"];
        let rule = json!({"verbs": verbs, "apiGroups": [GROUP], "resources": ["resourceclaims/driver"], "resourceNames": ["a"]});
        lister.add(group, "clusterroles", json!({"metadata": {"name": "r"}, "rules": [rule]}));
        let subject = json!({"apiGroup": group, "kind": "User", "name": "driver"});
        let role = json!({"apiGroup": group, "kind": "ClusterRole", "name": "r"});
        lister.add(
            group,
            "clusterrolebindings",
            json!({"metadata": {"name": "b"}, "roleRef": role, "subjects": [subject]}),
        );
        let lister: Arc<dyn Lister> = Arc::new(lister);
        let claim = |status: Value| json!({"spec": {}, "status": status});
        let accepted = |new: Value| {
            let (rbac, old) = (Rbac::new(lister.clone()), claim(json!({"allocation": {}})));
            check(&request(Operation::Update, "status"), &rbac, &lister, Some(&claim(new)), Some(&old)).is_ok()
        };
        assert!(accepted(json!({"allocation": {}, "devices": [{"driver": "a"}]})));
        assert!(!accepted(json!({"allocation": {}, "devices": [{"driver": "b"}]})));
        assert!(!accepted(json!({"allocation": {}, "reservedFor": [{}]})));
    }
}
