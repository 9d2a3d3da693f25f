//! The Node object: a node may not draw pods to itself by its taints and labels.

use std::collections::BTreeSet;

use keelstone_machinery::{meta, status::ApiResult};

use super::{Operation, Write, same};

/// Labels below Kubernetes' own prefixes that a node may set.
const OWN_LABELS: [&str; 11] = [
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];
const OWN_PREFIXES: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
const KUBERNETES_PREFIXES: [&str; 2] = ["kubernetes.io", "k8s.io"];

impl Write<'_> {
    pub(super) fn check_node(&self) -> ApiResult<()> {
        let (node, name) = (self.node, &self.request.name);
        if name != node {
            return self.refuse(&format!("node {node:?} is not allowed to modify node {name:?}"));
        }
        if self.request.operation == Operation::Delete {
            return Ok(());
        }
        let differs = |pointer: &str| !same(self.object.pointer(pointer), self.old.pointer(pointer));
        let source = "/spec/configSource";
        if self.object.pointer(source).is_some_and(|set| !set.is_null()) && differs(source) {
            return self.refuse(&format!("node {node:?} is not allowed to set configSource"));
        }
        if self.request.operation == Operation::Update {
            for (pointer, what) in [("/spec/taints", "taints"), ("/metadata/ownerReferences", "ownerReferences")] {
                if differs(pointer) {
                    return self.refuse(&format!("node {node:?} is not allowed to modify {what}"));
                }
            }
        }
        let (new, old) = (meta::labels_map(self.object), meta::labels_map(self.old));
        let changed: BTreeSet<&String> =
            new.keys().chain(old.keys()).filter(|key| new.get(*key) != old.get(*key)).collect();
        let refused: Vec<&str> = changed.into_iter().map(String::as_str).filter(|key| !is_free(key)).collect();
        if refused.is_empty() {
            return Ok(());
        }
        self.refuse(&format!("node {node:?} is not allowed to modify labels: {}", refused.join(", ")))
    }
}

/// True for a label that a node may set, change and remove on its Node.
fn is_free(key: &str) -> bool {
    let prefix = key.split_once('/').map_or("", |(prefix, _)| prefix);
    let below = |domains: &[&str]| {
        let is_below =
            |domain: &&str| prefix.strip_suffix(*domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        domains.iter().any(is_below)
    };
    !below(&KUBERNETES_PREFIXES) || OWN_LABELS.contains(&key) || below(&OWN_PREFIXES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_sets_no_label_that_draws_pods_to_it() {
        for free in [
            "rack",
            "example.com/rack",
            "notkubernetes.io/a",
            "topology.kubernetes.io/zone",
            "node.kubernetes.io/anything",
            "gpu.node.kubernetes.io/count",
        ] {
            assert!(is_free(free), "{free}");
        }
        for refused in [
            "node-role.kubernetes.io/control-plane",
            "node-restriction.kubernetes.io/gpu",
            "a.node-restriction.kubernetes.io/gpu",
            "topology.kubernetes.io/rack",
            "kubernetes.io/role",
            "k8s.io/a",
            "x.k8s.io/a",
        ] {
            assert!(!is_free(refused), "{refused}");
        }
    }
}
