//! The rules of environment variables.

use keelstone_machinery::{field::Causes, quantity::Quantity};
use serde_json::Value;

use super::volume::Volumes;
use crate::check::{self, Child};
use crate::json::{has, is_empty, items, text};

const SOURCES: [&str; 5] = ["fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef"];
/// Fields of the pod that a variable may take its value from.
const ENV_FIELDS: &[&str] = &[
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

/// Fields that have a value for the node, of which each place allows some.
const READABLE_FIELDS: &[&str] = &[
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.schedulerName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.phase",
    "status.podIP",
    "status.podIPs",
];

/// The amounts of a container that can be read, beside huge pages.
const RESOURCES: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];
const BYTE_DIVISORS: [&str; 13] = ["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"];

pub fn check(container: &Value, path: &str, causes: &mut Causes) {
    for (index, variable) in items(container, "env").iter().enumerate() {
        check_variable(variable, &format!("{path}.env[{index}]"), causes);
    }
    for (index, source) in items(container, "envFrom").iter().enumerate() {
        check_env_from(source, &path.child("envFrom"), index, causes);
    }
}

fn check_variable(variable: &Value, path: &str, causes: &mut Causes) {
    let name = text(variable, "name");
    if name.is_empty() {
        check::required(causes, &path.child("name"), "");
    } else {
        check::env_name(causes, &path.child("name"), name);
    }
    let Some(source) = variable.get("valueFrom").filter(|source| !source.is_null()) else { return };
    let path = path.child("valueFrom");
    let empty = Value::from("");
    if !is_empty(variable, "value") {
        check::invalid(causes, &path, &empty, "may not be specified when `value` is not empty");
    }
    match SOURCES.iter().filter(|key| has(source, key)).count() {
        0 => {
            let detail = "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`";
            check::invalid(causes, &path, &empty, detail);
        }
        1 => {}
        _ => check::invalid(causes, &path, &empty, "may not have more than one field specified at a time"),
    }
    if let Some(field) = source.get("fieldRef") {
        field_ref(field, &path.child("fieldRef"), ENV_FIELDS, causes);
    }
    if let Some(field) = source.get("resourceFieldRef") {
        resource_field_ref(field, &path.child("resourceFieldRef"), false, causes);
    }
    for key in ["configMapKeyRef", "secretKeyRef"] {
        if let Some(selector) = source.get(key) {
            key_ref(selector, &path.child(key), causes);
        }
    }
    if has(source, "fileKeyRef") {
        file_key_ref(&source["fileKeyRef"], &path.child("fileKeyRef"), causes);
    }
}

fn file_key_ref(selector: &Value, path: &str, causes: &mut Causes) {
    for field in ["key", "volumeName", "path"] {
        let path = path.child(field);
        match (field, text(selector, field)) {
            (_, "") => check::required(causes, &path, ""),
            ("key", key) => check::env_name(causes, &path, key),
            ("volumeName", name) => check::dns_label(causes, &path, name),
            (_, file) => check::no_backsteps(causes, &path, file),
        }
    }
}

/// A file of variables lies in an emptyDir of the pod, where another container has left it.
pub fn check_files(container: &Value, path: &str, volumes: &Volumes<'_>, causes: &mut Causes) {
    let variables = items(container, "env").iter().enumerate();
    for (index, variable) in variables.filter(|(_, variable)| has(variable, "valueFrom.fileKeyRef")) {
        let path = format!("{path}.env[{index}].valueFrom.fileKeyRef.volumeName");
        let name = text(variable, "valueFrom.fileKeyRef.volumeName");
        match volumes.get(name) {
            None => check::not_found(causes, &path, name),
            Some(volume) if has(volume, "emptyDir") => {}
            Some(_) => check::invalid(causes, &path, &name.into(), "referenced volume must be of type emptyDir"),
        }
    }
}

fn key_ref(selector: &Value, path: &str, causes: &mut Causes) {
    check::dns_subdomain(causes, &path.child("name"), text(selector, "name"));
    let key = text(selector, "key");
    if key.is_empty() {
        check::required(causes, &path.child("key"), "");
    } else {
        check::config_key(causes, &path.child("key"), key);
    }
}

fn check_env_from(source: &Value, list: &str, index: usize, causes: &mut Causes) {
    let path = format!("{list}[{index}]");
    let prefix = text(source, "prefix");
    if !prefix.is_empty() {
        check::env_name(causes, &path.child("prefix"), prefix);
    }
    let kinds = ["configMapRef", "secretRef"];
    for kind in kinds.iter().filter(|kind| has(source, kind)) {
        let name = text(&source[*kind], "name");
        if name.is_empty() {
            check::required(causes, &format!("{path}.{kind}.name"), "");
        } else {
            check::name_prefix(causes, &format!("{path}.{kind}.name"), name);
        }
    }
    match kinds.iter().filter(|kind| has(source, kind)).count() {
        0 => check::invalid(causes, list, &"".into(), "must specify one of: `configMapRef` or `secretRef`"),
        1 => {}
        _ => check::invalid(causes, list, &"".into(), "may not have more than one field specified at a time"),
    }
}

/// A field of the pod: one of `fields`, or a label or annotation by its key.
pub(super) fn field_ref(field: &Value, path: &str, fields: &[&str], causes: &mut Causes) {
    if is_empty(field, "apiVersion") {
        check::required(causes, &path.child("apiVersion"), "");
        return;
    }
    let name = text(field, "fieldPath");
    if name.is_empty() {
        check::required(causes, &path.child("fieldPath"), "");
        return;
    }
    // The node's name has an older spelling.
    let name = if name == "spec.host" { "spec.nodeName" } else { name };
    match (text(field, "apiVersion"), name.strip_suffix("']").and_then(|name| name.split_once("['"))) {
        ("v1", Some(("metadata.labels", key))) => check::qualified_name(causes, path, key),
        ("v1", Some(("metadata.annotations", key))) => check::qualified_name(causes, path, &key.to_lowercase()),
        ("v1", None) if READABLE_FIELDS.contains(&name) => {
            check::one_of(causes, &path.child("fieldPath"), name, fields)
        }
        _ => {
            let detail = format!("error converting fieldPath: field label not supported: {name}");
            check::invalid(causes, &path.child("fieldPath"), &name.into(), &detail);
        }
    }
}

/// A resource of a container; in volumes the container has to be named.
pub(super) fn resource_field_ref(field: &Value, path: &str, named: bool, causes: &mut Causes) {
    let resource = text(field, "resource");
    let is_huge_pages = resource.starts_with("limits.hugepages-") || resource.starts_with("requests.hugepages-");
    if named && is_empty(field, "containerName") {
        check::required(causes, &path.child("containerName"), "");
    } else if !is_huge_pages {
        check::required_one_of(causes, &path.child("resource"), resource, &RESOURCES);
    }
    let divisors: &[&str] = match resource {
        "limits.cpu" | "requests.cpu" => &["1m", "1"],
        _ if is_huge_pages || RESOURCES.contains(&resource) => &BYTE_DIVISORS,
        _ => return,
    };
    let divisor = Quantity::from_value(&field["divisor"]).ok().filter(|divisor| !divisor.is_zero());
    if divisor.is_some_and(|divisor| !divisors.contains(&divisor.to_string().as_str())) {
        let detail = format!("only divisor's values {} are supported with this resource", divisors.join(", "));
        check::invalid(causes, &path.child("divisor"), &resource.into(), &detail);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{container_errors, errors};
    use serde_json::{Value, json};

    fn env(variable: Value) -> Vec<String> {
        container_errors("env", json!([variable]))
    }

    #[test]
    fn names() {
        assert_eq!(env(json!({})), vec!["spec.containers[0].env[0].name: Required value"]);
        assert_eq!(env(json!({"name": "a=b"})).len(), 1);
        assert!(env(json!({"name": "A_B.c-1", "value": "x"})).is_empty());
    }

    #[test]
    fn sources() {
        let from = |source: Value| env(json!({"name": "a", "valueFrom": source}));
        assert!(from(json!({"fieldRef": {"fieldPath": "metadata.labels['app']"}})).is_empty());
        assert!(from(json!({"secretKeyRef": {"name": "s", "key": "k"}})).is_empty());
        assert_eq!(
            from(json!({})),
            vec![
                "spec.containers[0].env[0].valueFrom: Invalid value: \"\": must specify one of: `fieldRef`, \
                 `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
            ]
        );
        assert_eq!(from(json!({"fieldRef": {"fieldPath": "spec.x"}})).len(), 1);
        assert_eq!(
            from(json!({"configMapKeyRef": {"name": "s"}})),
            vec!["spec.containers[0].env[0].valueFrom.configMapKeyRef.key: Required value"]
        );
        assert_eq!(from(json!({"resourceFieldRef": {"resource": "limits.gpu"}})).len(), 1);
        assert_eq!(
            env(json!({"name": "a", "value": "b", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}})),
            vec![
                "spec.containers[0].env[0].valueFrom: Invalid value: \"\": may not be specified when `value` is not empty"
            ]
        );
    }

    #[test]
    fn whole_maps() {
        let from = |source: Value| container_errors("envFrom", json!([source]));
        assert!(from(json!({"prefix": "A_", "configMapRef": {"name": "c"}})).is_empty());
        assert_eq!(from(json!({})).len(), 1);
        assert_eq!(from(json!({"secretRef": {}})).len(), 1);
    }

    #[test]
    fn a_file_of_variables_lies_in_an_empty_dir() {
        let from = |volume: &str, path: &str| {
            errors(|s| {
                s["volumes"] = json!([{"name": "own", "emptyDir": {}}, {"name": "map", "configMap": {"name": "m"}}]);
                let source = json!({"fileKeyRef": {"volumeName": volume, "path": path, "key": "A"}});
                s["containers"][0]["env"] = json!([{"name": "A", "valueFrom": source}]);
            })
        };
        assert_eq!(from("own", "a.env"), [""; 0]);
        assert_eq!([from("map", "a.env"), from("none", "a.env"), from("own", "../a.env")].map(|e| e.len()), [1; 3]);
    }
}
