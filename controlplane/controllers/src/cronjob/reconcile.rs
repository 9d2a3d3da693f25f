use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::{
    api::batch::v1::{CronJob, CronJobStatus, Job},
    jiff::{Timestamp, tz::TimeZone},
};
use keelstone_client::{
    Client, ClientResult, DeleteOptions, EventRecorder, Index, Object, Propagation, Store, split_key,
};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};

use super::{
    plan::{self, Plan},
    times,
};
use crate::{
    common::{clock, ownership::controller_of, pods::BY_CONTROLLER},
    constants::{CONTROLLER_WORKERS, REQUESTS_PER_KEY_MAX},
};

/// Runs CronJobs.
pub struct CronJobController {
    client: Client,
    crons: Store<CronJob>,
    jobs: Store<Job>,
    events: EventRecorder,
}

impl CronJobController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("cronjob-controller");
        let (crons, jobs) = (informers.store::<CronJob>(), informers.store::<Job>());
        jobs.add_index(Index::controller());
        let events = EventRecorder::new(&client, "cronjob-controller", "");
        let env = client.env().clone();
        let this = Self { client, crons: crons.clone(), jobs: jobs.clone(), events };
        Controller::new(&env, Arc::new(this)).workers(CONTROLLER_WORKERS).watch(&crons).watch_mapped(&jobs, |job| {
            let cron = controller_of(&job.metadata).filter(|owner| owner.kind == "CronJob");
            cron.map(|cron| format!("{}/{}", job.namespace(), cron.name)).into_iter().collect()
        })
    }

    async fn delete(&self, cron: &CronJob, job: &Job) -> ClientResult<()> {
        let options = DeleteOptions::uid(job.uid()).propagation(Propagation::Background);
        match self.client.namespaced::<Job>(job.namespace()).delete(job.name(), &options).await {
            Ok(_) => self.events.normal(cron, "SuccessfulDelete", format!("Deleted job {}", job.name())),
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Makes the job for a time that has come; gives the status to be written after it.
    async fn start(&self, cron: &CronJob, plan: &Plan, due: Timestamp, zone: &TimeZone) -> ClientResult<CronJobStatus> {
        for job in &plan.replaced {
            self.delete(cron, job).await?;
        }
        let wanted = plan::new_job(cron, due, zone);
        let api = self.client.namespaced::<Job>(cron.namespace());
        let job = match api.create(&wanted).await {
            Ok(job) => {
                self.events.normal(cron, "SuccessfulCreate", format!("Created job {}", job.name()));
                job
            }
            // The last try went so far.
            Err(error) if error.is_already_exists() => api.get(wanted.name()).await?,
            Err(error) => {
                if !error.is_namespace_terminating() && !error.is_not_leader() {
                    self.events.warning(cron, "FailedCreate", format!("Error creating job: {error}"));
                }
                return Err(error);
            }
        };
        if job.controller_uid() != Some(cron.uid()) {
            // Another job has the name, so this is no run of the CronJob.
            return Ok(plan.status.clone());
        }
        Ok(plan::started(&plan.status, &job, due, &plan.replaced))
    }

    /// Warns of what keeps jobs from running as scheduled, or runs outside the schedule.
    fn tell_surprises(&self, cron: &CronJob, plan: &Plan, jobs: &[Arc<Job>], has_missed_many: bool) {
        if plan.is_held_up {
            let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
            self.events.normal(cron, "JobAlreadyActive", message);
        }
        if has_missed_many {
            let message = "Many runs were missed. Set startingDeadlineSeconds to skip late runs, or check the clocks";
            self.events.warning(cron, "TooManyMissedTimes", message);
        }
        let unexpected = jobs.iter().filter(|job| plan::is_manual(job) && plan::end_of(job).is_none());
        for job in unexpected.take(REQUESTS_PER_KEY_MAX) {
            self.events.warning(
                cron,
                "UnexpectedJob",
                format!("Saw a job that the schedule did not start: {}", job.name()),
            );
        }
    }

    /// Says what has become of the runs that were active. Those that are `old` get the event of their deletion instead.
    async fn tell_ends(&self, cron: &CronJob, jobs: &[Arc<Job>], old: &[Arc<Job>]) {
        let mut missing = Vec::new();
        for run in cron.status.iter().flat_map(|status| status.active.iter().flatten()) {
            let job = jobs.iter().find(|job| run.uid.as_deref() == Some(job.uid()));
            let kept = job.filter(|job| old.iter().all(|old| old.uid() != job.uid()));
            if let Some((job, end)) = kept.and_then(|job| Some((job, plan::end_of(job)?))) {
                let message = format!("Saw completed job: {}, condition: {end}", job.name());
                self.events.normal(cron, "SawCompletedJob", message);
            }
            missing.extend(run.name.as_deref().filter(|_| job.is_none()));
        }
        for name in missing.into_iter().take(REQUESTS_PER_KEY_MAX) {
            // The cache also lacks a job that is too new for it.
            if matches!(self.client.namespaced::<Job>(cron.namespace()).get_opt(name).await, Ok(None)) {
                self.events.normal(cron, "MissingJob", format!("Active job went missing: {name}"));
            }
        }
    }
}

#[async_trait]
impl Reconciler for CronJobController {
    fn name(&self) -> &'static str {
        "cronjob-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(mut cron) = self.crons.get_in(namespace, name).filter(|cron| !cron.is_terminating()) else {
            return Ok(Action::Done);
        };
        let warn = |(reason, message)| self.events.warning(&*cron, reason, message);
        let Ok((schedule, zone)) = times::of(&cron.spec).map_err(warn) else { return Ok(Action::Done) };
        let jobs = self.jobs.by_index(BY_CONTROLLER, cron.uid());
        let now = clock::now(self.client.env());
        let mut plan = plan::plan(&cron, &jobs, &schedule, &zone, now);
        if plan.due.is_some() {
            // A cache that lacks the last run would lead to a second one for the same time.
            let api = self.client.namespaced::<CronJob>(namespace);
            let Some(fresh) = api.get_opt(name).await?.filter(|fresh| fresh.uid() == cron.uid()) else {
                return Ok(Action::Done);
            };
            cron = Arc::new(fresh);
            plan = plan::plan(&cron, &jobs, &schedule, &zone, now);
        }
        let status = match plan.due {
            Some(due) => match self.start(&cron, &plan, due, &zone).await {
                Err(error) if error.is_namespace_terminating() => return Ok(Action::Done),
                started => started?,
            },
            None => plan.status.clone(),
        };
        let is_due = plan.due.is_some() || plan.is_held_up;
        self.tell_surprises(&cron, &plan, &jobs, is_due && plan::has_missed_many(&cron, &schedule, &zone, now));
        if plan::differs(&cron.status.clone().unwrap_or_default(), &status) {
            let changed = CronJob { status: Some(status), ..(*cron).clone() };
            self.client.resource::<CronJob>().update_status(&changed).await?;
            // Only a write that succeeds shows that the list of active runs was the newest.
            self.tell_ends(&cron, &jobs, &plan.old).await;
        }
        for job in &plan.old {
            self.delete(&cron, job).await?;
        }
        Ok(plan.next.map_or(Action::Done, Action::Requeue))
    }
}
