//! Withdraws the condition `DisruptionTarget` from a pod whose deletion never followed. A Job's failure policy would
//! otherwise take a much later failure of that pod for a disruption.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::{
    api::core::v1::{Pod, PodCondition},
    apimachinery::pkg::apis::meta::v1::Time,
};
use keelstone_client::{Client, Object, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};

use crate::{
    common::{
        clock,
        evict::{CONDITION, patch_conditions},
        pods,
    },
    constants::DISRUPTED_S_MAX,
};

pub(crate) struct StaleDisruptions {
    client: Client,
    pods: Store<Pod>,
}

/// The condition of a pod that runs on. A node sets its own only when it stops the pod.
fn unfulfilled(pod: &Pod) -> Option<&PodCondition> {
    let condition = pods::condition(pod, CONDITION).filter(|condition| condition.status == "True")?;
    (pods::is_active(pod) && condition.reason.as_deref() != Some("TerminationByKubelet")).then_some(condition)
}

impl StaleDisruptions {
    pub(crate) fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let pods = informers.store::<Pod>();
        let this = Self { client: client.named("disruption-controller"), pods: pods.clone() };
        Controller::new(client.env(), Arc::new(this))
            .watch_mapped(&pods, |pod| unfulfilled(pod).map(|_| pod.key()).into_iter().collect())
    }
}

#[async_trait]
impl Reconciler for StaleDisruptions {
    fn name(&self) -> &'static str {
        "stale-pod-disruption"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(pod) = self.pods.get(key) else { return Ok(Action::Done) };
        let Some(condition) = unfulfilled(&pod) else { return Ok(Action::Done) };
        let now = clock::now(self.client.env());
        let age = condition.last_transition_time.as_ref().map_or(Duration::MAX, |since| clock::between(since.0, now));
        let left = Duration::from_secs(DISRUPTED_S_MAX).saturating_sub(age);
        if !left.is_zero() {
            return Ok(Action::Requeue(left));
        }
        let mut pod = (*pod).clone();
        let conditions = pod.status.iter_mut().flat_map(|status| status.conditions.iter_mut().flatten());
        for condition in conditions.filter(|condition| condition.type_ == CONDITION) {
            (condition.reason, condition.message) = (None, None);
            (condition.status, condition.last_transition_time) = ("False".into(), Some(Time(now)));
        }
        match patch_conditions(&self.client, &pod).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
