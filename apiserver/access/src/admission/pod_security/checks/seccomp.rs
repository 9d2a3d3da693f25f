use std::collections::BTreeSet;

use keelstone_machinery::{field, meta};
use serde_json::Value;

use super::{
    super::pod::{Pod, quoted, text},
    Violation, violation,
};

const REASON: &str = "seccompProfile";
const POD_ANNOTATION: &str = "seccomp.security.alpha.kubernetes.io/pod";
const CONTAINER_ANNOTATION_PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";

/// Before there were fields, annotations named the profiles.
pub fn no_other_annotation(pod: Pod<'_>) -> Option<Violation> {
    let of_containers = pod.containers().map(|c| format!("{CONTAINER_ANNOTATION_PREFIX}{}", text(&c["name"])));
    let allowed =
        |value: &str| ["runtime/default", "docker/default"].contains(&value) || value.starts_with("localhost/");
    let forbidden: BTreeSet<String> = std::iter::once(POD_ANNOTATION.to_owned())
        .chain(of_containers)
        .filter_map(|key| {
            let value = meta::annotation(pod.object, &key).filter(|value| !allowed(value))?;
            Some(format!("{key}={}", field::quoted(value)))
        })
        .collect();
    if forbidden.is_empty() {
        return None;
    }
    let what = if forbidden.len() == 1 { "annotation" } else { "annotations" };
    violation(REASON, format!("forbidden {what} {}", forbidden.into_iter().collect::<Vec<_>>().join(", ")))
}

/// The type of the profile; `None` if no profile is given.
fn profile(context: &Value) -> Option<&str> {
    context["seccompProfile"].as_object().map(|profile| profile.get("type").map_or("", text))
}

fn is_allowed(profile: &str) -> bool {
    ["RuntimeDefault", "Localhost"].contains(&profile)
}

/// An absent profile is no deliberate choice.
pub fn no_other_profile(pod: Pod<'_>) -> Option<Violation> {
    let (setters, types) = pod.setters_with(|context| profile(context).filter(|profile| !is_allowed(profile)));
    if setters.is_empty() {
        return None;
    }
    violation(REASON, format!("{setters} must not set securityContext.seccompProfile.type to {}", quoted(types)))
}

/// Every container has a profile, of its own or the pod's.
pub fn profile_set(pod: Pod<'_>) -> Option<Violation> {
    if let Some(violation) = no_other_profile(pod) {
        return Some(violation);
    }
    if profile(&pod.spec["securityContext"]).is_some() {
        return None;
    }
    let containers = pod.containers_that(|container| profile(&container["securityContext"]).is_none());
    if containers.is_empty() {
        return None;
    }
    let detail = format!(
        "pod or {containers} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\""
    );
    violation(REASON, detail)
}

pub fn profile_set_but_on_windows(pod: Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    profile_set(pod)
}
