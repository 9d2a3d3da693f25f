//! Which controllers run, in the syntax and with the names of kube-controller-manager's `--controllers`.

use std::{collections::BTreeSet, str::FromStr};

const SUFFIX: &str = "-controller";
/// The similarity, from 0 to 1, above which a name is suggested.
const SIMILARITY_MIN: f64 = 0.75;

/// Each controller's name without [`SUFFIX`], and its older name if it has one.
const NAMES: [(&str, Option<&str>); 50] = [
    ("bootstrap-signer", Some("bootstrapsigner")),
    ("certificatesigningrequest-approving", Some("csrapproving")),
    ("certificatesigningrequest-cleaner", Some("csrcleaner")),
    ("certificatesigningrequest-signing", Some("csrsigning")),
    ("clusterrole-aggregation", Some("clusterrole-aggregation")),
    ("cronjob", Some("cronjob")),
    ("daemonset", Some("daemonset")),
    ("deployment", Some("deployment")),
    ("device-taint-eviction", None),
    ("disruption", Some("disruption")),
    ("endpoints", Some("endpoint")),
    ("endpointslice", Some("endpointslice")),
    ("endpointslice-mirroring", Some("endpointslicemirroring")),
    ("ephemeral-volume", Some("ephemeral-volume")),
    ("garbage-collector", Some("garbagecollector")),
    ("horizontal-pod-autoscaler", Some("horizontalpodautoscaling")),
    ("job", Some("job")),
    ("kube-apiserver-serving-clustertrustbundle-publisher", None),
    ("legacy-serviceaccount-token-cleaner", Some("legacy-service-account-token-cleaner")),
    ("load-balancer", None),
    ("namespace", Some("namespace")),
    ("node-ipam", Some("nodeipam")),
    ("node-lifecycle", Some("nodelifecycle")),
    ("persistentvolume-attach-detach", Some("attachdetach")),
    ("persistentvolume-binder", Some("persistentvolume-binder")),
    ("persistentvolume-protection", Some("pv-protection")),
    ("persistentvolumeclaim-protection", Some("pvc-protection")),
    ("pod-garbage-collector", Some("podgc")),
    ("podcertificaterequest-cleaner", None),
    ("replicaset", Some("replicaset")),
    ("replicationcontroller", Some("replicationcontroller")),
    ("resourceclaim", Some("resource-claim-controller")),
    ("resourcequota", Some("resourcequota")),
    ("root-ca-certificate-publisher", Some("root-ca-cert-publisher")),
    ("service-cidr", None),
    ("serviceaccount", Some("serviceaccount")),
    ("serviceaccount-token", Some("serviceaccount-token")),
    ("statefulset", Some("statefulset")),
    ("storage-version-migrator", Some("svm")),
    ("taint-eviction", None),
    ("token-cleaner", Some("tokencleaner")),
    ("ttl", Some("ttl")),
    ("ttl-after-finished", Some("ttl-after-finished")),
    ("validatingadmissionpolicy-status", None),
    ("volumeattributesclass-protection", None),
    // Keelstone has none of the rest. They are accepted so that a list from Kubernetes keeps working.
    ("persistentvolume-expander", Some("persistentvolume-expander")),
    ("podgroup-protection", None),
    ("resourcepoolstatusrequest", None),
    ("selinux-warning", None),
    ("storageversion-garbage-collector", Some("storage-version-gc")),
];

/// One item of the list: `*`, `NAME` or `-NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Choice {
    /// `None` for `*`.
    name: Option<&'static str>,
    runs: bool,
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self { name: None, runs: true });
        }
        let given = text.strip_prefix('-').unwrap_or(text);
        let known = NAMES.iter().find(|(name, old)| given.strip_suffix(SUFFIX) == Some(*name) || *old == Some(given));
        known.map(|(name, _)| Self { name: Some(name), runs: given == text }).ok_or_else(|| match nearest(given) {
            Some(name) => format!("there is no controller {given:?}; did you mean {name}{SUFFIX}?"),
            None => format!("there is no controller {given:?}; expected *, NAME or -NAME, such as *,-job-controller"),
        })
    }
}

fn nearest(given: &str) -> Option<&'static str> {
    let given = given.strip_suffix(SUFFIX).unwrap_or(given).to_lowercase();
    let spellings = NAMES.iter().flat_map(|(name, old)| old.iter().chain([name]).map(move |spelled| (*name, *spelled)));
    let rated = spellings.map(|(name, spelled)| (strsim::jaro(&given, spelled), name));
    rated
        .filter(|(similarity, _)| *similarity > SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, name)| name)
}

/// The controllers that run; by default, all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    disabled: BTreeSet<&'static str>,
}

impl Selection {
    /// The first item that names a controller decides. The others run if the list has `*`.
    pub fn new(choices: &[Choice]) -> Self {
        let first = |name| choices.iter().find(|choice| choice.name == name);
        let runs = |name| first(Some(name)).or(first(None)).is_some_and(|choice| choice.runs);
        Self { disabled: NAMES.iter().map(|(name, _)| *name).filter(|name| !runs(*name)).collect() }
    }

    /// The names of the controllers that do not run, sorted.
    pub fn disabled(&self) -> Vec<String> {
        self.disabled.iter().map(|name| format!("{name}{SUFFIX}")).collect()
    }

    /// `name` lacks the suffix `-controller`.
    pub(crate) fn runs(&self, name: &str) -> bool {
        debug_assert!(NAMES.iter().any(|(known, _)| *known == name), "there is no controller {name}");
        !self.disabled.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(list: &str) -> Result<Selection, String> {
        Ok(Selection::new(&list.split(',').map(str::parse).collect::<Result<Vec<_>, _>>()?))
    }

    #[test]
    fn the_first_mention_decides_and_a_star_covers_the_rest() {
        for (list, job, cronjob) in [
            ("*", true, true),
            ("*,-job", false, true),
            ("-job-controller,*", false, true),
            ("job", true, false),
            ("-job", false, false),
            ("job-controller,-job,*", true, true),
            ("-job,job-controller,cronjob", false, true),
        ] {
            let selection = selection(list).unwrap();
            assert_eq!((selection.runs("job"), selection.runs("cronjob")), (job, cronjob), "{list}");
        }
        assert_eq!(selection("*").unwrap(), Selection::default());
        assert_eq!(selection("*,-svm").unwrap().disabled(), ["storage-version-migrator-controller"]);
    }

    #[test]
    fn an_unknown_name_is_refused_with_the_nearest_one() {
        for (list, advice) in [
            ("*,-deploymnet", "did you mean deployment-controller?"),
            ("CronJob", "did you mean cronjob-controller?"),
            ("taint-eviction", "did you mean taint-eviction-controller?"),
            ("podgc-controller", "did you mean pod-garbage-collector-controller?"),
            ("-*", "expected *, NAME or -NAME"),
            ("", "expected *, NAME or -NAME"),
        ] {
            let error = selection(list).unwrap_err();
            assert!(error.contains(advice), "{list}: {error}");
        }
    }
}
