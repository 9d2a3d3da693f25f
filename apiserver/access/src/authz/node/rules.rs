//! The permissions of a node, as one table. Admission (NodeRestriction) narrows a node's writes.

use serde_json::{Value, json};

use crate::Attributes;

/// The further condition that a row sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    Always,
    /// The object has the node's own name. A new object's name is admission's to check.
    OwnName,
    /// A way in the graph leads from the object to the node.
    Related,
    /// The field selector asks for what is on this node, or for one object that is related.
    Selected,
}

struct Row {
    group: &'static str,
    /// `pods`, or `pods/status`.
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
    when: When,
}

const fn row(
    group: &'static str,
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
    when: When,
) -> Row {
    Row { group, resources, verbs, when }
}

const READ: &[&str] = &["get", "list", "watch"];
const LEASES: &str = "kube-node-lease";
/// Related objects that are in no namespace.
const OF_THE_CLUSTER: [&str; 3] = ["persistentvolumes", "resourceslices", "volumeattachments"];

static TABLE: &[Row] = &[
    // The objects that the node's pods use.
    row("", &["secrets", "configmaps"], READ, When::Related),
    row("", &["serviceaccounts", "persistentvolumeclaims", "persistentvolumes"], &["get"], When::Related),
    row("", &["serviceaccounts/token"], &["create"], When::Related),
    row("", &["persistentvolumeclaims/status"], &["update", "patch"], When::Related),
    row("resource.k8s.io", &["resourceclaims"], &["get"], When::Related),
    row("storage.k8s.io", &["volumeattachments"], &["get"], When::Related),
    // Its pods.
    row("", &["pods"], &["get"], When::Related),
    row("", &["pods"], &["list", "watch"], When::Selected),
    row("", &["pods"], &["create", "delete"], When::Always),
    row("", &["pods/status"], &["update", "patch"], When::Always),
    row("", &["pods/eviction"], &["create"], When::Always),
    // Itself.
    row("", &["nodes"], READ, When::OwnName),
    row("", &["nodes"], &["create", "update", "patch"], When::Always),
    row("", &["nodes/status"], &["update", "patch"], When::Always),
    row("coordination.k8s.io", &["leases"], &["get", "create", "update", "patch", "delete"], When::OwnName),
    row("storage.k8s.io", &["csinodes"], &["get", "create", "update", "patch", "delete"], When::OwnName),
    row("resource.k8s.io", &["resourceslices"], &["create"], When::Always),
    row("resource.k8s.io", &["resourceslices"], &["get", "update", "patch", "delete"], When::Related),
    row("resource.k8s.io", &["resourceslices"], &["list", "watch", "deletecollection"], When::Selected),
    row("certificates.k8s.io", &["podcertificaterequests"], &["create"], When::Always),
    row("certificates.k8s.io", &["podcertificaterequests"], &["get"], When::Related),
    row("certificates.k8s.io", &["podcertificaterequests"], &["list", "watch"], When::Selected),
    // The permissions that every node needs.
    row("authentication.k8s.io", &["tokenreviews"], &["create"], When::Always),
    row("authorization.k8s.io", &["subjectaccessreviews", "localsubjectaccessreviews"], &["create"], When::Always),
    row("certificates.k8s.io", &["certificatesigningrequests"], &["create", "get", "list", "watch"], When::Always),
    row("certificates.k8s.io", &["clustertrustbundles"], READ, When::Always),
    row("", &["endpoints"], &["get"], When::Always),
    row("", &["events"], &["create", "update", "patch"], When::Always),
    row("events.k8s.io", &["events"], &["create", "update", "patch"], When::Always),
    row("", &["services"], READ, When::Always),
    row("node.k8s.io", &["runtimeclasses"], READ, When::Always),
    row("storage.k8s.io", &["csidrivers"], READ, When::Always),
];

/// The Node authorizer's table as the rules of a role, which cannot say on what a row depends.
pub(in crate::authz) fn role_rules() -> Vec<Value> {
    let rule = |row: &Row| json!({"verbs": row.verbs, "apiGroups": [row.group], "resources": row.resources});
    TABLE.iter().map(rule).collect()
}

/// Decides a request of the node; `related` says whether a way leads from an object (resource, namespace, name) to it.
///
/// # Errors
/// Why the request is not allowed here; others may still allow it.
pub(super) fn decide(node: &str, asked: &Attributes, related: impl Fn(&str, &str, &str) -> bool) -> Result<(), String> {
    let combined = asked.combined_resource();
    let mut rows =
        TABLE.iter().filter(|row| row.group == asked.group && row.resources.contains(&combined.as_str())).peekable();
    if !asked.is_resource || rows.peek().is_none() {
        return Err(String::new());
    }
    let verbs: Vec<&str> = rows.clone().flat_map(|row| row.verbs).copied().collect();
    let Some(row) = rows.find(|row| row.verbs.contains(&asked.verb.as_str())) else {
        return Err(format!("a node can only {} {combined}", verbs.join(", ")));
    };
    let is_related = || {
        if asked.namespace.is_empty() && !OF_THE_CLUSTER.contains(&asked.resource.as_str()) {
            return Err("can only read namespaced object of this type".to_owned());
        }
        if asked.name.is_empty() {
            return Err("No Object name found".to_owned());
        }
        if related(&asked.resource, &asked.namespace, &asked.name) {
            return Ok(());
        }
        Err(format!("no relationship found between node '{node}' and this object"))
    };
    match row.when {
        When::Always => Ok(()),
        When::Related => is_related(),
        When::Selected if asked.field_selector.required("spec.nodeName") == Some(node) => Ok(()),
        When::Selected if asked.name.is_empty() => {
            Err(format!("can only {} {combined} with spec.nodeName field selector", asked.verb))
        }
        When::Selected => is_related(),
        When::OwnName if asked.resource == "leases" && asked.namespace != LEASES => {
            Err(format!("can only access leases in the {LEASES:?} system namespace"))
        }
        When::OwnName if asked.name == node || asked.verb == "create" => Ok(()),
        When::OwnName => Err(format!("node '{node}' can only {} {combined} of its own name", asked.verb)),
    }
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::selector::FieldSelector;

    use super::*;
    use crate::User;

    /// `verb group/resource/subresource namespace name selector`, `-` for nothing; the node is `n1`, and what begins with
    /// `own` is related to it.
    fn asks(text: &str) -> Result<(), String> {
        let parts: Vec<&str> = text.split(' ').map(|part| if part == "-" { "" } else { part }).collect();
        let [verb, what, namespace, name, selector] = parts[..] else { panic!("{text}") };
        let (group, resource) = what.split_once('/').unwrap();
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let mut asked = Attributes::resource(&User::default(), verb, group, resource, namespace, name);
        asked.subresource = subresource.into();
        asked.field_selector = FieldSelector::parse(selector).unwrap();
        decide("n1", &asked, |_, _, name| name.starts_with("own"))
    }

    #[test]
    fn a_node_may_do_what_it_needs() {
        for text in [
            "get /secrets x own -",
            "list /configmaps x own metadata.name=own",
            "get /persistentvolumes - own -",
            "patch /persistentvolumeclaims/status x own -",
            "create /serviceaccounts/token x own -",
            "watch /pods - - spec.nodeName=n1",
            "list /pods x own metadata.name=own",
            "create /pods/eviction x other -",
            "get /nodes - n1 -",
            "patch /nodes/status - n1 -",
            "create coordination.k8s.io/leases kube-node-lease - -",
            "update coordination.k8s.io/leases kube-node-lease n1 -",
            "deletecollection resource.k8s.io/resourceslices - - spec.nodeName=n1",
            "create events.k8s.io/events x - -",
            "list /services - - -",
        ] {
            assert_eq!(asks(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn a_node_may_do_nothing_else() {
        for (text, reason) in [
            ("get /secrets x other -", "no relationship found"),
            ("list /secrets x - -", "No Object name"),
            ("list /secrets - own metadata.name=own", "only read namespaced"),
            ("update /secrets x own -", "a node can only get, list, watch secrets"),
            ("list /persistentvolumes - - -", "a node can only get"),
            ("create /serviceaccounts/token x other -", "no relationship found"),
            ("list /pods - - -", "with spec.nodeName field selector"),
            ("list /pods - - spec.nodeName=n2", "with spec.nodeName field selector"),
            ("list /pods - - spec.nodeName!=n1", "with spec.nodeName field selector"),
            ("patch /pods x own -", "a node can only"),
            ("get /nodes - n2 -", "of its own name"),
            ("list /nodes - - -", "of its own name"),
            ("delete /nodes - n1 -", "a node can only"),
            ("update coordination.k8s.io/leases kube-node-lease n2 -", "of its own name"),
            ("get coordination.k8s.io/leases kube-system n1 -", "system namespace"),
            ("get apps/deployments x own -", ""),
            ("get /pods/log x own -", ""),
        ] {
            let refused = asks(text).unwrap_err();
            assert!(refused.contains(reason) && refused.is_empty() == reason.is_empty(), "{text}: {refused}");
        }
    }
}
