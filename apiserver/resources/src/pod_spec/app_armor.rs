//! AppArmor profiles in annotations, as they were named before pods had a field for them.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::{Value, json};

use super::{CONTAINER_LISTS, containers};
use crate::check;
use crate::json::{at, child, entries, has, is_empty, items, items_mut, set, text};

/// Before the name of a container.
pub const ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";
/// The length of the name of a profile on the node.
pub const NAME_BYTES_MAX: usize = 4095;
const DEFAULT: &str = "runtime/default";
const LOCALHOST: &str = "localhost/";

/// The field that says the same as an annotation; `None` if it says nothing.
fn profile(annotation: &str) -> Option<Value> {
    match annotation {
        "unconfined" => Some(json!({"type": "Unconfined"})),
        DEFAULT => Some(json!({"type": "RuntimeDefault"})),
        _ => {
            let is_name = |name: &&str| (1..=NAME_BYTES_MAX).contains(&name.len()) && name.trim() == *name;
            let name = annotation.strip_prefix(LOCALHOST).filter(is_name)?;
            Some(json!({"type": "Localhost", "localhostProfile": name}))
        }
    }
}

fn key(container: &Value) -> String {
    format!("{ANNOTATION}{}", text(container, "name"))
}

/// Writes the annotations of a new pod into the fields of its containers, where these are empty.
pub fn take_over(pod: &mut Value) {
    if text(pod, "spec.os.name") == "windows" {
        return;
    }
    let (annotations, of_pod) =
        (at(pod, "metadata.annotations").clone(), at(pod, "spec.securityContext.appArmorProfile").clone());
    let Some(spec) = child(pod, "spec") else { return };
    for list in CONTAINER_LISTS {
        for container in items_mut(spec, list) {
            let given = annotations.get(key(container)).and_then(Value::as_str).and_then(profile);
            let Some(profile) = given.filter(|profile| !check::same(profile, &of_pod)) else { continue };
            if !has(container, "securityContext.appArmorProfile")
                && let Some(context) = child(container, "securityContext")
            {
                set(context, "appArmorProfile", profile);
            }
        }
    }
}

/// The rules of the annotations of a pod, or of a template; they are at `path`.
pub fn check(pod: &Value, path: &str, causes: &mut Causes) {
    let names: BTreeSet<&str> = containers(at(pod, "spec"), "").map(|(_, container)| text(container, "name")).collect();
    for (key, value) in entries(pod, "metadata.annotations") {
        let (Some(name), value) = (key.strip_prefix(ANNOTATION), value.as_str().unwrap_or_default()) else { continue };
        let path = format!("{path}[{key}]");
        if !names.contains(name) {
            check::invalid(causes, &path, &name.into(), "container not found");
        }
        if !["", "unconfined", DEFAULT].contains(&value) && !value.starts_with(LOCALHOST) {
            check::invalid(causes, &path, &value.into(), &format!("invalid AppArmor profile name: {value:?}"));
        }
    }
}

/// A container's annotation says the same as its field, or as that of the pod. The specification is at `path`.
pub fn check_fields(pod: &Value, path: &str, causes: &mut Causes) {
    let spec = at(pod, "spec");
    if text(spec, "os.name") == "windows" {
        return;
    }
    for (path, container) in containers(spec, path) {
        let own = at(container, "securityContext.appArmorProfile");
        let field = if own.is_null() { at(spec, "securityContext.appArmorProfile") } else { own };
        let annotation = at(pod, "metadata.annotations").get(key(container)).and_then(Value::as_str);
        let (Some(annotation), false) = (annotation, is_empty(field, "type")) else { continue };
        let path = format!("{path}.securityContext.appArmorProfile");
        let said = profile(annotation).unwrap_or_default();
        if text(&said, "type") != text(field, "type") {
            check::forbidden(causes, &format!("{path}.type"), "apparmor type in annotation and field must match");
        } else if text(&said, "localhostProfile") != text(field, "localhostProfile") {
            let detail = "apparmor profile in annotation and field must match";
            check::forbidden(causes, &format!("{path}.localhostProfile"), detail);
        }
    }
}

/// Warnings for the annotations that no field repeats: of a pod before [`take_over`], or of a template at `path`.
pub fn warnings(pod: &Value, path: &str) -> Vec<String> {
    let of_pod = at(pod, "spec.securityContext.appArmorProfile");
    let warning = |container: &Value| {
        let key = key(container);
        let annotation = at(pod, "metadata.annotations").get(&key)?.as_str()?;
        let is_repeated = has(container, "securityContext.appArmorProfile")
            || profile(annotation).is_some_and(|profile| check::same(&profile, of_pod));
        let why = "deprecated since v1.30; use the \"appArmorProfile\" field instead";
        (!is_repeated).then(|| format!("{path}metadata.annotations[{key}]: {why}"))
    };
    CONTAINER_LISTS.into_iter().flat_map(|list| items(at(pod, "spec"), list)).filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(annotation: &str) -> Value {
        let key = format!("{ANNOTATION}c");
        json!({"metadata": {"annotations": {key: annotation}}, "spec": {"containers": [{"name": "c"}]}})
    }

    #[test]
    fn annotations_become_fields() {
        let taken = |annotation: &str| {
            let mut pod = pod(annotation);
            take_over(&mut pod);
            pod["spec"]["containers"][0]["securityContext"]["appArmorProfile"].clone()
        };
        assert_eq!(taken("localhost/mine"), json!({"type": "Localhost", "localhostProfile": "mine"}));
        assert_eq!(taken("runtime/default"), json!({"type": "RuntimeDefault"}));
        assert_eq!(taken("localhost/"), Value::Null);
    }

    #[test]
    fn annotation_and_field_must_agree() {
        let errors = |change: fn(&mut Value)| {
            let mut pod = pod("localhost/mine");
            change(&mut pod);
            let mut causes = Causes::new();
            check(&pod, "metadata.annotations", &mut causes);
            causes.list().iter().map(|cause| cause.field.clone()).collect::<Vec<_>>()
        };
        let field = |profile: Value| json!({"appArmorProfile": profile});
        assert_eq!(errors(take_over), [""; 0]);
        assert_eq!(
            errors(|pod| pod["spec"]["containers"][0]["name"] = "d".into()),
            ["metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]"]
        );
        let other = field(json!({"type": "Localhost", "localhostProfile": "yours"}));
        let mut pod = pod("localhost/mine");
        pod["spec"]["securityContext"] = other;
        let mut causes = Causes::new();
        check_fields(&pod, "spec", &mut causes);
        assert_eq!(causes.list()[0].field, "spec.containers[0].securityContext.appArmorProfile.localhostProfile");
    }
}
