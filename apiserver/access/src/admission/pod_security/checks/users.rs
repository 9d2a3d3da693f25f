use super::{super::pod::Pod, Violation, violation};

/// The pod or each of its containers says that it does not run as root, and none says that it may.
pub fn not_root(pod: Pod<'_>) -> Option<Violation> {
    const REASON: &str = "runAsNonRoot != true";
    let setters = pod.setters_that(|context| context["runAsNonRoot"] == false);
    if !setters.is_empty() {
        return violation(REASON, format!("{setters} must not set securityContext.runAsNonRoot=false"));
    }
    if pod.spec["securityContext"]["runAsNonRoot"] == true {
        return None;
    }
    let containers = pod.containers_that(|container| container["securityContext"]["runAsNonRoot"] != true);
    if containers.is_empty() {
        return None;
    }
    violation(REASON, format!("pod or {containers} must set securityContext.runAsNonRoot=true"))
}

pub fn not_root_without_own_users(pod: Pod<'_>) -> Option<Violation> {
    if pod.has_own_users() {
        return None;
    }
    not_root(pod)
}

pub fn no_user_0(pod: Pod<'_>) -> Option<Violation> {
    let setters = pod.setters_that(|context| context["runAsUser"] == 0);
    if setters.is_empty() {
        return None;
    }
    violation("runAsUser=0", format!("{setters} must not set runAsUser=0"))
}

pub fn no_user_0_without_own_users(pod: Pod<'_>) -> Option<Violation> {
    if pod.has_own_users() {
        return None;
    }
    no_user_0(pod)
}
