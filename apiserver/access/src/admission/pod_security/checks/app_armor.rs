use std::collections::BTreeSet;

use keelstone_machinery::{field, meta};

use super::{
    super::pod::{Pod, counted, quoted, text},
    Violation, violation,
};

const ANNOTATION_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// The profile is that of the runtime or one of the node's, in the fields and in the annotations that were before them.
pub fn no_other_profile(pod: Pod<'_>) -> Option<Violation> {
    let (setters, types) = pod.setters_with(|context| {
        let profile = context["appArmorProfile"].as_object()?;
        Some(profile.get("type").map_or("", text)).filter(|kind| !["RuntimeDefault", "Localhost"].contains(kind))
    });
    let allowed = |value: &str| value.is_empty() || value == "runtime/default" || value.starts_with("localhost/");
    let annotations: BTreeSet<String> = meta::annotations(pod.object)
        .filter(|(key, value)| key.starts_with(ANNOTATION_PREFIX) && !allowed(value))
        .map(|(key, value)| format!("{key}={}", field::quoted(value)))
        .collect();
    let mut who = Vec::new();
    if !setters.is_empty() {
        who.push(setters.to_string());
    }
    if !annotations.is_empty() {
        who.push(counted("annotation", "annotations", annotations.len()).to_owned());
    }
    if who.is_empty() {
        return None;
    }
    let values: Vec<&str> = types.into_iter().chain(annotations.iter().map(String::as_str)).collect();
    violation(
        counted("forbidden AppArmor profile", "forbidden AppArmor profiles", values.len()),
        format!("{} must not set AppArmor profile type to {}", who.join(" and "), quoted(values)),
    )
}
