use keelstone_machinery::constants::SAFE_SYSCTLS;

use super::{
    super::pod::{Pod, items, text},
    Violation, violation,
};

pub fn only_safe(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &SAFE_SYSCTLS[..5])
}

pub fn only_safe_since_27(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &SAFE_SYSCTLS[..6])
}

pub fn only_safe_since_29(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &SAFE_SYSCTLS[..10])
}

pub fn only_safe_since_32(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &SAFE_SYSCTLS[..12])
}

pub fn only_safe_since_37(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &SAFE_SYSCTLS)
}

fn only(pod: Pod<'_>, safe: &[&str]) -> Option<Violation> {
    let set = items(&pod.spec["securityContext"]["sysctls"]).iter().map(|sysctl| text(&sysctl["name"]));
    let forbidden: Vec<&str> = set.filter(|name| !safe.contains(name)).collect();
    if forbidden.is_empty() {
        return None;
    }
    violation("forbidden sysctls", forbidden.join(", "))
}
