use super::{
    super::pod::{Pod, items, quoted, text},
    Violation, violation,
};

/// The capabilities that runtimes give to a container that asks for none.
const DEFAULTS: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Says which containers add others than these, if any does.
fn adding_beyond(pod: Pod<'_>, allowed: &[&str]) -> Option<String> {
    let (containers, found) = pod.containers_with(|container| {
        let added = items(&container["securityContext"]["capabilities"]["add"]).iter().map(text);
        added.filter(move |name| !allowed.contains(name))
    });
    let detail = || format!("{containers} must not include {} in securityContext.capabilities.add", quoted(found));
    (!containers.is_empty()).then(detail)
}

pub fn none_beyond_defaults(pod: Pod<'_>) -> Option<Violation> {
    violation("non-default capabilities", adding_beyond(pod, &DEFAULTS)?)
}

/// All are dropped; only that to listen on low ports may be added again.
pub fn all_dropped(pod: Pod<'_>) -> Option<Violation> {
    let keeping = pod.containers_that(|container| {
        !items(&container["securityContext"]["capabilities"]["drop"]).iter().any(|name| name == "ALL")
    });
    let keeping =
        (!keeping.is_empty()).then(|| format!("{keeping} must set securityContext.capabilities.drop=[\"ALL\"]"));
    let details: Vec<String> = keeping.into_iter().chain(adding_beyond(pod, &["NET_BIND_SERVICE"])).collect();
    if details.is_empty() {
        return None;
    }
    violation("unrestricted capabilities", details.join("; "))
}

pub fn all_dropped_but_on_windows(pod: Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    all_dropped(pod)
}
