use super::{
    super::pod::{Pod, quoted},
    Violation, violation,
};

/// Parts of `/proc` are hidden from containers.
pub fn masked(pod: Pod<'_>) -> Option<Violation> {
    let (containers, found) = pod.containers_with(|container| {
        let given = container["securityContext"]["procMount"].as_str();
        given.filter(|given| *given != "Default")
    });
    if containers.is_empty() {
        return None;
    }
    violation("procMount", format!("{containers} must not set securityContext.procMount to {}", quoted(found)))
}

pub fn masked_without_own_users(pod: Pod<'_>) -> Option<Violation> {
    if pod.has_own_users() {
        return None;
    }
    masked(pod)
}
