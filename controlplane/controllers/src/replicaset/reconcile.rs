use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{apps::v1::ReplicaSet, core::v1::Pod};
use keelstone_client::{Client, ClientResult, Index, Object, Store, split_key};
use keelstone_env::fault::{self, Point};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};

use super::plan::{self, Failure};
use crate::{
    common::{
        clock,
        owned_pods::{OwnedPods, owners_of},
        pods, selector,
    },
    constants::CONTROLLER_WORKERS,
};

/// Keeps the pods of ReplicaSets.
pub struct ReplicaSetController {
    client: Client,
    sets: Store<ReplicaSet>,
    pods: OwnedPods,
}

impl ReplicaSetController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("replicaset-controller");
        let (sets, env) = (informers.store::<ReplicaSet>(), client.env().clone());
        sets.add_index(Index::controller());
        let pods = OwnedPods::new(&client, informers, "replicaset-controller");
        let (of_pod, all) = (sets.clone(), pods.store().clone());
        let this = Self { client, sets: sets.clone(), pods };
        Controller::new(&env, Arc::new(this))
            .workers(CONTROLLER_WORKERS)
            .watch(&sets)
            .watch_gathered(&all, move |pod| owners_of(pod, &of_pod, |set| selector::of(&set.spec.selector)))
    }

    /// Active pods of all sets with the same controller, by node.
    fn siblings_by_node(&self, set: &ReplicaSet) -> BTreeMap<String, usize> {
        let sets = match set.controller_uid() {
            Some(uid) => self.sets.by_index(pods::BY_CONTROLLER, uid),
            None => vec![Arc::new(set.clone())],
        };
        let of = |set: &Arc<ReplicaSet>| self.pods.store().by_index(pods::BY_CONTROLLER, set.uid());
        plan::count_by_node(&sets.iter().flat_map(of).collect::<Vec<_>>())
    }

    async fn write_status(
        &self,
        set: &ReplicaSet,
        active: &[Arc<Pod>],
        failure: Option<&Failure>,
        caught_up: bool,
    ) -> ClientResult<Option<Duration>> {
        let (mut status, next) = plan::status(set, active, failure, clock::now(self.client.env()));
        let (mut own, selector) =
            (self.pods.store().by_index(pods::BY_CONTROLLER, set.uid()), selector::of(&set.spec.selector));
        // A terminating pod keeps its owner when it loses its labels.
        own.retain(|pod| selector::matches(&selector, pod.metadata.labels.as_ref()));
        status.terminating_replicas = Some(plan::terminating(&own));
        let old = set.status.clone().unwrap_or_default();
        if !caught_up {
            // Nothing was tried, so a failure is not known to be over.
            status.conditions.clone_from(&old.conditions);
        }
        if plan::status_differs(&old, &status) {
            let changed = ReplicaSet { status: Some(status), ..set.clone() };
            self.client.resource::<ReplicaSet>().update_status(&changed).await?;
        }
        Ok(next)
    }
}

#[async_trait]
impl Reconciler for ReplicaSetController {
    fn name(&self) -> &'static str {
        "replicaset-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(set) = self.sets.get_in(namespace, name) else {
            self.pods.forget(key);
            return Ok(Action::Done);
        };
        let caught_up = self.pods.caught_up(key).await?;
        let mut active = self.pods.claim(&*set, &selector::of(&set.spec.selector), pods::is_active).await?;
        let mut failed = None;
        if caught_up && !set.is_terminating() {
            active = self.pods.current(&*set, active, pods::is_active).await?;
            let now = clock::now(self.client.env());
            // The siblings only choose among pods that are too many.
            let has_surplus = usize::try_from(set.spec.replicas.unwrap_or(1)).is_ok_and(|wanted| active.len() > wanted);
            let siblings = if has_surplus { self.siblings_by_node(&set) } else { BTreeMap::new() };
            let plan = plan::replicas(&set, &active, &siblings, now);
            if plan.create > 0 {
                fault::pause(Point::ReplicaSetManage).await;
                let pod = plan::new_pod(&set);
                let created = self.pods.create(&*set, (0..plan.create).map(|_| pod.clone())).await;
                failed = created.err().map(|error| ("FailedCreate", error));
            } else if !plan.delete.is_empty() {
                failed = self.pods.delete(&*set, plan.delete).await.err().map(|error| ("FailedDelete", error));
            }
        }
        if let Some((_, error)) = &failed {
            // Nothing can be created here any more, and the set itself goes soon.
            if error.is_namespace_terminating() {
                return Ok(Action::Done);
            }
        }
        let failure = failed.as_ref().map(|(reason, error)| Failure { reason, message: error.to_string() });
        let next = self.write_status(&set, &active, failure.as_ref(), caught_up).await?;
        match (failed, next) {
            (Some((_, error)), _) => Err(error.into()),
            (None, _) if !caught_up => Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS))),
            (None, Some(next)) => Ok(Action::Requeue(next)),
            (None, None) => Ok(Action::Done),
        }
    }
}
