//! A user of Jobs and CronJobs, who also deletes their pods and the Jobs themselves. In the end every Job is complete.

use async_trait::async_trait;
use keelstone_checkers::{
    Violation, jobs,
    objects::{Change, is_finished, is_so},
};
use keelstone_client::{ClientResult, DeleteOptions, DynamicObject, Object};
use keelstone_env::Random;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object, within},
};
use crate::stack::Scenario;

pub const NAME: &str = "jobs";
const COMPLETIONS: u64 = 3;
const THINK_MS_MAX: u64 = 5_000;
const ANNOTATE_MS_MAX: u64 = 600;
/// A yearly CronJob whose last run was at this time has missed exactly one run that it will make up for.
const LONG_AGO: &str = "2020-01-01T00:00:00Z";

pub struct Jobs;

#[async_trait]
impl Workload for Jobs {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        let mut tasks = vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))];
        if scenario.plan.knobs.stale_caches > 0 {
            tasks.push(tokio::spawn(annotate(Tenant::new(scenario, NAME, 1))));
        }
        tasks
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        jobs::check(&within(NAME, changes))
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        let is_complete = |job: &Value| {
            is_so(job, "Complete")
                && job["status"]["succeeded"] == COMPLETIONS
                && job["metadata"]["ownerReferences"].is_null()
        };
        let has_run =
            |cron: &Value| cron["status"]["lastScheduleTime"] != LONG_AGO && cron["status"]["active"][0].is_null();
        let is_counted = |pod: &Value| is_finished(pod) && pod["metadata"]["finalizers"][0].is_null();
        let (job, cron) =
            (user.unless("jobs.batch", is_complete).await?, user.unless("cronjobs.batch", has_run).await?);
        Ok(job.or(cron).or(user.unless("pods", is_counted).await?))
    }
}

async fn run(user: Tenant) {
    user.move_in(Vec::new()).await;
    let mut made = 0;
    while user.goes_on(THINK_MS_MAX).await {
        made += 1;
        let (name, job) = (format!("j{made}"), job(user.random.chance(40)));
        match user.random.below(8) {
            0..=2 => drop(user.note("jobs_created", user.api("jobs.batch").create(&object(&name, job)).await)),
            3..=4 => drop(user.note("runs_missed", miss_a_run(&user, &name, job).await)),
            other => {
                let resource = if other == 5 { "jobs.batch" } else { "pods" };
                // A run that is deleted before its CronJob has noted it is started again, as in Kubernetes.
                let is_no_run = |victim: &DynamicObject| resource == "pods" || victim.owner_uids().is_empty();
                let Some(victim) = user.any(resource).await.filter(is_no_run) else { continue };
                user.note("jobs_disturbed", user.api(resource).delete(victim.name(), &DeleteOptions::default()).await);
            }
        }
    }
}

/// Changes the pods that are not counted yet, so that the controller meets conflicts when it removes their finalizers.
async fn annotate(user: Tenant) {
    while user.goes_on(ANNOTATE_MS_MAX).await {
        let pods = user.list("pods").await.unwrap_or_default();
        for pod in pods.iter().filter(|pod| !pod.0["metadata"]["finalizers"][0].is_null()) {
            let patch = json!({"metadata": {"annotations": {"seen": pod.resource_version()}}});
            user.merge("pods", pod.name(), patch).await;
        }
    }
}

fn job(is_indexed: bool) -> Value {
    let container = json!({"name": "work", "image": "work:1", "command": ["sleep", "1"]});
    json!({
        "completions": COMPLETIONS, "parallelism": 2, "backoffLimit": 1_000,
        "completionMode": if is_indexed { "Indexed" } else { "NonIndexed" },
        "template": {"spec": {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container]}},
    })
}

/// Without a history, only the CronJob's status says that the run has been.
async fn miss_a_run(user: &Tenant, name: &str, job: Value) -> ClientResult<()> {
    let spec = json!({"schedule": "0 12 15 6 *", "successfulJobsHistoryLimit": 0, "jobTemplate": {"spec": job}});
    let mut cron = user.api("cronjobs.batch").create(&object(name, spec)).await?;
    cron.0["status"] = json!({"lastScheduleTime": LONG_AGO});
    user.api("cronjobs.batch").update_status(&cron).await.map(drop)
}
