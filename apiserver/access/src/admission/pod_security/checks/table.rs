use super::{
    super::level::{Level, Standard, Version},
    CheckFn, Pod, Violation, app_armor, capabilities, host, privileges, proc_mount, se_linux, seccomp, sysctls, users,
    volumes,
};

/// A check with its history.
struct Check {
    name: &'static str,
    level: Level,
    /// The function that holds from `v1.<minor>` on, until the next one does.
    since: &'static [(i64, CheckFn)],
    /// The laxer check of the level below that this one takes the place of.
    replaces: &'static str,
}

const fn baseline(name: &'static str, since: &'static [(i64, CheckFn)]) -> Check {
    Check { name, level: Level::Baseline, since, replaces: "" }
}

const fn restricted(name: &'static str, since: &'static [(i64, CheckFn)]) -> Check {
    Check { name, level: Level::Restricted, since, replaces: "" }
}

impl Check {
    const fn replacing(self, name: &'static str) -> Self {
        Self { replaces: name, ..self }
    }

    fn at(&self, standard: Standard) -> Option<CheckFn> {
        let holds = |since: i64| Version::Minor(since) <= standard.version;
        let newest = self.since.iter().rev().find(|(since, _)| holds(*since))?;
        (self.level <= standard.level).then_some(newest.1)
    }
}

/// In the order in which violations are listed.
const TABLE: [Check; 19] = [
    baseline("appArmorProfile", &[(0, app_armor::no_other_profile)]),
    baseline("capabilities_baseline", &[(0, capabilities::none_beyond_defaults)]),
    baseline("hostNamespaces", &[(0, host::no_namespaces)]),
    baseline("hostPathVolumes", &[(0, volumes::no_host_path)]),
    baseline("hostPorts", &[(0, host::no_ports)]),
    baseline("hostProbesAndHostLifecycle", &[(34, host::no_other_host_asked)]),
    baseline("privileged", &[(0, privileges::not_privileged)]),
    baseline("procMount", &[(0, proc_mount::masked), (35, proc_mount::masked_without_own_users)]),
    baseline("seLinuxOptions", &[(0, se_linux::no_other_options), (31, se_linux::no_other_options_since_31)]),
    baseline("seccompProfile_baseline", &[(0, seccomp::no_other_annotation), (19, seccomp::no_other_profile)]),
    baseline(
        "sysctls",
        &[
            (0, sysctls::only_safe),
            (27, sysctls::only_safe_since_27),
            (29, sysctls::only_safe_since_29),
            (32, sysctls::only_safe_since_32),
            (37, sysctls::only_safe_since_37),
        ],
    ),
    baseline("windowsHostProcess", &[(0, privileges::no_host_process)]),
    restricted(
        "allowPrivilegeEscalation",
        &[(8, privileges::no_escalation), (25, privileges::no_escalation_but_on_windows)],
    ),
    restricted(
        "capabilities_restricted",
        &[(22, capabilities::all_dropped), (25, capabilities::all_dropped_but_on_windows)],
    )
    .replacing("capabilities_baseline"),
    restricted("procMount_restricted", &[(35, proc_mount::masked)]).replacing("procMount"),
    restricted("restrictedVolumes", &[(0, volumes::only_harmless)]).replacing("hostPathVolumes"),
    restricted("runAsNonRoot", &[(0, users::not_root), (35, users::not_root_without_own_users)]),
    restricted("runAsUser", &[(23, users::no_user_0), (35, users::no_user_0_without_own_users)]),
    restricted("seccompProfile_restricted", &[(19, seccomp::profile_set), (25, seccomp::profile_set_but_on_windows)])
        .replacing("seccompProfile_baseline"),
];

/// All rules of a standard that a pod breaks.
pub fn violations(standard: Standard, pod: Pod<'_>) -> Vec<Violation> {
    if standard.level == Level::Privileged {
        return Vec::new();
    }
    let held: Vec<(&Check, CheckFn)> = TABLE.iter().filter_map(|c| Some((c, c.at(standard)?))).collect();
    let replaced = |check: &Check| held.iter().any(|(other, _)| other.replaces == check.name);
    held.iter().filter(|(check, _)| !replaced(check)).filter_map(|(_, run)| run(pod)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order() {
        for pair in TABLE.windows(2) {
            assert!((pair[0].level, pair[0].name) < (pair[1].level, pair[1].name), "{}", pair[1].name);
        }
        for check in &TABLE {
            assert!(check.since.windows(2).all(|pair| pair[0].0 < pair[1].0), "{}", check.name);
            let replaced = TABLE.iter().find(|other| other.name == check.replaces);
            assert_eq!(replaced.map(|other| other.level), (!check.replaces.is_empty()).then_some(Level::Baseline));
        }
    }
}
