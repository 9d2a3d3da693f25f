use std::sync::Arc;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use keelstone_client::Object;
use keelstone_machinery::selector::LabelSelector;

use crate::{pod_info::PodInfo, selectors::label_selector, snapshot::Snapshot};

/// The cluster's PodDisruptionBudgets with their parsed selectors.
pub struct Budgets<'a>(Vec<(&'a PodDisruptionBudget, LabelSelector)>);

impl<'a> Budgets<'a> {
    pub fn new(snapshot: &'a Snapshot) -> Self {
        let read = |budget: &'a Arc<PodDisruptionBudget>| {
            let selector = label_selector(budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()));
            // Evictions by hand take an empty selector for all pods; the scheduler takes it for none.
            (!selector.is_everything()).then_some((&**budget, selector))
        };
        Self(snapshot.budgets.values().filter_map(read).collect())
    }

    /// Each of the pods, and whether evicting it after those before it would violate a budget.
    pub fn violations(&self, pods: &[Arc<PodInfo>]) -> Vec<(Arc<PodInfo>, bool)> {
        let allowed = |(budget, _): &(&PodDisruptionBudget, _)| budget.status.as_ref()?.disruptions_allowed;
        let mut left: Vec<i32> = self.0.iter().map(|budget| allowed(budget).unwrap_or(0)).collect();
        let mut spends = |pod: &Arc<PodInfo>| {
            self.0.iter().zip(&mut left).any(|((budget, selector), left)| {
                let name = pod.pod.name();
                let disrupted = budget.status.as_ref().and_then(|status| status.disrupted_pods.as_ref());
                // The budget has already paid for a pod that is being evicted.
                let paid = disrupted.is_some_and(|pods| pods.contains_key(name));
                if budget.namespace() != pod.namespace() || paid || !selector.matches(pod.labels()) {
                    return false;
                }
                *left = left.saturating_sub(1);
                *left < 0
            })
        };
        pods.iter().map(|pod| (pod.clone(), spends(pod))).collect()
    }
}
