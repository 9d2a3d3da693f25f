use super::{super::pod::Pod, Violation, violation};

pub fn not_privileged(pod: Pod<'_>) -> Option<Violation> {
    let containers = pod.containers_that(|container| container["securityContext"]["privileged"] == true);
    if containers.is_empty() {
        return None;
    }
    violation("privileged", format!("{containers} must not set securityContext.privileged=true"))
}

/// Windows' containers that are no containers.
pub fn no_host_process(pod: Pod<'_>) -> Option<Violation> {
    let setters = pod.setters_that(|context| context["windowsOptions"]["hostProcess"] == true);
    if setters.is_empty() {
        return None;
    }
    violation("hostProcess", format!("{setters} must not set securityContext.windowsOptions.hostProcess=true"))
}

/// No process gets more rights than its parent, as by set-user-ID.
pub fn no_escalation(pod: Pod<'_>) -> Option<Violation> {
    let containers = pod.containers_that(|container| container["securityContext"]["allowPrivilegeEscalation"] != false);
    if containers.is_empty() {
        return None;
    }
    let detail = format!("{containers} must set securityContext.allowPrivilegeEscalation=false");
    violation("allowPrivilegeEscalation != false", detail)
}

pub fn no_escalation_but_on_windows(pod: Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    no_escalation(pod)
}
