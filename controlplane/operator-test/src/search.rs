//! Learns the undisturbed run, tries plans side by side, and shrinks those that fail.

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;
use futures::{future::try_join_all, stream, StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{constants::FAILED_PLANS_MAX, fault::describe, plans, Baseline, Kind, Plan, Recording, Spec, Violation};

/// The input of one run.
#[derive(Clone, Serialize, Deserialize)]
pub struct Job {
    pub spec: Spec,
    pub plan: Plan,
    /// `None` while the undisturbed run is learned.
    pub baseline: Option<Baseline>,
}

#[async_trait]
pub trait Runner: Sync {
    /// An error says why the test cannot be run at all.
    async fn run(&self, job: Job) -> Result<Recording, String>;

    fn progress(&self, line: &str);
}

pub struct Search {
    /// No plan begins later than this.
    pub budget: Duration,
    pub jobs: usize,
    /// `None`: one for each single fault.
    pub plans: Option<usize>,
    pub seed: u64,
    /// Empty: all.
    pub kinds: Vec<Kind>,
    /// The only plan to try.
    pub replay: Option<Plan>,
}

pub struct Outcome {
    pub baseline: Baseline,
    pub planned: usize,
    pub verdicts: Vec<Verdict>,
    pub findings: Vec<Finding>,
    /// The run of a search with one plan, if it has passed.
    pub passed: Option<Recording>,
}

pub struct Verdict {
    pub plan: Plan,
    pub violations: Vec<Violation>,
    /// False if the run has not come to each fault's point.
    pub is_complete: bool,
    pub setup_ms: u64,
    pub total_ms: u64,
}

pub struct Finding {
    pub plan: Plan,
    pub violations: Vec<Violation>,
    pub recording: Recording,
    /// Whether a second run of the plan has failed in the same way.
    pub repeats: bool,
}

/// # Errors
/// Why the test cannot be run, or fails without any fault.
pub async fn search(spec: &Spec, options: &Search, runner: &impl Runner) -> Result<Outcome, String> {
    let deadline = Instant::now() + options.budget;
    runner.progress("recording a run without faults");
    let mut undisturbed = learn(spec, runner).await?;
    let mut tester = Tester { spec, runner, baseline: Baseline::learn(&undisturbed, &spec.ignored) };
    let mut faults = plans::faults(&undisturbed[0]);
    faults.retain(|fault| options.kinds.is_empty() || options.kinds.contains(&fault.kind));
    let plans = match &options.replay {
        Some(plan) => vec![plan.clone()],
        None if faults.is_empty() => {
            return Err("this run has no point at which to inject a fault: add a step that the operator acts on".into())
        }
        None => plans::plans(&faults, options.plans.unwrap_or(faults.len()), options.seed),
    };
    let planned = plans.len();
    runner.progress(&format!("the operator makes {} writes; plans: {planned}", undisturbed[0].writes.len()));
    let (mut verdicts, mut failed) = tester.try_all(plans, options.jobs, deadline).await?;
    let passed = failed.pop_if(|(index, _)| verdicts[*index].violations.is_empty()).map(|(_, run)| run);
    if !failed.is_empty() {
        // Two runs may have agreed on a random value by chance.
        runner.progress("running twice more without faults, and shrinking the failed plans");
        undisturbed.extend(learn(spec, runner).await?);
        tester.baseline = Baseline::learn(&undisturbed, &spec.ignored);
    }
    failed.iter().for_each(|(index, run)| verdicts[*index].violations = tester.baseline.judge(run));
    failed.sort_by_key(|(index, _)| verdicts[*index].plan.len());
    let mut known = BTreeSet::new();
    let new = failed.into_iter().map(|(index, run)| (&verdicts[index], run)).filter(|(verdict, _)| {
        verdict.violations.first().is_some_and(|violation| known.insert(violation.subject.clone()))
    });
    let shrunk = stream::iter(new).map(|(verdict, run)| tester.shrink(verdict, run)).buffered(options.jobs);
    let findings = shrunk.try_collect().await?;
    Ok(Outcome { baseline: tester.baseline, planned, verdicts, findings, passed })
}

async fn learn(spec: &Spec, runner: &impl Runner) -> Result<Vec<Recording>, String> {
    let job = Job { spec: spec.clone(), plan: Plan::new(), baseline: None };
    let runs = try_join_all([runner.run(job.clone()), runner.run(job)]).await?;
    match runs.iter().flat_map(|run| &run.violations).next() {
        Some(violation) => Err(format!("without any fault, {violation}")),
        None => Ok(runs),
    }
}

struct Tester<'a, R> {
    spec: &'a Spec,
    runner: &'a R,
    baseline: Baseline,
}

impl<R: Runner> Tester<'_, R> {
    async fn run(&self, plan: Plan) -> Result<(Verdict, Recording), String> {
        let job = Job { spec: self.spec.clone(), plan: plan.clone(), baseline: Some(self.baseline.clone()) };
        let run = self.runner.run(job).await?;
        let (violations, is_complete) = (self.baseline.judge(&run), run.injected == plan.len());
        Ok((Verdict { plan, violations, is_complete, setup_ms: run.setup_ms, total_ms: run.total_ms }, run))
    }

    /// The verdicts, and the recordings of those that failed, or of the only one, with their places among them.
    async fn try_all(
        &self,
        plans: Vec<Plan>,
        jobs: usize,
        deadline: Instant,
    ) -> Result<(Vec<Verdict>, Vec<(usize, Recording)>), String> {
        let (planned, mut verdicts, mut failed) = (plans.len(), Vec::new(), Vec::new());
        let in_time = plans.into_iter().take_while(|_| Instant::now() < deadline);
        let mut runs = stream::iter(in_time).map(|plan| self.run(plan)).buffer_unordered(jobs);
        while let Some((verdict, run)) = runs.try_next().await? {
            let word = match (verdict.violations.is_empty(), verdict.is_complete) {
                (false, _) => "FAILED",
                (true, true) => "ok",
                (true, false) => "not reached",
            };
            let why = verdict.violations.first().map_or(String::new(), |first| format!(": {}", first.subject));
            self.runner.progress(&format!("{}/{planned} {word} {}{why}", verdicts.len() + 1, describe(&verdict.plan)));
            if !verdict.violations.is_empty() || planned == 1 {
                failed.push((verdicts.len(), run));
            }
            verdicts.push(verdict);
            if failed.len() == FAILED_PLANS_MAX {
                break;
            }
        }
        Ok((verdicts, failed))
    }

    /// Leaves out every fault that the failure does not need, and runs the rest once more.
    async fn shrink(&self, failed: &Verdict, recording: Recording) -> Result<Finding, String> {
        let fails_alike =
            |verdict: &Verdict| verdict.violations.iter().any(|v| v.subject == failed.violations[0].subject);
        let mut finding =
            Finding { plan: failed.plan.clone(), violations: failed.violations.clone(), recording, repeats: false };
        for index in (0..finding.plan.len()).rev() {
            let mut shorter = finding.plan.clone();
            shorter.remove(index);
            if shorter.is_empty() {
                break;
            }
            let (verdict, recording) = self.run(shorter).await?;
            if fails_alike(&verdict) {
                finding = Finding { plan: verdict.plan, violations: verdict.violations, recording, repeats: false };
            }
        }
        finding.repeats = fails_alike(&self.run(finding.plan.clone()).await?.0);
        Ok(finding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{recording::Write, Point};

    /// An operator with ten writes, whose runs take a second and fail under the plans that the function picks.
    struct Fake(fn(&Plan) -> bool);

    #[async_trait]
    impl Runner for Fake {
        async fn run(&self, job: Job) -> Result<Recording, String> {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let point = |nth| Point { step: 1, verb: "create".into(), resource: "pods".into(), nth };
            let write = |nth| Write { point: point(nth), key: String::new(), before: 0, after: 0 };
            let violations = self.0(&job.plan).then(|| Violation::new("broken", "badly")).into_iter().collect();
            let writes = (1..=10).map(write).collect();
            Ok(Recording { writes, violations, injected: job.plan.len(), ..Recording::default() })
        }

        fn progress(&self, _: &str) {}
    }

    async fn searched(fails: fn(&Plan) -> bool, plans: usize, budget_s: u64) -> Result<Outcome, String> {
        let options = Search {
            budget: Duration::from_secs(budget_s),
            jobs: 2,
            plans: Some(plans),
            seed: 0,
            kinds: Vec::new(),
            replay: None,
        };
        search(&Spec::default(), &options, &Fake(fails)).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_shrunk_to_the_faults_that_it_needs_and_reported_once() {
        let fails = |plan: &Plan| {
            plan.len() > 1 && [Kind::Kill, Kind::Cut].iter().all(|kind| plan.iter().any(|fault| fault.kind == *kind))
        };
        let outcome = searched(fails, 200, 1_000).await.unwrap();
        assert_eq!(outcome.verdicts.iter().filter(|verdict| !verdict.violations.is_empty()).count(), FAILED_PLANS_MAX);
        assert!(matches!(&outcome.findings[..], [finding] if finding.plan.len() == 2 && finding.repeats));
        let tester = Tester { spec: &Spec::default(), runner: &Fake(fails), baseline: outcome.baseline };
        let long = outcome.verdicts.iter().find(|verdict| verdict.plan.len() == 3 && fails(&verdict.plan)).unwrap();
        assert_eq!(tester.shrink(long, Recording::default()).await.unwrap().plan.len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn no_plan_begins_after_the_budget() {
        let outcome = searched(|_| false, 30, 4).await.unwrap();
        assert_eq!((outcome.planned, outcome.verdicts.len(), outcome.findings.len()), (30, 6, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_without_faults_ends_the_search() {
        assert_eq!(searched(|_| true, 30, 100).await.err().unwrap(), "without any fault, broken: badly");
    }
}
