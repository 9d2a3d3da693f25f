use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{
    apps::v1::{ControllerRevision, StatefulSet, StatefulSetStatus},
    core::v1::{PersistentVolumeClaim, Pod},
};
use keelstone_client::{Client, ClientResult, Object, Patch, PatchOptions, Store, split_key};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};
use serde_json::json;

use super::{
    claims, identity,
    plan::{self, Revisions, Step},
    status,
};
use crate::{
    common::{
        clock,
        history::{self, History, REVISION_LABEL},
        owned_pods::{OwnedPods, owners_of},
        ownership,
        pods::phase,
        selector,
    },
    constants::CONTROLLER_WORKERS,
};

/// Keeps the pods of StatefulSets.
pub struct StatefulSetController {
    client: Client,
    sets: Store<StatefulSet>,
    claims: Store<PersistentVolumeClaim>,
    pods: OwnedPods,
    history: History,
}

impl StatefulSetController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("statefulset-controller");
        let sets = informers.store::<StatefulSet>();
        let pods = OwnedPods::new(&client, informers, "statefulset-controller");
        let (env, all, of_pod) = (client.env().clone(), pods.store().clone(), sets.clone());
        let history = History::new(&client, informers).with_hash_label(history::HASH_LABEL);
        let revisions = history.store().clone();
        let claims = informers.store::<PersistentVolumeClaim>();
        let (all_claims, of_claim) = (claims.clone(), sets.clone());
        let this = Self { client, sets: sets.clone(), claims, pods, history };
        Controller::new(&env, Arc::new(this))
            .workers(CONTROLLER_WORKERS)
            .watch(&sets)
            .watch_mapped(&revisions, history::owners_in(&sets, |set| selector::of(&set.spec.selector)))
            .watch_mapped(&all, move |pod| {
                let mut keys = owners_of(pod, &of_pod, |set| selector::of(&set.spec.selector));
                // A set may wait for the name of a pod that is not its own.
                let named = pod.name().rsplit_once('-').and_then(|(set, _)| of_pod.get_in(pod.namespace(), set));
                keys.extend(named.map(|set| set.key()));
                keys
            })
            .watch_mapped(&all_claims, move |claim| {
                // A claim is named after its pod, and that after its set.
                let sets = of_claim.list_in(claim.namespace());
                sets.iter().filter(|set| claim.name().contains(set.name())).map(|set| set.key()).collect()
            })
    }

    /// The revision that pods had before the update, which is the newest one while no update is under way.
    fn current(&self, set: &StatefulSet, newest: &ControllerRevision) -> ControllerRevision {
        let name = set.status.as_ref().and_then(|status| status.current_revision.clone()).unwrap_or_default();
        let known = self.history.of(set).into_iter().find(|revision| revision.name() == name);
        known.map_or_else(|| newest.clone(), |revision| (*revision).clone())
    }

    async fn write_status(&self, set: &StatefulSet, status: StatefulSetStatus) -> ClientResult<()> {
        if status::differs(&set.status.clone().unwrap_or_default(), &status) {
            let changed = StatefulSet { status: Some(status), ..set.clone() };
            self.client.resource::<StatefulSet>().update_status(&changed).await?;
        }
        Ok(())
    }

    /// The existing claims of the pod with this number.
    fn claims_of(&self, set: &StatefulSet, ordinal: i32) -> Vec<Arc<PersistentVolumeClaim>> {
        claims::of_pod(set, ordinal).iter().filter_map(|claim| self.claims.get(&claim.key())).collect()
    }

    async fn create_claims(&self, set: &StatefulSet, ordinal: i32) -> ClientResult<()> {
        for claim in claims::of_pod(set, ordinal) {
            if self.claims.get(&claim.key()).is_none() {
                match self.client.resource::<PersistentVolumeClaim>().create(&claim).await {
                    Ok(_) => {
                        let said = format!("create Claim {} Pod {}", claim.name(), identity::name(set, ordinal));
                        self.pods.events.normal(
                            set,
                            "SuccessfulCreate",
                            format!("{said} in StatefulSet {} success", set.name()),
                        );
                    }
                    Err(error) if error.is_already_exists() => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// A pod that waits does not protect its claims, and would wait for ever for one that was deleted.
    async fn replace_claims(&self, set: &StatefulSet, pods: &[Arc<Pod>]) -> ClientResult<()> {
        for pod in pods {
            let waits = phase(pod) == "Pending" && !pod.is_terminating();
            if let Some(ordinal) = identity::ordinal(set, pod).filter(|own| waits && plan::ordinals(set).contains(own))
            {
                self.create_claims(set, ordinal).await?;
            }
        }
        Ok(())
    }

    async fn create(&self, set: &StatefulSet, ordinal: i32, revision: &ControllerRevision) -> ClientResult<()> {
        self.create_claims(set, ordinal).await?;
        let template = history::template(revision).unwrap_or_else(|| set.spec.template.clone());
        let pod = identity::new_pod(set, ordinal, revision.name(), &template);
        let said = |outcome: &str| format!("create Pod {} in StatefulSet {} {outcome}", pod.name(), set.name());
        // A pod that has a node would keep such a claim forever. The claim's removal wakes the set.
        if let Some(claim) = self.claims_of(set, ordinal).iter().find(|claim| claim.is_terminating()) {
            let outcome = format!("failed error: pvc {} is being deleted", claim.name());
            self.pods.events.warning(set, "FailedCreate", said(&outcome));
            return Ok(());
        }
        let created = self.client.resource::<Pod>().create(&pod).await;
        self.pods.wrote(&set.key(), &created);
        match created {
            Ok(_) => self.pods.events.normal(set, "SuccessfulCreate", said("successful")),
            // The cache will show it.
            Err(error) if error.is_already_exists() => {}
            Err(error) => {
                if !error.is_namespace_terminating() && !error.is_not_leader() {
                    self.pods.events.warning(set, "FailedCreate", said(&format!("failed error: {error}")));
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// Gives claims the owner that the set's retention policy names, unless they have another controller. Returns
    /// those that it has changed.
    async fn tie_claims(
        &self,
        set: &StatefulSet,
        claims: Vec<Arc<PersistentVolumeClaim>>,
        leaving: Option<&Pod>,
    ) -> ClientResult<Vec<Arc<PersistentVolumeClaim>>> {
        let mut changed = Vec::new();
        let wanted = claims::wanted_owner(set, leaving.map(ownership::controller_reference));
        for claim in claims {
            let old = claim.metadata.owner_references.clone().unwrap_or_default();
            let mut new = claims::other_owners(set, &claim);
            if wanted.is_some() && new.iter().any(|owner| owner.controller == Some(true)) {
                let message = format!(
                    "PersistentVolumeClaim {} has another controller, so the retention policy does not apply to it",
                    claim.name()
                );
                self.pods.events.warning(set, "ConflictingController", message);
            } else {
                new.extend(wanted.clone());
            }
            if new != old {
                let owners = json!({"resourceVersion": claim.resource_version(), "ownerReferences": new});
                let api = self.client.resource::<PersistentVolumeClaim>().within(set.namespace());
                let patch = Patch::Merge(json!({"metadata": owners}));
                match api.patch(claim.name(), &patch, &PatchOptions::default()).await {
                    Ok(_) => changed.push(claim),
                    Err(error) if error.is_not_found() => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(changed)
    }

    /// Kubernetes reports new owners of a pod's claims as an update of that pod, unless the pod is pending.
    fn report_updates(&self, set: &StatefulSet, pods: &[Arc<Pod>], changed: &[Arc<PersistentVolumeClaim>]) {
        let names: BTreeSet<String> = changed.iter().filter_map(|claim| claims::pod_name(set, claim)).collect();
        for pod in pods.iter().filter(|pod| names.contains(pod.name()) && phase(pod) != "Pending") {
            self.report_update(set, pod);
        }
    }

    fn report_update(&self, set: &StatefulSet, pod: &Pod) {
        let message = format!("update Pod {} in StatefulSet {} successful", pod.name(), set.name());
        self.pods.events.normal(set, "SuccessfulUpdate", message);
    }

    async fn repair_labels(&self, set: &StatefulSet, ordinal: i32, pod: &Pod) -> ClientResult<()> {
        let patch = Patch::Merge(json!({"metadata": {"uid": pod.uid(), "labels": identity::labels(set, ordinal)}}));
        match self.client.namespaced::<Pod>(set.namespace()).patch(pod.name(), &patch, &PatchOptions::default()).await {
            Ok(_) => self.report_update(set, pod),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn take(&self, set: &StatefulSet, step: Step, known: [&ControllerRevision; 2]) -> ClientResult<()> {
        match step {
            Step::Create(ordinal, name) => {
                let revision = known.into_iter().find(|revision| revision.name() == name).unwrap_or(known[0]);
                self.create(set, ordinal, revision).await
            }
            Step::Delete(pod) => self.pods.delete(set, vec![pod]).await,
        }
    }
}

#[async_trait]
impl Reconciler for StatefulSetController {
    fn name(&self) -> &'static str {
        "statefulset-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(set) = self.sets.get_in(namespace, name) else {
            self.pods.forget(key);
            return Ok(Action::Done);
        };
        let caught_up = self.pods.caught_up(key).await?;
        let named = |pod: &Pod| identity::ordinal(&set, pod).is_some();
        let cached = self.pods.claim(&*set, &selector::of(&set.spec.selector), named).await?;
        let now = clock::now(self.client.env());
        if set.is_terminating() {
            // A new revision would only be more work for the garbage collector.
            let update = &self.history.newest_name(&*set, &set.spec.template);
            let current = set.status.as_ref().and_then(|status| status.current_revision.as_ref()).unwrap_or(update);
            self.write_status(&set, status::status(&set, &cached, Revisions { current, update }, now)).await?;
            return Ok(Action::Done);
        }
        if !caught_up {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let pods = self.pods.current(&*set, cached, named).await?;
        if self.history.adopt(&*set, &selector::of(&set.spec.selector)).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let newest =
            self.history.newest_annotated(&*set, &set.spec.template, set.metadata.annotations.as_ref()).await?;
        let current = self.current(&set, &newest);
        let revisions = Revisions { current: current.name(), update: newest.name() };
        self.write_status(&set, status::status(&set, &pods, revisions, now)).await?;
        if set.spec.volume_claim_templates.is_some() {
            let existing = claims::existing(&set, &plan::ordinals(&set), self.claims.list_in(namespace));
            let changed = self.tie_claims(&set, existing, None).await?;
            self.report_updates(&set, &pods, &changed);
            // Before the steps delete these pods, and also if somebody else has.
            for (ordinal, pod) in plan::given_up(&set, &pods, now) {
                self.tie_claims(&set, self.claims_of(&set, ordinal), Some(pod)).await?;
            }
        }
        // Before the steps, which may fail for a long time.
        let used = pods.iter().filter_map(|pod| pod.label(REVISION_LABEL));
        let live: BTreeSet<String> = used.chain([newest.name(), current.name()]).map(str::to_owned).collect();
        self.history.truncate(&*set, &live, set.spec.revision_history_limit).await?;
        for step in plan::steps(&set, &pods, revisions, now) {
            match self.take(&set, step, [&newest, &current]).await {
                Err(error) if error.is_namespace_terminating() => return Ok(Action::Done),
                taken => taken?,
            }
        }
        match self.replace_claims(&set, &pods).await {
            Err(error) if error.is_namespace_terminating() => return Ok(Action::Done),
            replaced => replaced?,
        }
        // Last, so that a webhook that refuses the repair does not stop a rollout.
        for (ordinal, pod) in plan::mislabeled(&set, &pods, now) {
            self.repair_labels(&set, ordinal, pod).await?;
        }
        Ok(plan::next(&set, &pods, now).map_or(Action::Done, Action::Requeue))
    }
}
