//! The rules of security contexts.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check::{self, Child};
use crate::constants::SYSCTL_NAME_BYTES_MAX;
use crate::json::{at, flag, has, int, is_empty, items, text};
use crate::pod_spec::{app_armor, containers};

fn check_seccomp(context: &Value, path: &str, causes: &mut Causes) {
    if !has(context, "seccompProfile") {
        return;
    }
    let (kind, profile) = (text(context, "seccompProfile.type"), text(context, "seccompProfile.localhostProfile"));
    let path = path.child("seccompProfile");
    check::required_one_of(causes, &path.child("type"), kind, &["Localhost", "RuntimeDefault", "Unconfined"]);
    let is_named = has(context, "seccompProfile.localhostProfile");
    if kind == "Localhost" && !is_named {
        let detail = "must be set when seccomp type is Localhost";
        check::required(causes, &path.child("localhostProfile"), detail);
    } else if kind == "Localhost" {
        // The node looks for the file in its folder of profiles.
        check::local_path(causes, &path.child("localhostProfile"), profile);
    } else if is_named {
        let detail = "can only be set when seccomp type is Localhost";
        check::invalid(causes, &path.child("localhostProfile"), &profile.into(), detail);
    }
}

fn check_app_armor(context: &Value, path: &str, causes: &mut Causes) {
    if !has(context, "appArmorProfile") {
        return;
    }
    let (kind, path) = (text(context, "appArmorProfile.type"), path.child("appArmorProfile"));
    let profile = at(context, "appArmorProfile.localhostProfile");
    check::required_one_of(causes, &path.child("type"), kind, &["Localhost", "RuntimeDefault", "Unconfined"]);
    if kind == "Localhost" {
        let (name, path) = (profile.as_str().unwrap_or(""), path.child("localhostProfile"));
        if name.is_empty() {
            check::required(causes, &path, "must be set when AppArmor type is Localhost");
        } else if name.trim() != name {
            check::invalid(causes, &path, profile, "must not be padded with whitespace");
        }
        check::bytes_at_most(causes, &path, name.len(), app_armor::NAME_BYTES_MAX);
    } else if ["RuntimeDefault", "Unconfined"].contains(&kind) && !profile.is_null() {
        let detail = "can only be set when AppArmor type is Localhost";
        check::invalid(causes, &path.child("localhostProfile"), profile, detail);
    }
}

fn check_sysctls(spec: &Value, path: &str, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, sysctl) in items(spec, "securityContext.sysctls").iter().enumerate() {
        let path = format!("{path}[{index}].name");
        let name = text(sysctl, "name");
        if name.is_empty() {
            check::required(causes, &path, "");
        } else if name.len() > SYSCTL_NAME_BYTES_MAX || !name.split(['.', '/']).all(is_word) {
            let detail = format!("must have at most {SYSCTL_NAME_BYTES_MAX} characters and match regex {SYSCTL_NAME}");
            check::invalid(causes, &path, &name.into(), &detail);
        } else if !seen.insert(name) {
            check::duplicate(causes, &path, name);
        }
        // A pod may not set a sysctl of a namespace that it shares with the host.
        let (network, ipc) = sysctl_namespaces(&name.replace('/', "."));
        if network && flag(spec, "hostNetwork") {
            check::invalid(causes, &path, &name.into(), "may not be specified when 'hostNetwork' is true");
        } else if ipc && flag(spec, "hostIPC") {
            check::invalid(causes, &path, &name.into(), "may not be specified when 'hostIPC' is true");
        }
    }
}

const SYSCTL_NAME: &str = r"^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$";

/// Lower case letters and digits, with dashes and underscores between them.
pub(super) fn is_word(segment: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    segment.starts_with(plain)
        && segment.ends_with(plain)
        && segment.chars().all(|c| plain(c) || matches!(c, '-' | '_'))
}

/// Whether a sysctl belongs to the network, and whether to the IPC namespace.
fn sysctl_namespaces(name: &str) -> (bool, bool) {
    const IPC: [&str; 10] =
        ["msg", "sem", "shm", "shmall", "shmmax", "shmmni", "shm_rmid_forced", "msgmax", "msgmnb", "msgmni"];
    let ipc = name.strip_prefix("kernel.").is_some_and(|rest| IPC.contains(&rest));
    (name.starts_with("net."), ipc || name.starts_with("fs.mqueue."))
}

pub fn pod(spec: &Value, path: &str, causes: &mut Causes) {
    let context = at(spec, "securityContext");
    let (root, path) = (path, path.child("securityContext"));
    for field in ["runAsUser", "runAsGroup", "fsGroup"] {
        check::id(causes, &path.child(field), int(context, field));
    }
    for (index, group) in items(context, "supplementalGroups").iter().enumerate() {
        check::id(causes, &format!("{path}.supplementalGroups[{index}]"), group.as_i64());
    }
    for (field, policies) in [
        ("fsGroupChangePolicy", ["Always", "OnRootMismatch"]),
        ("supplementalGroupsPolicy", ["Merge", "Strict"]),
        ("seLinuxChangePolicy", ["MountOption", "Recursive"]),
    ] {
        if let Some(policy) = context[field].as_str() {
            check::one_of(causes, &path.child(field), policy, &policies);
        }
    }
    check_seccomp(context, &path, causes);
    check_app_armor(context, &path, causes);
    check_sysctls(spec, &path.child("sysctls"), causes);
    if at(spec, "hostUsers").as_bool() == Some(false) {
        for (field, shown) in [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")] {
            if flag(spec, field) {
                check::forbidden(causes, &format!("{root}.{shown}"), "when `hostUsers` is false");
            }
        }
        for (path, _) in containers(spec, root).filter(|(_, container)| !is_empty(container, "volumeDevices")) {
            check::forbidden(causes, &path.child("volumeDevices"), "when `hostUsers` is false");
        }
    }
    if flag(spec, "shareProcessNamespace") && flag(spec, "hostPID") {
        let detail = "ShareProcessNamespace and HostPID cannot both be enabled";
        check::invalid(causes, &format!("{root}.shareProcessNamespace"), &true.into(), detail);
    }
}

/// `has_own_users`: the pod's users are not the host's users.
pub fn container(container: &Value, path: &str, has_own_users: bool, causes: &mut Causes) {
    let context = at(container, "securityContext");
    if context.is_null() {
        return;
    }
    let path = path.child("securityContext");
    for field in ["runAsUser", "runAsGroup"] {
        check::id(causes, &path.child(field), int(context, field));
    }
    check_seccomp(context, &path, causes);
    check_app_armor(context, &path, causes);
    if has(context, "procMount") {
        let proc_mount = text(context, "procMount");
        check::one_of(causes, &path.child("procMount"), proc_mount, &["Default", "Unmasked"]);
        if proc_mount == "Unmasked" && !has_own_users {
            let detail = "`hostUsers` must be false to use `Unmasked`";
            check::invalid(causes, &path.child("procMount"), &proc_mount.into(), detail);
        }
    }
    if at(context, "allowPrivilegeEscalation").as_bool() != Some(false) {
        return;
    }
    if flag(context, "privileged") {
        let detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true";
        check::invalid(causes, &path, context, detail);
    }
    let capabilities = items(context, "capabilities.add");
    if capabilities.iter().any(|c| c == "CAP_SYS_ADMIN") {
        let detail = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN";
        check::invalid(causes, &path, context, detail);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{container_errors, errors};
    use serde_json::json;

    #[test]
    fn ids_at_the_limit() {
        for (id, count) in [(-1, 1), (0, 0), (2_147_483_647, 0), (2_147_483_648_i64, 1)] {
            assert_eq!(container_errors("securityContext", json!({"runAsUser": id})).len(), count, "{id}");
            assert_eq!(errors(|s| s["securityContext"] = json!({"fsGroup": id})).len(), count, "{id}");
        }
    }

    #[test]
    fn sysctls() {
        let wrong = |names: &[&str], of_the_host: &str| {
            let sysctls: Vec<_> = names.iter().map(|name| json!({"name": name, "value": "1"})).collect();
            errors(|s| {
                s["securityContext"] = json!({"sysctls": sysctls});
                s[of_the_host] = true.into();
            })
        };
        let good =
            ["kernel.shmmax", "net/ipv4/ip_forward", "net.ipv4.conf.eth0-1.x", "safe-and-unsafe", &"a".repeat(253)];
        assert!(wrong(&good, "hostPID").is_empty());
        let text = "must have at most 253 characters and match regex \
                    ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$";
        for bad in ["foo-", "bar..", ".a", "A", &"a".repeat(254)] {
            let error = format!("spec.securityContext.sysctls[0].name: Invalid value: \"{bad}\": {text}");
            assert_eq!(wrong(&[bad], "hostPID"), [error]);
        }
        assert_eq!(wrong(&["a", "a", ""], "hostPID").len(), 2);
        assert_eq!(wrong(&good, "hostNetwork").len(), 2);
        assert_eq!(wrong(&good, "hostIPC").len(), 1);
    }

    #[test]
    fn contradictions() {
        let context = json!({"privileged": true, "allowPrivilegeEscalation": false});
        assert_eq!(container_errors("securityContext", context).len(), 1);
        let context = json!({"seccompProfile": {"type": "Localhost"}});
        assert_eq!(
            errors(|s| s["securityContext"] = context),
            vec![
                "spec.securityContext.seccompProfile.localhostProfile: Required value: must be set when seccomp type is Localhost"
            ]
        );
    }
}
