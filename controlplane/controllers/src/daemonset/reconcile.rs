use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::{
    apps::v1::{ControllerRevision, DaemonSet},
    core::v1::{Node, Pod},
};
use keelstone_client::{Client, Object, Store, split_key};
use keelstone_env::{
    Backoff,
    bug::{self, Bug},
};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};
use tokio::time::Instant;

use super::{nodes, plan};
use crate::{
    common::{
        clock,
        history::{self, History, REVISION_LABEL},
        owned_pods::{OwnedPods, owners_of},
        pods::{node_name, phase},
        selector,
    },
    constants::{CONTROLLER_WORKERS, FAILED_POD_PAUSE_S, FAILED_POD_PAUSE_S_MAX},
};

/// Keeps the pods of DaemonSets.
pub struct DaemonSetController {
    client: Client,
    sets: Store<DaemonSet>,
    nodes: Store<Node>,
    pods: OwnedPods,
    history: History,
    /// By set and node: how often a pod has failed there, and when the next one may be made.
    failed: Mutex<BTreeMap<(String, String), (u32, Instant)>>,
}

impl DaemonSetController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("daemon-set-controller");
        let (sets, nodes) = (informers.store::<DaemonSet>(), informers.store::<Node>());
        let pods = OwnedPods::new(&client, informers, "daemonset-controller");
        let (env, all) = (client.env().clone(), pods.store().clone());
        let history = History::new(&client, informers);
        let revisions = history.store().clone();
        let (of_pod, of_node) = (sets.clone(), sets.clone());
        let this = Self { client, sets: sets.clone(), nodes: nodes.clone(), pods, history, failed: Mutex::default() };
        Controller::new(&env, Arc::new(this))
            .workers(CONTROLLER_WORKERS)
            .watch(&sets)
            .watch_mapped(&revisions, history::owners_in(&sets, |set| selector::of(&set.spec.selector)))
            .watch_mapped(&all, move |pod| owners_of(pod, &of_pod, |set| selector::of(&set.spec.selector)))
            .watch_mapped(&nodes, move |_: &Node| of_node.keys())
    }

    /// How long a node whose pod has failed waits for a new one: a pause that doubles each time.
    fn replace_in(&self, set: &DaemonSet, node: &str) -> Duration {
        let now = self.client.env().now();
        let mut failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        let (times, from) = failed.entry((set.uid().to_owned(), node.to_owned())).or_insert((0, now));
        let wait = from.saturating_duration_since(now);
        if wait.is_zero() {
            let pause = Backoff::from_secs(FAILED_POD_PAUSE_S, FAILED_POD_PAUSE_S_MAX).nth(*times);
            (*times, *from) = (times.saturating_add(1), now + pause);
        }
        wait
    }

    /// A daemon is not meant to exit.
    fn tell_exit(&self, set: &DaemonSet, pod: &Pod) {
        let message = || format!("Deleting the pod {} on node {}, which has exited", pod.name(), node_name(pod));
        match phase(pod) {
            "Failed" => self.pods.events.warning(set, "FailedDaemonPod", message()),
            "Succeeded" => self.pods.events.normal(set, "SucceededDaemonPod", message()),
            _ => {}
        }
    }

    fn forget(&self, key: &str) {
        self.pods.forget(key);
        let live: BTreeSet<String> = self.sets.list().iter().map(|set| set.uid().to_owned()).collect();
        self.failed.lock().unwrap_or_else(PoisonError::into_inner).retain(|(set, _), _| live.contains(set));
    }
}

#[async_trait]
impl Reconciler for DaemonSetController {
    fn name(&self) -> &'static str {
        "daemon-set-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(set) = self.sets.get_in(namespace, name) else {
            self.forget(key);
            return Ok(Action::Done);
        };
        let caught_up = self.pods.caught_up(key).await?;
        let all = |_: &Pod| true;
        let cached = self.pods.claim(&*set, &selector::of(&set.spec.selector), all).await?;
        if set.is_terminating() {
            return Ok(Action::Done);
        }
        let pods = match caught_up {
            _ if bug::planted(Bug::HastyDaemon) => cached,
            true => self.pods.current(&*set, cached, all).await?,
            false => return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS))),
        };
        if self.history.adopt(&*set, &selector::of(&set.spec.selector)).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let newest =
            self.history.newest_annotated(&*set, &set.spec.template, set.metadata.annotations.as_ref()).await?;
        let hash = history::hash_of(&newest);
        let replace_in = |node: &str| self.replace_in(&set, node);
        let now = clock::now(self.client.env());
        let hashes: BTreeSet<&str> = pods.iter().filter_map(|pod| pod.label(REVISION_LABEL)).chain([hash]).collect();
        let is_live = |revision: &ControllerRevision| hashes.contains(history::hash_of(revision));
        let mut older_in_use = self.history.of(&*set);
        older_in_use.retain(|one| one.name() != newest.name() && is_live(one));
        let current = history::current_hashes(&newest, &older_in_use);
        let plan = plan::plan_for_hashes(&set, &current, &self.nodes.list(), &pods, &replace_in, now);
        let old = set.status.clone().unwrap_or_default();
        plan.delete.iter().for_each(|pod| self.tell_exit(&set, pod));
        let deleted = self.pods.delete(&*set, plan.delete).await;
        let created = self.pods.create(&*set, plan.create.iter().map(|node| nodes::new_pod(&set, hash, node))).await;
        if plan::status_differs(&old, &plan.status) {
            let changed = DaemonSet { status: Some(plan.status), ..(*set).clone() };
            self.client.resource::<DaemonSet>().update_status(&changed).await?;
        }
        match deleted.and(created) {
            Err(error) if error.is_namespace_terminating() => return Ok(Action::Done),
            Err(error) => return Err(error.into()),
            Ok(()) => {}
        }
        // Unlike a StatefulSet's limit, this one also counts the old revisions that are in use.
        let used = i32::try_from(older_in_use.len()).unwrap_or(i32::MAX);
        let limit = set.spec.revision_history_limit.map(|limit| limit.saturating_sub(used));
        self.history.truncate_except(&*set, is_live, limit).await?;
        Ok(plan.next.map_or(Action::Done, Action::Requeue))
    }
}
