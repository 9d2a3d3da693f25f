//! Keeps as many pods as each ReplicationController asks for: a ReplicaSet of the older form.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::{
    api::{
        apps::v1::{ReplicaSet, ReplicaSetCondition, ReplicaSetSpec, ReplicaSetStatus},
        core::v1::{ReplicationController, ReplicationControllerCondition, ReplicationControllerStatus},
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use keelstone_client::{Client, Store, split_key};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};

use crate::{
    common::{
        clock,
        owned_pods::{self, OwnedPods, owners_of},
        pods, selector,
    },
    constants::CONTROLLER_WORKERS,
    replicaset::plan::{self, Failure},
};

/// Keeps the pods of ReplicationControllers.
pub struct ReplicationControllerController {
    client: Client,
    owners: Store<ReplicationController>,
    pods: OwnedPods,
}

impl ReplicationControllerController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("replication-controller");
        let owners = informers.store::<ReplicationController>();
        let pods = OwnedPods::new(&client, informers, "replication-controller");
        let (env, all, of_pod) = (client.env().clone(), pods.store().clone(), owners.clone());
        let this = Self { client, owners: owners.clone(), pods };
        Controller::new(&env, Arc::new(this))
            .workers(CONTROLLER_WORKERS)
            .watch(&owners)
            .watch_gathered(&all, move |pod| {
                owners_of(pod, &of_pod, |owner| selector::of(&as_set(owner).spec.selector))
            })
    }
}

/// The ReplicaSet that asks for the same.
fn as_set(owner: &ReplicationController) -> ReplicaSet {
    let spec = owner.spec.clone().unwrap_or_default();
    let status = owner.status.clone().map(|status| ReplicaSetStatus {
        replicas: status.replicas,
        fully_labeled_replicas: status.fully_labeled_replicas,
        ready_replicas: status.ready_replicas,
        available_replicas: status.available_replicas,
        observed_generation: status.observed_generation,
        conditions: status.conditions.map(|all| all.into_iter().map(of_set).collect()),
        ..ReplicaSetStatus::default()
    });
    ReplicaSet {
        metadata: owner.metadata.clone(),
        spec: ReplicaSetSpec {
            replicas: spec.replicas,
            min_ready_seconds: spec.min_ready_seconds,
            selector: LabelSelector { match_labels: spec.selector, match_expressions: None },
            template: spec.template,
        },
        status,
    }
}

fn of_set(condition: ReplicationControllerCondition) -> ReplicaSetCondition {
    ReplicaSetCondition {
        type_: Some(condition.type_),
        status: Some(condition.status),
        last_transition_time: condition.last_transition_time,
        reason: condition.reason,
        message: condition.message,
    }
}

fn of_controller(status: ReplicaSetStatus) -> ReplicationControllerStatus {
    let conditions = status.conditions.map(|all| {
        let convert = |condition: ReplicaSetCondition| ReplicationControllerCondition {
            type_: condition.type_.unwrap_or_default(),
            status: condition.status.unwrap_or_default(),
            last_transition_time: condition.last_transition_time,
            reason: condition.reason,
            message: condition.message,
        };
        all.into_iter().map(convert).collect()
    });
    ReplicationControllerStatus {
        replicas: status.replicas,
        fully_labeled_replicas: status.fully_labeled_replicas,
        ready_replicas: status.ready_replicas,
        available_replicas: status.available_replicas,
        observed_generation: status.observed_generation,
        conditions,
    }
}

#[async_trait]
impl Reconciler for ReplicationControllerController {
    fn name(&self) -> &'static str {
        "replication-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(owner) = self.owners.get_in(namespace, name) else {
            self.pods.forget(key);
            return Ok(Action::Done);
        };
        let set = as_set(&owner);
        let caught_up = self.pods.caught_up(key).await?;
        let cached = self.pods.claim(&*owner, &selector::of(&set.spec.selector), pods::is_active).await?;
        if !caught_up {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let active = self.pods.current(&*owner, cached, pods::is_active).await?;
        let now = clock::now(self.client.env());
        let plan = plan::replicas(&set, &active, &plan::count_by_node(&active), now);
        let pod = owned_pods::from_template(&*owner, &set.spec.template.clone().unwrap_or_default());
        let failed = match plan.create {
            _ if owner.metadata.deletion_timestamp.is_some() => None,
            0 => self.pods.delete(&*owner, plan.delete).await.err().map(|error| ("FailedDelete", error)),
            count => {
                let created = self.pods.create(&*owner, (0..count).map(|_| pod.clone())).await;
                created.err().map(|error| ("FailedCreate", error))
            }
        };
        if failed.as_ref().is_some_and(|(_, error)| error.is_namespace_terminating()) {
            return Ok(Action::Done);
        }
        let failure = failed.as_ref().map(|(reason, error)| Failure { reason, message: error.to_string() });
        let (status, next) = plan::status(&set, &active, failure.as_ref(), now);
        if plan::status_differs(&set.status.clone().unwrap_or_default(), &status) {
            let changed = ReplicationController { status: Some(of_controller(status)), ..(*owner).clone() };
            self.client.resource::<ReplicationController>().update_status(&changed).await?;
        }
        match failed {
            Some((_, error)) => Err(error.into()),
            None => Ok(next.map_or(Action::Done, Action::Requeue)),
        }
    }
}
