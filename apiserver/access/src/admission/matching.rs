//! The rules and selectors that match requests to a webhook or a policy.

use std::sync::Arc;

use keelstone_machinery::{
    gvk::{GroupResource, GroupVersionResource},
    selector::LabelSelector,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use keelstone_machinery::constants::REVIEWS;

use super::{Operation, Request, namespace};
use crate::Lister;

const CONFIGURATIONS: &str = "admissionregistration.k8s.io";

/// Whether no webhook and no policy sees the request: true for their own configurations, and for the reviews.
pub fn is_exempt(request: &Request) -> bool {
    request.group == CONFIGURATIONS || REVIEWS.contains(&(request.group.as_str(), request.resource.as_str()))
}

/// True if a rule (operations, API groups and versions, resources, names, scope) is about this request, taken as one for
/// `resource`: its own, or the same resource in another version.
pub fn rule(rule: &Value, request: &Request, resource: &GroupVersionResource) -> bool {
    let names = |field: &str, wanted: &str| {
        let mut listed = rule[field].as_array().into_iter().flatten().filter_map(Value::as_str);
        listed.any(|listed| listed == "*" || listed == wanted)
    };
    let is_resource = |listed: &str| {
        let (main, sub) = listed.split_once('/').unwrap_or((listed, ""));
        (main == "*" || main == resource.resource) && (sub == "*" || sub == request.subresource)
    };
    names("operations", request.operation.as_str())
        && names("apiGroups", &resource.group)
        && names("apiVersions", &resource.version)
        && rule["resources"].as_array().into_iter().flatten().filter_map(Value::as_str).any(is_resource)
        && rule["resourceNames"]
            .as_array()
            .is_none_or(|all| all.is_empty() || all.iter().any(|name| *name == request.name))
        && match rule["scope"].as_str() {
            Some("Namespaced") => !request.namespace.is_empty(),
            Some("Cluster") => request.namespace.is_empty(),
            _ => true,
        }
}

/// Whether an `objectSelector` matches the request's object, as it is or as it was.
pub fn object(selector: &LabelSelector, object: Option<&Value>, old: Option<&Value>) -> bool {
    selector.is_everything() || [object, old].into_iter().flatten().any(|object| selector.matches_object(object))
}

/// Whether a `namespaceSelector` matches the request's namespace. Requests outside of namespaces always match.
///
/// # Errors
/// 404 if there is no such namespace; the store's.
pub async fn namespace(
    selector: &LabelSelector,
    request: &Request,
    object: Option<&Value>,
    lister: &Arc<dyn Lister>,
) -> ApiResult<bool> {
    let is_namespace = request.group.is_empty() && request.resource == "namespaces";
    if selector.is_everything() || (request.namespace.is_empty() && !is_namespace) {
        return Ok(true);
    }
    // A namespace that is being written is matched by its new labels.
    let becomes = object.filter(|_| is_namespace && request.subresource.is_empty());
    if let Some(object) = becomes.filter(|_| request.operation != Operation::Delete) {
        return Ok(selector.matches_object(object));
    }
    let name = if is_namespace { &request.name } else { &request.namespace };
    match namespace::find(lister, name).await? {
        Some(found) => Ok(selector.matches_object(&found)),
        None => {
            let namespaces = GroupResource { group: String::new(), resource: "namespaces".into() };
            Err(ApiStatus::not_found(&namespaces, name))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{FixedLister, admission::testing::request};

    fn takes(given: &Value, request: &Request) -> bool {
        rule(given, request, &request.group_version_resource())
    }

    #[test]
    fn rules_name_operations_groups_versions_resources_and_scope() {
        let pod = Request { version: "v1".into(), ..request("pods", "p") };
        let given = |change: &[(&str, Value)]| {
            let mut rule =
                json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
            change.iter().for_each(|(field, value)| rule[*field] = value.clone());
            rule
        };
        assert!(takes(&given(&[]), &pod));
        assert!(takes(&given(&[("operations", json!(["*"])), ("scope", json!("Namespaced"))]), &pod));
        for (field, other) in [
            ("operations", json!(["UPDATE", "DELETE"])),
            ("apiGroups", json!(["apps"])),
            ("apiVersions", json!(["v2"])),
            ("resources", json!(["services", "pods/exec"])),
            ("resourceNames", json!(["q", "*"])),
            ("scope", json!("Cluster")),
        ] {
            assert!(!takes(&given(&[(field, other)]), &pod), "{field}");
        }
    }

    #[test]
    fn subresources_are_named_or_starred() {
        let taken = |listed: &str, subresource: &str| {
            let pod = Request { subresource: subresource.into(), ..request("pods", "p") };
            let given = json!({"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [listed]});
            takes(&given, &pod)
        };
        for (listed, main, exec) in [
            ("*", true, false),
            ("*/*", true, true),
            ("pods", true, false),
            ("pods/*", true, true),
            ("pods/exec", false, true),
            ("*/exec", false, true),
            ("services/*", false, false),
        ] {
            assert_eq!((taken(listed, ""), taken(listed, "exec")), (main, exec), "{listed}");
        }
    }

    #[tokio::test]
    async fn namespaces_are_selected_by_what_they_are_or_become() {
        let labelled = |name: &str, value: &str| json!({"metadata": {"name": name, "labels": {"a": value}}});
        let mut fixed = FixedLister::default();
        fixed.add("", "namespaces", labelled("n", "1"));
        let lister: Arc<dyn Lister> = Arc::new(fixed);
        let selector = LabelSelector::parse("a=1").unwrap();
        let taken = |request: Request, object: Option<Value>| {
            let (selector, lister) = (&selector, &lister);
            async move { namespace(selector, &request, object.as_ref(), lister).await }
        };
        assert_eq!(taken(request("pods", "p"), None).await, Ok(true));
        let elsewhere = Request { namespace: "gone".into(), ..request("pods", "p") };
        assert_eq!(taken(elsewhere, None).await.unwrap_err().code, 404);
        assert_eq!(taken(Request { namespace: String::new(), ..request("nodes", "w") }, None).await, Ok(true));
        let itself = Request { namespace: String::new(), ..request("namespaces", "n") };
        assert_eq!(taken(itself.clone(), Some(labelled("n", "2"))).await, Ok(false));
        assert_eq!(taken(Request { operation: Operation::Delete, ..itself }, None).await, Ok(true));
    }

    #[test]
    fn objects_are_selected_by_what_they_were_too() {
        let selector = LabelSelector::parse("a=1").unwrap();
        let (yes, no) = (json!({"metadata": {"labels": {"a": "1"}}}), json!({"metadata": {}}));
        assert!(object(&selector, Some(&no), Some(&yes)));
        assert!(!object(&selector, Some(&no), None));
        assert!(!object(&selector, None, None));
        assert!(object(&LabelSelector::everything(), None, None));
    }
}
