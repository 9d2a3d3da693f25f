use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, ReplicaSet, StatefulSet},
        autoscaling::v1::Scale,
        core::v1::{Pod, ReplicationController},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use keelstone_client::{Client, EventRecorder, Object, Store, split_key};
use keelstone_machinery::selector::LabelSelector;
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};

use super::plan;
use crate::{
    common::{clock, discovery, ownership::controller_of, selector},
    constants::{BUDGET_RETRY_S, CONTROLLER_WORKERS},
};

/// Keeps the status of disruption budgets.
pub struct DisruptionController {
    client: Client,
    budgets: Store<PodDisruptionBudget>,
    pods: Store<Pod>,
    deployments: Store<Deployment>,
    replica_sets: Store<ReplicaSet>,
    stateful_sets: Store<StatefulSet>,
    controllers: Store<ReplicationController>,
    events: EventRecorder,
}

/// Unlike a workload's selector, a budget's empty selector takes all pods of the namespace.
fn selector_of(budget: &PodDisruptionBudget) -> LabelSelector {
    let selector = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let selector = selector.and_then(|selector| serde_json::to_value(selector).ok()).unwrap_or_default();
    LabelSelector::from_value(&selector).unwrap_or_else(|_| LabelSelector::nothing())
}

impl DisruptionController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("disruption-controller");
        let this = Arc::new(Self {
            budgets: informers.store(),
            pods: informers.store(),
            deployments: informers.store(),
            replica_sets: informers.store(),
            stateful_sets: informers.store(),
            controllers: informers.store(),
            events: EventRecorder::new(&client, "disruption-controller", ""),
            client,
        });
        let budgets = this.budgets.clone();
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch(&this.budgets)
            .watch_gathered(&this.pods, move |pod| {
                let selects = |budget: &Arc<PodDisruptionBudget>| {
                    let labels = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()?.match_labels.as_ref());
                    labels.is_none_or(|labels| selector::has_labels(pod, labels))
                        && selector::matches(&selector_of(budget), pod.metadata.labels.as_ref())
                };
                budgets.list_in(pod.namespace()).iter().filter(|b| selects(b)).map(|b| b.key()).collect()
            })
            // How many pods there are to be is asked of these; their own changes show in their pods.
            .watch_mapped(&this.deployments, |_| Vec::new())
            .watch_mapped(&this.replica_sets, |_| Vec::new())
            .watch_mapped(&this.stateful_sets, |_| Vec::new())
            .watch_mapped(&this.controllers, |_| Vec::new())
    }

    /// Says why the budget may not protect what its author means.
    fn report(&self, budget: &PodDisruptionBudget, pods: &[Arc<Pod>], scale: &Result<i32, String>) {
        if pods.is_empty() {
            self.events.normal(budget, "NoPods", "No matching pods found");
        } else if let Err(error) = scale {
            let message = format!("Failed to calculate the number of expected pods: {error}");
            self.events.warning(budget, "CalculateExpectedPodCountFailed", message);
        } else if plan::needs_scale(budget) && pods.iter().any(|pod| pod.controller_uid().is_none()) {
            let message = "Some selected pods have no controller, so the number of expected pods is too low. \
                           To count them, set spec.minAvailable to an integer.";
            self.events.warning(budget, "UnmanagedPods", message);
        }
    }

    /// How many pods the controllers of these want in all. A pod without a controller adds nothing.
    async fn scale(&self, namespace: &str, pods: &[Arc<Pod>]) -> Result<i32, String> {
        let mut scales = BTreeMap::new();
        for pod in pods {
            let Some(owner) = controller_of(&pod.metadata) else { continue };
            if !scales.contains_key(&owner.uid) {
                let (uid, scale) = self.scale_of(namespace, owner).await?;
                scales.insert(owner.uid.clone(), (uid, scale));
            }
        }
        // Several ReplicaSets of one Deployment count once.
        let by_root: BTreeMap<String, i32> = scales.into_values().collect();
        Ok(by_root.values().copied().fold(0, i32::saturating_add))
    }

    /// The uid of the object that says how many pods there are to be, and that number.
    async fn scale_of(&self, namespace: &str, owner: &OwnerReference) -> Result<(String, i32), String> {
        let mine = |uid: &str| uid == owner.uid;
        let scale = match (owner.api_version.as_str(), owner.kind.as_str()) {
            ("apps/v1", "ReplicaSet") => {
                self.replica_sets.get_in(namespace, &owner.name).filter(|set| mine(set.uid())).map(|set| {
                    let owner = controller_of(&set.metadata).filter(|owner| owner.kind == "Deployment");
                    let deployment = owner.and_then(|owner| {
                        self.deployments.get_in(namespace, &owner.name).filter(|found| found.uid() == owner.uid)
                    });
                    match deployment {
                        Some(found) => (found.uid().to_owned(), found.spec.replicas),
                        None => (set.uid().to_owned(), set.spec.replicas),
                    }
                })
            }
            ("apps/v1", "StatefulSet") => {
                let set = self.stateful_sets.get_in(namespace, &owner.name).filter(|set| mine(set.uid()));
                set.map(|set| (set.uid().to_owned(), set.spec.replicas))
            }
            ("v1", "ReplicationController") => {
                let found = self.controllers.get_in(namespace, &owner.name).filter(|found| mine(found.uid()));
                found.map(|found| (found.uid().to_owned(), found.spec.as_ref().and_then(|spec| spec.replicas)))
            }
            (_, kind) => {
                let silent = || format!("{kind} \"{}\" does not report its desired number of replicas", owner.name);
                let scale = self.ask(namespace, owner).await.ok_or_else(silent)?;
                Some((owner.uid.clone(), Some(scale.spec.and_then(|spec| spec.replicas).unwrap_or(0))))
            }
        };
        // Counting none for it would let its healthy pods pay for the eviction of others.
        let (uid, replicas) =
            scale.ok_or_else(|| format!("found no controllers for the pods of \"{}\"", owner.name))?;
        Ok((uid, replicas.unwrap_or(1)))
    }

    /// The subresource `scale` of a controller of any other kind, such as an operator's.
    async fn ask(&self, namespace: &str, owner: &OwnerReference) -> Option<Scale> {
        let OwnerReference { api_version, kind, name, .. } = owner;
        let (_, scale) = discovery::scale_of(&self.client, api_version, kind, namespace, name).await.ok()?;
        (scale.metadata.uid.as_ref() == Some(&owner.uid)).then_some(scale)
    }
}

#[async_trait]
impl Reconciler for DisruptionController {
    fn name(&self) -> &'static str {
        "disruption-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(budget) = self.budgets.get_in(namespace, name) else { return Ok(Action::Done) };
        let selector = selector_of(&budget);
        let selects = |pod: &Arc<Pod>| selector::matches(&selector, pod.metadata.labels.as_ref());
        let pods: Vec<Arc<Pod>> = self.pods.list_in(namespace).into_iter().filter(selects).collect();
        let scale = if plan::needs_scale(&budget) { self.scale(namespace, &pods).await } else { Ok(0) };
        self.report(&budget, &pods, &scale);
        let retry = scale.is_err().then_some(Duration::from_secs(BUDGET_RETRY_S));
        let now = clock::now(self.client.env());
        let status = plan::status(&budget, &pods, scale, now);
        if budget.status.as_ref() != Some(&status) {
            // The version that was seen goes along: an eviction that was granted meanwhile is not forgotten.
            let changed = PodDisruptionBudget { status: Some(status.clone()), ..(*budget).clone() };
            match self.client.resource::<PodDisruptionBudget>().update_status(&changed).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(plan::next(&status, now).into_iter().chain(retry).min().map_or(Action::Done, Action::Requeue))
    }
}
