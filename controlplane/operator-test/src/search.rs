//! Learns the undisturbed run, tries plans side by side, and confirms and shrinks those that fail.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt, future::try_join_all, stream};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{
    Baseline, Kind, Plan, Recording, Spec, Violation,
    constants::{ATTEMPTS_MAX, CONFIRMATIONS_MAX, ERRORS_MAX, FAILED_PLANS_MAX, VOID},
    fault::describe,
    plans,
};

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
    /// An error says why the test cannot be run at all, or why this run is void.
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
    /// Whether another run has failed in the same way. Only then is the operator to blame.
    pub repeats: bool,
}

/// All that a search knows so far.
#[non_exhaustive]
pub struct Results {
    pub outcome: Outcome,
    /// A run without faults. If it has violations, no plan was tried.
    pub undisturbed: Option<Recording>,
    /// What went wrong with the bench or the machine, without ending the search.
    pub errors: Vec<String>,
}

/// The runs that have failed, by the place of their verdicts.
type Failed = BTreeMap<usize, Recording>;

/// [`investigate`] without interim results.
///
/// # Errors
/// As [`investigate`].
#[deprecated(since = "0.3.0", note = "use `investigate`")]
pub async fn search(spec: &Spec, options: &Search, runner: &impl Runner) -> Result<Outcome, String> {
    Ok(investigate(spec, options, runner, |_| {}).await?.outcome)
}

/// Searches for plans that make the operator fail. `save` gets the results after each failure, so that an interrupted
/// search loses none.
///
/// # Errors
/// Why the test cannot be run, or fails without any fault. Once a plan has begun, nothing is an error.
pub async fn investigate(
    spec: &Spec,
    options: &Search,
    runner: &impl Runner,
    mut save: impl FnMut(&Results),
) -> Result<Results, String> {
    let deadline = Instant::now() + options.budget;
    spec.operator.skipped.iter().for_each(|what| runner.progress(&format!("skipping {what}")));
    runner.progress("recording a run without faults");
    let mut undisturbed = run_undisturbed(spec, runner).await?;
    let outcome =
        Outcome { baseline: Baseline::default(), planned: 0, verdicts: Vec::new(), findings: Vec::new(), passed: None };
    let shown = undisturbed.iter().find(|run| !run.violations.is_empty()).or(undisturbed.first());
    let mut results = Results { outcome, undisturbed: shown.cloned(), errors: Vec::new() };
    save(&results);
    check_undisturbed(&undisturbed)?;
    let mut tester = Tester { spec, runner, baseline: Baseline::learn(&undisturbed, &spec.ignored) };
    let plans = choose_plans(&undisturbed[0], options)?;
    (results.outcome.baseline, results.outcome.planned) = (tester.baseline.clone(), plans.len());
    runner.progress(&format!("the operator makes {} writes; plans: {}", undisturbed[0].writes.len(), plans.len()));
    let in_time = plans.into_iter().take_while(|_| Instant::now() < deadline);
    let failed = tester.try_all(in_time, options.jobs, &mut results, &mut save).await;
    if failed.is_empty() {
        return Ok(results);
    }
    // Two runs may have agreed on a random value by chance.
    runner.progress("running twice more without faults, then confirming and shrinking the failed plans");
    match run_undisturbed(spec, runner).await.and_then(|more| check_undisturbed(&more).map(|()| more)) {
        Ok(more) => undisturbed.extend(more),
        Err(error) => results.note_error(runner, format!("the first two runs remain the baseline: {error}")),
    }
    tester.baseline = Baseline::learn(&undisturbed, &spec.ignored);
    failed.iter().for_each(|(at, run)| results.outcome.verdicts[*at].violations = tester.baseline.judge(run));
    results.outcome.baseline = tester.baseline.clone();
    let suspects = suspects(&results.outcome.verdicts, &failed);
    results.outcome.findings = suspects.iter().map(|(finding, _)| finding.copy()).collect();
    let confirmed = stream::iter(suspects).map(|(finding, plans)| tester.confirm(finding, plans));
    let mut confirmed = confirmed.buffered(options.jobs).enumerate();
    while let Some((at, (finding, errors))) = confirmed.next().await {
        errors.into_iter().for_each(|error| results.note_error(runner, error));
        results.outcome.findings[at] = finding;
        save(&results);
    }
    results.outcome.findings.sort_by_key(|finding| !finding.repeats);
    Ok(results)
}

fn choose_plans(undisturbed: &Recording, options: &Search) -> Result<Vec<Plan>, String> {
    let mut faults = plans::faults(undisturbed);
    faults.retain(|fault| options.kinds.is_empty() || options.kinds.contains(&fault.kind));
    match &options.replay {
        Some(plan) => Ok(vec![plan.clone()]),
        None if faults.is_empty() => Err(format!(
            "this run has no point at which to inject a fault: add a step that the operator acts on, or raise `rest` \
             if it acts late{}",
            first_refusal(undisturbed)
        )),
        None => Ok(plans::plans(&faults, options.plans.unwrap_or(faults.len()), options.seed)),
    }
}

/// Repeats a run that is void. Once there is a baseline, the test is known to work, so every error makes a run void.
async fn run_valid(runner: &impl Runner, job: Job) -> Result<Recording, String> {
    for _ in 1..ATTEMPTS_MAX {
        match runner.run(job.clone()).await {
            Err(error) if job.baseline.is_some() || error.starts_with(VOID) => {
                runner.progress(&format!("repeating a run: {error}"));
            }
            result => return result,
        }
    }
    runner.run(job).await
}

async fn run_undisturbed(spec: &Spec, runner: &impl Runner) -> Result<Vec<Recording>, String> {
    let job = Job { spec: spec.clone(), plan: Plan::new(), baseline: None };
    try_join_all([run_valid(runner, job.clone()), run_valid(runner, job)]).await
}

fn check_undisturbed(runs: &[Recording]) -> Result<(), String> {
    match runs.iter().find_map(|run| Some((run, run.violations.first()?))) {
        Some((run, violation)) => Err(format!("without any fault, {violation}{}", first_refusal(run))),
        None => Ok(()),
    }
}

fn first_refusal(run: &Recording) -> String {
    run.refusals().next().map_or(String::new(), |refusal| format!("; {refusal}"))
}

/// An unconfirmed finding for each thing that went wrong, with all plans that showed it, the shortest first.
fn suspects(verdicts: &[Verdict], failed: &Failed) -> Vec<(Finding, Vec<Plan>)> {
    let mut failed: Vec<_> = failed.iter().map(|(at, run)| (&verdicts[*at], run)).collect();
    failed.sort_by_key(|(verdict, _)| verdict.plan.len());
    let mut suspects: Vec<(Finding, Vec<Plan>)> = Vec::new();
    for (Verdict { plan, violations, .. }, run) in failed {
        let Some(first) = violations.first() else { continue };
        match suspects.iter_mut().find(|(known, _)| known.violations[0].subject == first.subject) {
            Some((_, plans)) => plans.push(plan.clone()),
            None => suspects.push((
                Finding { plan: plan.clone(), violations: violations.clone(), recording: run.clone(), repeats: false },
                vec![plan.clone()],
            )),
        }
    }
    suspects
}

impl Finding {
    fn copy(&self) -> Self {
        let Self { plan, violations, recording, repeats } = self;
        Self { plan: plan.clone(), violations: violations.clone(), recording: recording.clone(), repeats: *repeats }
    }
}

impl Results {
    fn note_error(&mut self, runner: &impl Runner, error: String) {
        runner.progress(&error);
        if self.errors.len() < ERRORS_MAX {
            self.errors.push(error);
        }
    }
}

struct Tester<'a, R> {
    spec: &'a Spec,
    runner: &'a R,
    baseline: Baseline,
}

impl<R: Runner> Tester<'_, R> {
    async fn run(&self, plan: &Plan) -> Result<Recording, String> {
        let job = Job { spec: self.spec.clone(), plan: plan.clone(), baseline: Some(self.baseline.clone()) };
        run_valid(self.runner, job).await.map_err(|error| format!("skipped {}: {error}", describe(plan)))
    }

    /// Adds a verdict for each plan to `results`.
    async fn try_all(
        &self,
        plans: impl Iterator<Item = Plan>,
        jobs: usize,
        results: &mut Results,
        save: &mut impl FnMut(&Results),
    ) -> Failed {
        let (planned, mut failed) = (results.outcome.planned, Failed::new());
        let mut runs = stream::iter(plans).map(|plan| async { (self.run(&plan).await, plan) }).buffer_unordered(jobs);
        while let Some((run, plan)) = runs.next().await {
            let at = results.outcome.verdicts.len();
            let run = match run {
                Ok(run) => run,
                Err(error) => {
                    results.note_error(self.runner, error);
                    let skipped =
                        Verdict { plan, violations: Vec::new(), is_complete: false, setup_ms: 0, total_ms: 0 };
                    results.outcome.verdicts.push(skipped);
                    continue;
                }
            };
            let (violations, is_complete) = (self.baseline.judge(&run), run.injected == plan.len());
            let word = match violations.first() {
                Some(_) => "FAILED",
                None if is_complete => "ok",
                None => "not reached",
            };
            let why = violations.first().map_or(String::new(), |first| format!(": {}", first.subject));
            self.runner.progress(&format!("{}/{planned} {word} {}{why}", at + 1, describe(&plan)));
            let (has_failed, Recording { setup_ms, total_ms, .. }) = (!violations.is_empty(), &run);
            let verdict = Verdict { plan, violations, is_complete, setup_ms: *setup_ms, total_ms: *total_ms };
            results.outcome.verdicts.push(verdict);
            if has_failed {
                failed.insert(at, run);
                let suspects = suspects(&results.outcome.verdicts, &failed);
                results.outcome.findings = suspects.into_iter().map(|(finding, _)| finding).collect();
                save(results);
            } else if planned == 1 {
                results.outcome.passed = Some(run);
            }
            if failed.len() == FAILED_PLANS_MAX {
                break;
            }
        }
        failed
    }

    /// Runs `plans` in turn until one shows the failure again, then leaves out every fault that the failure does not need.
    /// Also returns the errors of runs that were skipped.
    async fn confirm(&self, mut finding: Finding, plans: Vec<Plan>) -> (Finding, Vec<String>) {
        let (subject, mut errors) = (finding.violations[0].subject.clone(), Vec::new());
        let mut fails_alike = async |plan: Plan| {
            let recording = self.run(&plan).await.map_err(|error| errors.push(error)).ok()?;
            let violations = self.baseline.judge(&recording);
            let is_alike = violations.iter().any(|violation| violation.subject == subject);
            is_alike.then_some(Finding { plan, violations, recording, repeats: true })
        };
        for plan in plans.into_iter().cycle().take(CONFIRMATIONS_MAX) {
            if let Some(again) = fails_alike(plan).await {
                finding = again;
                break;
            }
        }
        for index in (0..finding.plan.len()).rev() {
            if finding.repeats && finding.plan.len() > 1 {
                let mut shorter = finding.plan.clone();
                shorter.remove(index);
                finding = fails_alike(shorter).await.unwrap_or(finding);
            }
        }
        (finding, errors)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::{Point, recording::Write};

    /// An operator with ten writes, whose runs take a second. The function gets the plan and the number of earlier runs,
    /// and says whether the operator fails.
    struct Fake(Behavior, AtomicUsize);
    type Behavior = fn(&Plan, usize) -> Result<bool, String>;

    #[async_trait]
    impl Runner for Fake {
        async fn run(&self, job: Job) -> Result<Recording, String> {
            let fails = self.0(&job.plan, self.1.fetch_add(1, Ordering::Relaxed));
            tokio::time::sleep(Duration::from_secs(1)).await;
            let point = |nth| Point { step: 1, verb: "create".into(), resource: "pods".into(), nth };
            let write = |nth| Write { point: point(nth), key: String::new(), before: 0, after: 0 };
            let violations = fails?.then(|| Violation::new("broken", "badly")).into_iter().collect();
            let writes = (1..=10).map(write).collect();
            Ok(Recording { writes, violations, injected: job.plan.len(), ..Recording::default() })
        }

        fn progress(&self, _: &str) {}
    }

    /// Also returns whether each finding was confirmed, each time that the results were saved.
    async fn searched(behavior: Behavior, plans: usize, budget_s: u64) -> (Result<Results, String>, Vec<Vec<bool>>) {
        let budget = Duration::from_secs(budget_s);
        let options = Search { budget, jobs: 2, plans: Some(plans), seed: 0, kinds: Vec::new(), replay: None };
        let mut saved = Vec::new();
        let save = |results: &Results| saved.push(results.outcome.findings.iter().map(|found| found.repeats).collect());
        (investigate(&Spec::default(), &options, &Fake(behavior, 0.into()), save).await, saved)
    }

    fn is_third_kill(plan: &Plan) -> bool {
        plan.iter().any(|fault| fault.kind == Kind::Kill && fault.at.nth == 3)
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_shrunk_to_the_faults_that_it_needs_and_reported_once() {
        let fails: Behavior =
            |plan, _| Ok([Kind::Kill, Kind::Cut].iter().all(|kind| plan.iter().any(|fault| fault.kind == *kind)));
        let outcome = searched(fails, 200, 1_000).await.0.unwrap().outcome;
        assert_eq!(outcome.verdicts.iter().filter(|verdict| !verdict.violations.is_empty()).count(), FAILED_PLANS_MAX);
        assert!(matches!(&outcome.findings[..], [finding] if finding.plan.len() == 2 && finding.repeats));
        let tester = Tester { spec: &Spec::default(), runner: &Fake(fails, 0.into()), baseline: outcome.baseline };
        let long = outcome.verdicts.iter().find(|verdict| verdict.plan.len() == 3 && !verdict.violations.is_empty());
        assert_eq!(tester.confirm(outcome.findings[0].copy(), vec![long.unwrap().plan.clone()]).await.0.plan.len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn no_plan_begins_after_the_budget() {
        let outcome = searched(|_, _| Ok(false), 30, 4).await.0.unwrap().outcome;
        assert_eq!((outcome.planned, outcome.verdicts.len(), outcome.findings.len()), (30, 6, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_without_faults_ends_the_search_and_is_saved() {
        let (results, saved) = searched(|_, _| Ok(true), 30, 100).await;
        assert_eq!((results.err().unwrap().as_str(), saved.len()), ("without any fault, broken: badly", 1));
    }

    /// Runs 0 and 1 are undisturbed, 2 to 5 are the plans, and 6 and 7 are undisturbed again.
    #[tokio::test(start_paused = true)]
    async fn a_failure_is_saved_at_once_and_counts_only_if_it_comes_again() {
        const LAST: usize = 7 + CONFIRMATIONS_MAX;
        let (_, saved) = searched(|_, run| Ok(run == 3 || run == LAST), 4, 100).await;
        assert_eq!(saved, [vec![], vec![false], vec![true]]);
        let (_, saved) = searched(|_, run| Ok(run == 3 || run > LAST), 4, 100).await;
        assert_eq!(saved, [vec![], vec![false], vec![false]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_void_run_is_repeated_and_a_mistake_is_not() {
        let sometimes: Behavior = |_, run| if run % 4 == 0 { Err(format!("{VOID}: stalled")) } else { Ok(false) };
        let results = searched(sometimes, 10, 100).await.0.unwrap();
        assert!(results.errors.is_empty() && results.outcome.verdicts.iter().all(|verdict| verdict.is_complete));
        let once: Behavior = |_, run| if run == 0 { Err("no such file".into()) } else { Ok(false) };
        assert_eq!(searched(once, 10, 100).await.0.err().unwrap(), "no such file");
    }

    #[tokio::test(start_paused = true)]
    async fn late_errors_lose_no_finding() {
        let behavior: Behavior = |plan, run| match is_third_kill(plan) {
            false if run >= 2 => Err("the machine is out of memory".into()),
            fails => Ok(fails),
        };
        let Results { outcome, errors, .. } = searched(behavior, 50, 1_000).await.0.unwrap();
        assert!(matches!(&outcome.findings[..], [finding] if finding.repeats));
        assert_eq!((outcome.verdicts.len(), errors.len()), (50, ERRORS_MAX));
    }
}
