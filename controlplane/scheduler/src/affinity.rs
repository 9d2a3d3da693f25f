use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Pod, PodAffinityTerm, WeightedPodAffinityTerm};
use keelstone_client::Object;
use keelstone_machinery::selector::LabelSelector;

use crate::selectors::{PodSelector, label_selector};

/// A pod's inter-pod affinity (`near`) and anti-affinity (`away`), ready to be matched.
#[derive(Debug, Default, PartialEq)]
pub struct Affinity {
    pub near: Vec<Term>,
    pub away: Vec<Term>,
    /// The preferred terms with their weights, which are negative for anti-affinity.
    pub preferred: Vec<(Term, i64)>,
}

/// A `PodAffinityTerm`: the pods that it selects, and its topology key.
#[derive(Debug, PartialEq)]
pub struct Term {
    pub key: String,
    namespaces: BTreeSet<String>,
    namespace_selector: Option<LabelSelector>,
    selector: PodSelector,
}

impl Affinity {
    /// `None` if the pod has no inter-pod affinity or anti-affinity.
    pub fn of(pod: &Pod) -> Option<Self> {
        let affinity = pod.spec.as_ref()?.affinity.as_ref()?;
        let (near, away) = (affinity.pod_affinity.as_ref(), affinity.pod_anti_affinity.as_ref());
        if near.is_none() && away.is_none() {
            return None;
        }
        let terms = |terms: Option<&Vec<PodAffinityTerm>>| {
            terms.into_iter().flatten().map(|term| Term::new(term, pod)).collect::<Vec<_>>()
        };
        let weighted = |terms: Option<&Vec<WeightedPodAffinityTerm>>, sign: i64| {
            let read = |term: &WeightedPodAffinityTerm| {
                (Term::new(&term.pod_affinity_term, pod), sign * i64::from(term.weight))
            };
            terms.into_iter().flatten().map(read).collect::<Vec<_>>()
        };
        let mut preferred =
            weighted(near.and_then(|a| a.preferred_during_scheduling_ignored_during_execution.as_ref()), 1);
        preferred
            .extend(weighted(away.and_then(|a| a.preferred_during_scheduling_ignored_during_execution.as_ref()), -1));
        let affinity = Self {
            near: terms(near.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref())),
            away: terms(away.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref())),
            preferred,
        };
        (affinity != Self::default()).then_some(affinity)
    }
}

impl Term {
    fn new(term: &PodAffinityTerm, owner: &Pod) -> Self {
        let mut namespaces: BTreeSet<String> = term.namespaces.iter().flatten().cloned().collect();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.insert(owner.namespace().to_owned());
        }
        let same = term.match_label_keys.as_deref().unwrap_or_default();
        let other = term.mismatch_label_keys.as_deref().unwrap_or_default();
        Self {
            key: term.topology_key.clone(),
            namespaces,
            namespace_selector: term.namespace_selector.as_ref().map(|selector| label_selector(Some(selector))),
            selector: PodSelector::new(term.label_selector.as_ref(), same, other, owner),
        }
    }

    /// Whether the term selects a pod with `labels` in `namespace`. `namespace_labels` are that namespace's labels.
    pub fn matches(
        &self,
        labels: &BTreeMap<String, String>,
        namespace: &str,
        namespace_labels: &BTreeMap<String, String>,
    ) -> bool {
        let is_selected = |selector: &LabelSelector| selector.matches(namespace_labels);
        (self.namespaces.contains(namespace) || self.namespace_selector.as_ref().is_some_and(is_selected))
            && self.selector.matches(labels)
    }
}
