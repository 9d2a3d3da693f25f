use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use keelstone_client::{
    Client, ClientResult, DeleteOptions, Index, Object, Patch, PatchOptions, Propagation, Store, parse_version,
    split_key,
};
use keelstone_machinery::selector::LabelSelector;
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};
use serde_json::json;

use super::{
    backoff::Failures,
    finish::{self, SUSPENDED},
    plan,
    pods::{TRACKED, is_tracked},
};
use crate::{
    Selection,
    common::{
        clock,
        owned_pods::{OwnedPods, owners_of},
        ownership::controller_of,
        selector,
    },
    constants::{CONTROLLER_WORKERS, REQUESTS_PER_KEY_MAX},
};

const MANAGED_BY_US: &str = "kubernetes.io/job-controller";
/// In a key, in place of a job's name: the namespace's pods whose job was deleted and left them as orphans.
const ORPHANS: &str = "";
/// Index of the pods that hold the finalizer, by their job's key.
const TRACKED_BY: &str = "tracked-by";

/// Runs Jobs.
pub struct JobController {
    client: Client,
    jobs: Store<Job>,
    pods: OwnedPods,
    /// The version that this controller's last write of a job has led to: an older status lacks what was counted.
    written: Mutex<BTreeMap<String, u64>>,
    /// By key, with the UID of the job that had them.
    failures: Mutex<BTreeMap<String, (String, Failures)>>,
    deletes_expired: bool,
}

fn selector_of(job: &Job) -> LabelSelector {
    let selector = job.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    selector.map_or_else(LabelSelector::nothing, selector::of)
}

/// The key of the job whose finalizer the pod holds, or that of the [`ORPHANS`].
fn tracked_by(pod: &Pod) -> Vec<String> {
    let job = controller_of(&pod.metadata).filter(|owner| owner.kind == "Job").map_or(ORPHANS, |owner| &owner.name);
    is_tracked(pod).then(|| format!("{}/{job}", pod.namespace())).into_iter().collect()
}

impl JobController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        Self::selected(client, informers, &Selection::default())
    }

    pub(crate) fn selected(client: &Client, informers: &SharedInformers, selection: &Selection) -> Controller {
        let client = client.named("job-controller");
        let jobs = informers.store::<Job>();
        let pods = OwnedPods::new(&client, informers, "job-controller").adopting_with(TRACKED);
        pods.store().add_index(Index::new(TRACKED_BY, tracked_by));
        let (env, all, of_pod) = (client.env().clone(), pods.store().clone(), jobs.clone());
        let (written, failures, deletes_expired) =
            (Mutex::default(), Mutex::default(), selection.runs("ttl-after-finished"));
        let this = Self { client, jobs: jobs.clone(), pods, written, failures, deletes_expired };
        Controller::new(&env, Arc::new(this)).workers(CONTROLLER_WORKERS).watch(&jobs).watch_mapped(&all, move |pod| {
            let mut keys = owners_of(pod, &of_pod, selector_of);
            keys.extend(tracked_by(pod));
            keys
        })
    }

    fn plan(&self, job: &Job, pods: &[Arc<Pod>]) -> plan::Plan {
        let all = || self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let known = all().remove(&job.key()).filter(|(uid, _)| uid == job.uid());
        let mut failures = known.map(|(_, failures)| failures).unwrap_or_default();
        let plan = plan::plan_after(&mut failures, job, pods, clock::now(self.client.env()));
        if !finish::is_finished(job) {
            all().insert(job.key(), (job.uid().to_owned(), failures));
        }
        plan
    }

    /// The Job stays until its pods are gone. One that has changed meanwhile may have a longer time to live.
    async fn delete_if_expired(&self, job: &Job, plan: &plan::Plan) -> ClientResult<()> {
        if !self.deletes_expired || !plan.expired || job.is_terminating() {
            return Ok(());
        }
        let options = DeleteOptions::unchanged(job).propagation(Propagation::Foreground);
        match self.client.namespaced::<Job>(job.namespace()).delete(job.name(), &options).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
            _ => Ok(()),
        }
    }

    async fn write_status(&self, job: &Job, plan: &plan::Plan) -> ClientResult<()> {
        if !plan::status_differs(&job.status.clone().unwrap_or_default(), &plan.status) {
            return Ok(());
        }
        let changed = Job { status: Some(plan.status.clone()), ..job.clone() };
        let written = self.client.resource::<Job>().update_status(&changed).await?;
        let version = parse_version(written.resource_version());
        self.written.lock().unwrap_or_else(PoisonError::into_inner).insert(job.key(), version);
        let was_suspended = job.status.as_ref().is_some_and(|status| finish::holds(status, SUSPENDED));
        match (was_suspended, finish::holds(&plan.status, SUSPENDED)) {
            (false, true) => self.pods.events.normal(job, "Suspended", "Job suspended"),
            (true, false) => self.pods.events.normal(job, "Resumed", "Job resumed"),
            _ => {}
        }
        match plan::end_of(&plan.status) {
            Some(end) if end.type_ == "Complete" => {
                let wanted = job.spec.as_ref().and_then(|spec| spec.completions);
                if wanted.is_some() && plan.status.succeeded > wanted {
                    self.pods.events.warning(job, "TooManySucceededPods", "More pods succeeded than the Job needs");
                }
                self.pods.events.normal(job, "Completed", "Job completed");
            }
            Some(end) => {
                let [reason, message] = [&end.reason, &end.message].map(|text| text.as_deref().unwrap_or_default());
                self.pods.events.warning(job, reason, message);
            }
            None => {}
        }
        Ok(())
    }

    /// Takes the finalizer from pods that the status has counted, or that nobody counts any more. Returns the pods that
    /// have changed meanwhile and keep it: their events bring the job back here.
    async fn release(&self, key: &str, counted: Vec<Arc<Pod>>) -> ClientResult<Vec<Arc<Pod>>> {
        let api = self.client.namespaced::<Pod>(split_key(key).0);
        let calls = counted.into_iter().map(|pod| {
            let api = api.clone();
            async move {
                let left = pod.metadata.finalizers.iter().flatten().filter(|finalizer| *finalizer != TRACKED);
                let left: Vec<&String> = left.collect();
                let metadata = json!({"uid": pod.uid(), "resourceVersion": pod.resource_version(), "finalizers": left});
                let patch = Patch::Merge(json!({"metadata": metadata}));
                let result = api.patch(pod.name(), &patch, &PatchOptions::default()).await;
                (pod, result)
            }
        });
        let results: Vec<_> = stream::iter(calls).buffer_unordered(REQUESTS_PER_KEY_MAX).collect().await;
        let mut kept = Vec::new();
        for (pod, result) in results {
            self.pods.wrote(key, &result);
            match result {
                Err(error) if error.is_conflict() => kept.push(pod),
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(kept)
    }

    fn forget(&self, key: &str) {
        self.pods.forget(key);
        self.written.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
        self.failures.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }
}

#[async_trait]
impl Reconciler for JobController {
    fn name(&self) -> &'static str {
        "job-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let job = self.jobs.get_in(namespace, name);
        // Nobody counts the pods of a job that is gone, also if another has taken its name.
        let mut left = self.pods.store().by_index(TRACKED_BY, key);
        left.retain(|pod| job.as_ref().is_none_or(|job| pod.controller_uid() != Some(job.uid())));
        let is_tidy = left.is_empty();
        self.release(key, left).await?;
        // Its pods are being taken from it, which must not look as if they had finished.
        let is_orphaning =
            |job: &Job| job.is_terminating() && job.metadata.finalizers.iter().flatten().any(|name| name == "orphan");
        let Some(job) = job.filter(|job| !is_orphaning(job)) else {
            if is_tidy {
                self.forget(key);
                return Ok(Action::Done);
            }
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        };
        let manager = job.spec.as_ref().and_then(|spec| spec.managed_by.as_deref());
        if manager.is_some_and(|manager| manager != MANAGED_BY_US) {
            // Whoever has run it, a finished Job expires.
            let plan = if finish::is_finished(&job) { self.plan(&job, &[]) } else { plan::Plan::default() };
            self.delete_if_expired(&job, &plan).await?;
            return Ok(plan.next.map_or(Action::Done, Action::Requeue));
        }
        let written = self.written.lock().unwrap_or_else(PoisonError::into_inner).get(key).copied().unwrap_or(0);
        // A restore may have undone that write. Then the cache passes its version, and the Job never does.
        let is_undone =
            || self.jobs.version() >= written && self.jobs.get(key).is_some_and(|now| Arc::ptr_eq(&now, &job));
        let is_current = parse_version(job.resource_version()) >= written || is_undone();
        if !self.pods.caught_up(key).await? || !is_current {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        // A finished Job adopts nothing: people remove a pod's owner to keep the pod when the Job is deleted.
        let may_adopt = !finish::is_finished(&job);
        let counts = |pod: &Pod| may_adopt || pod.controller_uid().is_some();
        let cached = self.pods.claim(&*job, &selector_of(&job), counts).await?;
        let pods = self.pods.current(&*job, cached, counts).await?;
        let mut plan = self.plan(&job, &pods);
        self.delete_if_expired(&job, &plan).await?;
        self.write_status(&job, &plan).await?;
        // A pod that goes with its finalizer would count as failed.
        let kept = self.release(key, plan.release).await?;
        plan.delete.retain(|pod| kept.iter().all(|kept| kept.uid() != pod.uid()));
        self.pods.delete(&*job, plan.delete).await?;
        match self.pods.create(&*job, plan.create.into_iter()).await {
            Err(error) if error.is_namespace_terminating() => return Ok(Action::Done),
            created => created?,
        }
        Ok(plan.next.map_or(Action::Done, Action::Requeue))
    }
}
