//! `--hardened`: other defaults for flags, and for the two files whose absence means that nothing is checked.

use clap::{Arg, Args};
use keelstone_access::admission::{AdmissionConfig, Level};
use keelstone_lifecycle::config::POD_PIDS_DEFAULT;

use super::heading;

/// The defaults of flags in the profile. Each command has some of them.
const PROFILE: [(&str, &str); 7] = [
    ("tls-min-version", "VersionTLS13"),
    ("enable-admission-plugins", "AlwaysPullImages,DenyServiceExternalIPs,EventRateLimit"),
    ("service-account-extend-token-expiration", "false"),
    ("audit-log-maxage", "30"),
    ("audit-log-maxbackup", "10"),
    ("pod-max-pids", POD_PIDS_DEFAULT),
    ("seccomp-default", "true"),
];

/// Who did what, without any object's content. Probes and heartbeats would push everything else out of the log.
pub const AUDIT_POLICY: &str = "\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, nonResourceURLs: ['/healthz*', '/livez*', '/readyz*', /version]}
- level: None
  verbs: [get, list, update]
  namespaces: [kube-system, kube-node-lease]
  resources: [{group: coordination.k8s.io, resources: [leases]}]
- level: Metadata
";

#[derive(Args)]
pub struct HardenedArgument {
    /// Uses stricter defaults (docs/guides/hardening.md). Flags that are set keep their values.
    #[arg(long, help_heading = heading::SECURITY)]
    pub hardened: bool,
}

/// Gives a flag its default in the profile; for `mut_args` of a command that has a [`HardenedArgument`].
pub fn with_default(flag: Arg) -> Arg {
    match PROFILE.iter().find(|(name, _)| flag.get_long() == Some(name)) {
        Some((_, value)) => flag.default_value_if("hardened", "true", *value),
        None => flag,
    }
}

/// `restricted` would refuse most images as they are published, so it only warns.
pub fn pod_security(config: &mut AdmissionConfig) {
    let defaults = &mut config.pod_security.defaults;
    (defaults.enforce.level, defaults.warn.level) = (Level::Baseline, Level::Restricted);
    defaults.audit.level = Level::Restricted;
    config.pod_security.exemptions.namespaces = vec!["kube-system".into()];
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Flags;

    fn values(flags: &str) -> Vec<(String, String)> {
        let of = |command: &str, required: &str| {
            let words: Vec<String> =
                format!("--name n {required} {flags}").split_whitespace().map(Into::into).collect();
            Flags::expand(command, &words).values(command)
        };
        let server = of("server", "--data-dir d --pki-dir p --initial-cluster c");
        server.into_iter().chain(of("agent", "--address a --kubeconfig k --root-dir r")).collect()
    }

    #[test]
    fn the_profile_changes_defaults_and_nothing_that_is_set() {
        let (plain, hardened) = (values(""), values("--hardened"));
        let guide = include_str!("../../../../docs/guides/hardening.md");
        for (flag, value) in PROFILE {
            let setting = (flag.to_owned(), value.to_owned());
            assert!(hardened.contains(&setting) && !plain.contains(&setting), "{flag}");
            assert!(guide.contains(&format!("| `{flag}` | `{value}` |")), "{flag} is not in the guide");
        }
        let set = values("--tls-min-version VersionTLS12 --hardened");
        assert!(set.iter().all(|(flag, value)| flag != "tls-min-version" || value == "VersionTLS12"));
    }
}
