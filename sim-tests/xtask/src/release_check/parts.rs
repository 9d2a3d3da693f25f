//! The parts of the release's checklist. Each is one call of `make`.

use std::collections::BTreeSet;

use crate::released::names::make_targets;

/// Names, and the arguments of `make`. The other suites of `make e2e` and `make bench` follow.
const CHECKS: [(&str, &str); 29] = [
    ("test", "test"),
    ("lint-go", "lint-go"),
    ("audit", "audit"),
    ("conformance", "conformance"),
    ("wider", "conformance SUITE=wider"),
    ("wider-zones", "conformance SUITE=wider WORKERS=6 FOCUS=Distribution"),
    ("conformance-store", "conformance-store"),
    ("conformance-etcd", "conformance-etcd"),
    ("etcd-tests", "etcd-tests"),
    ("differential", "differential"),
    ("parity-api", "parity LEVEL=api SEEDS_PARITY=@00000..@19999"),
    ("parity-api-focused", "parity LEVEL=api SEEDS_PARITY=@000000000000..@000000004999"),
    // These programs mostly wait, so shrinking one of them can take longer than running all of them.
    ("parity-admission", "parity LEVEL=admission FLAGS=--shrink=0 SEEDS_PARITY=@000..@999"),
    ("parity-requests", "parity LEVEL=requests FLAGS=--shrink=0 SEEDS_PARITY=@0000..@1999"),
    // About 2,000 of these are programs of workloads.
    ("parity-controllers", "parity LEVEL=controllers FLAGS=--shrink=0 SEEDS_PARITY=@0000..@2999"),
    ("parity-node", "parity LEVEL=node FLAGS=--shrink=0 SEEDS_PARITY=@000..@299"),
    ("wakeups", "wakeups"),
    ("containerd-2", "containerd-2"),
    ("sim", "sim"),
    ("sim-lifecycle", "sim-lifecycle"),
    ("model", "model"),
    ("madsim", "madsim"),
    // Shrinking a finding takes up to 150 more runs, and cannot change the result.
    ("bugs", "bugs FLAGS=--shrink-trials=0"),
    ("bugs-lifecycle", "bugs-lifecycle"),
    ("chaos", "chaos"),
    ("chaos-operator", "chaos-operator"),
    ("mixed-masters", "mixed-masters"),
    ("failover", "failover"),
    // On two cores, Kubernetes does not finish the default size.
    ("bench-scale", "bench-scale FLAGS=--pods=3000"),
];
/// Stands for the first digits of seeds.
const SEED_PREFIX: char = '@';
/// The first is a part of `make test`, and the second only stops machines.
const NO_SUITES: [&str; 2] = ["e2e-short", "e2e-machines-down"];

pub struct Part {
    pub name: String,
    pub template: String,
}

impl Part {
    pub fn has_seeds(&self) -> bool {
        self.template.contains(SEED_PREFIX)
    }

    /// The arguments of `make`. Each `revision`, a commit's hash, gets seeds of its own.
    pub fn arguments(&self, revision: &str) -> String {
        let prefix = 1 + revision.get(..5).and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or_default();
        self.template.replace(SEED_PREFIX, &prefix.to_string())
    }
}

pub fn all(makefile: &str) -> Vec<Part> {
    let is_suite =
        |target: &&str| (target.starts_with("e2e-") || target.starts_with("bench-")) && !NO_SUITES.contains(target);
    let mut parts: Vec<Part> = Vec::new();
    for (name, template) in CHECKS.into_iter().chain(make_targets(makefile).filter(is_suite).map(|name| (name, name))) {
        // A target that sets a variable has two lines.
        if parts.iter().all(|part| part.name != name) {
            parts.push(Part { name: name.into(), template: template.into() });
        }
    }
    parts
}

/// The variables that have a default, or that a help text names, as in `FOCUS='part of a name'`.
pub fn options(makefile: &str) -> BTreeSet<&str> {
    let words = makefile.lines().filter_map(|line| line.strip_prefix("## ")).flat_map(str::split_whitespace);
    let defaults = makefile.lines().filter_map(|line| line.split_once(' ')).filter(|(_, rest)| rest.starts_with("?="));
    words.filter_map(|word| word.split_once('=')).chain(defaults).map(|(name, _)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAKEFILE: &str = include_str!("../../../../Makefile");

    #[test]
    fn each_part_is_a_target_and_each_suite_is_a_part() {
        let parts = all(MAKEFILE);
        for part in &parts {
            assert!(
                make_targets(MAKEFILE).any(|target| part.template.split(' ').next() == Some(target)),
                "{}",
                part.name
            );
        }
        let arguments: Vec<String> = parts.iter().map(|part| part.arguments("000ff123")).collect();
        for expected in ["e2e-upgrade", "bench-api", "parity LEVEL=node FLAGS=--shrink=0 SEEDS_PARITY=256000..256299"] {
            assert_eq!(arguments.iter().filter(|one| **one == expected).count(), 1, "{expected}");
        }
    }
}
