//! `keelstone test`, and the process of each of its runs.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use clap::Args;
use keelstone_operator_test::{
    duration, report,
    run::{execute, in_sandbox, ControlPlane},
    search, Job, Kind, Outcome, Recording, Runner, Search, Spec,
};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::read;
use crate::{envtest, failure::Failure};

const JOBS_MAX: i64 = 256;
const PLANS_MAX: i64 = 100_000;
const VIOLATIONS_PRINTED_MAX: usize = 5;

#[derive(Args)]
pub struct TestArguments {
    /// The file with the operator's command and the steps (docs/guides/operator-test.md).
    #[arg(default_value = "keelstone-test.yaml")]
    file: PathBuf,
    /// The time limit. No new fault plan starts after it.
    #[arg(long, default_value = "10m", value_parser = duration)]
    budget: Duration,
    /// The number of plans that run concurrently [default: twice the number of CPUs].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=JOBS_MAX))]
    jobs: Option<u16>,
    /// The number of plans to run. After each single fault has been tried, plans combine faults randomly [default: one
    /// for each fault].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=PLANS_MAX))]
    plans: Option<u32>,
    /// Tries only these kinds of faults: kill, lost-answer, stale, lag, failover, miss, cut, pause [default: all].
    #[arg(long, value_delimiter = ',', value_parser = |text: &str| serde_json::from_value::<Kind>(text.into()))]
    kinds: Vec<Kind>,
    /// The random seed for the combinations of faults.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Runs only the plan in this file.
    #[arg(long, conflicts_with = "plans")]
    replay: Option<PathBuf>,
    /// The directory for report.html, junit.xml and the plans that reproduce the findings.
    #[arg(long, default_value = "keelstone-test-results")]
    output: PathBuf,
}

struct Sandboxes(PathBuf);

#[async_trait]
impl Runner for Sandboxes {
    async fn run(&self, job: Job) -> Result<Recording, String> {
        in_sandbox(&self.0, "test-run", &job).await
    }

    fn progress(&self, line: &str) {
        eprintln!("{line}");
    }
}

pub async fn run(arguments: TestArguments) -> Result<(), Failure> {
    let spec = Spec::read(&arguments.file).map_err(Failure::Usage)?;
    let plan = |path: &Path| {
        serde_yaml_ng::from_str(&read(path)?).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
    };
    let options = Search {
        budget: arguments.budget,
        jobs: arguments.jobs.map_or(2 * std::thread::available_parallelism()?.get(), usize::from),
        plans: arguments.plans.map(|plans| plans as usize),
        seed: arguments.seed,
        kinds: arguments.kinds.clone(),
        replay: arguments.replay.as_deref().map(plan).transpose()?,
    };
    let unwritable =
        |error| Failure::Usage(format!("{}: {error}; choose another --output", arguments.output.display()));
    fs::create_dir_all(&arguments.output).map_err(unwritable)?;
    let outcome = search(&spec, &options, &Sandboxes(std::env::current_exe()?)).await.map_err(Failure::Usage)?;
    arguments.report(&outcome).map_err(unwritable)?;
    let page = arguments.output.join("report.html");
    if !outcome.findings.is_empty() {
        return Err(Failure::Failed(format!("the operator misbehaves under faults: open {}", page.display())));
    }
    match outcome.verdicts.iter().any(|verdict| verdict.is_complete) {
        true => Ok(()),
        false if outcome.verdicts.is_empty() => Err(Failure::Usage("no plan has run: raise --budget".into())),
        false => Err(Failure::Usage(
            "no run reached its faults, so nothing was tested: search again without --replay".into(),
        )),
    }
}

impl TestArguments {
    fn report(&self, outcome: &Outcome) -> std::io::Result<()> {
        // A replay must not overwrite the plan of another finding.
        let plan = |number| self.replay.clone().unwrap_or_else(|| self.output.join(format!("finding-{number}.yaml")));
        let replay = |number| format!("keelstone test {} --replay {}", quoted(&self.file), quoted(&plan(number)));
        for (finding, number) in outcome.findings.iter().zip(1..) {
            if self.replay.is_none() {
                fs::write(plan(number), serde_yaml_ng::to_string(&finding.plan).map_err(std::io::Error::other)?)?;
            }
            let repeats = if finding.repeats { "" } else { " (not reproduced in a second run)" };
            println!("\nfinding {number}{repeats}: {}", report::describe(&finding.plan));
            finding.violations.iter().take(VIOLATIONS_PRINTED_MAX).for_each(|violation| println!("  {violation}"));
            println!("  replay: {}", replay(number));
        }
        println!("\n{}", report::summary(outcome));
        let name = self.file.to_string_lossy();
        fs::write(self.output.join("junit.xml"), report::junit(&name, outcome))?;
        fs::write(self.output.join("report.html"), report::html(&name, outcome, replay))
    }
}

/// For a shell.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    match text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        true => text.into_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// One run, as [`in_sandbox`] starts it.
pub async fn run_one() -> Result<(), Failure> {
    let mut input = BufReader::new(tokio::io::stdin()).lines();
    let job = serde_json::from_str(&input.next_line().await?.unwrap_or_default())?;
    let start_parts = async |ControlPlane { server, nodes, certificate, account_key }: ControlPlane<'_>| {
        let started = envtest::start_cluster(server, nodes, certificate, account_key).await;
        started.map_err(|(Failure::Failed(why) | Failure::Usage(why))| why)
    };
    tokio::select! {
        biased;
        // `keelstone test` is gone.
        _ = input.next_line() => {}
        result = execute(job, start_parts) => println!("{}", serde_json::to_string(&result)?),
    }
    Ok(())
}
