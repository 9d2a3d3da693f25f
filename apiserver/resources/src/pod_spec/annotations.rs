//! The annotations of pods and templates that have a meaning for nodes or controllers.

use keelstone_machinery::{field::Causes, meta};
use serde_json::Value;

use super::{app_armor, containers, validate};
use crate::check;
use crate::json::{at, embedded, is_empty, text};

/// Marks the copy of a pod that a node runs from a file of its own.
pub const MIRROR: &str = "kubernetes.io/config.mirror";
const TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerations";
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
pub const POD_SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
/// Before the name of a container.
pub const CONTAINER_SECCOMP: &str = "container.seccomp.security.alpha.kubernetes.io/";

/// The rules of the annotations themselves, which are at `path`.
pub fn check(pod: &Value, path: &str, causes: &mut Causes) {
    for (key, value) in meta::annotations(pod) {
        match key {
            MIRROR if is_empty(pod, "spec.nodeName") => {
                let detail = "must set spec.nodeName if mirror pod annotation is set";
                check::invalid(causes, &format!("{path}[{key}]"), &value.into(), detail);
            }
            TOLERATIONS if !value.is_empty() => match embedded(value) {
                Some(Value::Null) => {}
                Some(Value::Array(list)) => {
                    for (index, toleration) in list.iter().enumerate() {
                        validate::toleration(toleration, &format!("{path}.{key}[{index}]"), causes);
                    }
                }
                _ => check::invalid(causes, path, &key.into(), "must be a list in JSON"),
            },
            DELETION_COST if !is_cost(value) => {
                check::invalid(causes, &format!("{path}[{key}]"), &value.into(), "must be a 32bit integer");
            }
            _ if key == POD_SECCOMP || key.starts_with(CONTAINER_SECCOMP) => match seccomp_profile(value) {
                Some((_, file)) => check::local_path(causes, &format!("{path}.{key}"), file),
                None => {
                    check::invalid(causes, &format!("{path}.{key}"), &value.into(), "must be a valid seccomp profile")
                }
            },
            _ => {}
        }
    }
    app_armor::check(pod, path, causes);
}

/// A number without a plus sign or leading zeros.
fn is_cost(value: &str) -> bool {
    value.parse::<i32>().is_ok() && (value == "0" || !value.starts_with(['0', '+']))
}

/// The type and the file of the seccomp profile that an annotation names.
fn seccomp_profile(annotation: &str) -> Option<(&str, &str)> {
    match annotation {
        "runtime/default" | "docker/default" => Some(("RuntimeDefault", "")),
        "unconfined" => Some(("Unconfined", "")),
        _ => annotation.strip_prefix("localhost/").map(|file| ("Localhost", file)),
    }
}

/// Where a new pod or a template names a profile twice, annotation and field say the same. The specification is at `path`.
pub fn check_fields(pod: &Value, path: &str, causes: &mut Causes) {
    let spec = at(pod, "spec");
    let of_containers = containers(spec, path)
        .map(|(path, container)| (format!("{CONTAINER_SECCOMP}{}", text(container, "name")), path, container));
    for (key, path, owner) in [(POD_SECCOMP.to_owned(), path.to_owned(), spec)].into_iter().chain(of_containers) {
        let field = at(owner, "securityContext.seccompProfile");
        let Some(annotation) = meta::annotation(pod, &key).filter(|_| !is_empty(field, "type")) else { continue };
        let (kind, file) = seccomp_profile(annotation).unwrap_or_default();
        let path = format!("{path}.securityContext.seccompProfile");
        if kind != text(field, "type") {
            check::forbidden(causes, &format!("{path}.type"), "seccomp type in annotation and field must match");
        } else if kind == "Localhost" && field["localhostProfile"] != file {
            let detail = "seccomp profile in annotation and field must match";
            check::forbidden(causes, &format!("{path}.localhostProfile"), detail);
        }
    }
    app_armor::check_fields(pod, path, causes);
}

/// A pod keeps the annotations by which its node has started it: whether it is a mirror, and its AppArmor profiles.
pub fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    let mut refuse = |key: &str, change: &str| {
        let what = match key {
            MIRROR => "mirror pod annotation",
            _ if key.starts_with(app_armor::ANNOTATION) => "AppArmor annotations",
            _ => return,
        };
        check::forbidden(causes, &format!("metadata.annotations[{key}]"), &format!("may not {change} {what}"));
    };
    for (key, _) in meta::annotations(old).filter(|(key, value)| meta::annotation(new, key) != Some(value)) {
        refuse(key, "remove or update");
    }
    for (key, _) in meta::annotations(new).filter(|(key, _)| meta::annotation(old, key).is_none()) {
        refuse(key, "add");
    }
}
