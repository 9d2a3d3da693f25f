//! `keelstone test`, and the process of each of its runs.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use clap::{Args, Subcommand};
use keelstone_operator_test::{
    Job, Kind, Outcome, Recording, Results, Runner, Search, Spec, duration, first_test, investigate, report,
    run::{ControlPlane, execute, in_sandbox},
};
use keelstone_status::shell_word;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{hollow::HollowNodes, read};
use crate::{envtest, failure::Failure};

const DEFAULT_FILE: &str = "keelstone-test.yaml";
const JOBS_MAX: i64 = 256;
const PLANS_MAX: i64 = 100_000;
const VIOLATIONS_PRINTED_MAX: usize = 5;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct TestArguments {
    #[command(subcommand)]
    command: Option<TestCommand>,
    /// The file with the operator's command and the steps (docs/guides/operator-test.md).
    #[arg(default_value = DEFAULT_FILE)]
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

#[derive(Subcommand)]
enum TestCommand {
    /// Writes a first keelstone-test.yaml from an operator's manifests and a sample resource.
    Init(InitArguments),
}

#[derive(Args)]
struct InitArguments {
    /// The files or directories that install the operator, such as the output of kustomize or `helm template`.
    #[arg(required = true)]
    manifests: Vec<PathBuf>,
    /// A file with a custom resource for the operator.
    #[arg(long)]
    sample: PathBuf,
    /// The operator's Deployment, if the manifests have several.
    #[arg(long)]
    deployment: Option<String>,
    /// The local program that stands for the Deployment's image. Without it, the image runs.
    #[arg(last = true)]
    command: Vec<String>,
}

fn init(InitArguments { manifests, sample, deployment, command }: &InitArguments) -> Result<(), Failure> {
    if Path::new(DEFAULT_FILE).exists() {
        return Err(Failure::Usage(format!("{DEFAULT_FILE} exists; edit it, or remove it first")));
    }
    fs::write(DEFAULT_FILE, first_test(manifests, sample, deployment.as_deref(), command).map_err(Failure::Usage)?)?;
    println!("wrote {DEFAULT_FILE}; now run `keelstone test`");
    Ok(())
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
    if let Some(TestCommand::Init(arguments)) = &arguments.command {
        return init(arguments);
    }
    let mut spec = Spec::read(&arguments.file).map_err(Failure::Usage)?;
    let _image = spec.unpack_image(|line| eprintln!("{line}")).map_err(Failure::Usage)?;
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
    let (page, mut has_page) = (arguments.output.join("report.html"), false);
    // The last writing reports an error.
    let save = |results: &Results| has_page |= arguments.save(results).is_ok();
    let results = investigate(&spec, &options, &Sandboxes(std::env::current_exe()?), save).await;
    let see = if has_page { format!("; see {}", page.display()) } else { String::new() };
    let results = results.map_err(|error| Failure::Usage(error + &see))?;
    let outcome = &results.outcome;
    arguments.print(outcome);
    arguments.save(&results).map_err(unwritable)?;
    if outcome.findings.iter().any(|finding| finding.repeats) {
        return Err(Failure::Failed(format!("the operator misbehaves under faults: open {}", page.display())));
    }
    if outcome.verdicts.iter().any(|verdict| verdict.is_complete) {
        return Ok(());
    }
    Err(Failure::Usage(match results.errors.first() {
        Some(error) => format!("nothing was tested: {error}"),
        None if outcome.verdicts.is_empty() => "no plan has run: raise --budget".into(),
        None => "no run reached its faults, so nothing was tested: search again without --replay".into(),
    }))
}

impl TestArguments {
    /// The file with the plan of a finding. A replay must not overwrite the plan of another finding.
    fn plan(&self, number: usize) -> PathBuf {
        self.replay.clone().unwrap_or_else(|| self.output.join(format!("finding-{number}.yaml")))
    }

    fn replay_command(&self, number: usize) -> String {
        let [file, plan] = [&self.file, &self.plan(number)].map(|path| shell_word(&path.to_string_lossy()));
        format!("keelstone test {file} --replay {plan}")
    }

    fn print(&self, outcome: &Outcome) {
        for (finding, number) in outcome.findings.iter().zip(1..) {
            let kind = if finding.repeats { "finding" } else { "unconfirmed failure" };
            println!("\n{kind} {number}: {}", report::describe(&finding.plan));
            finding.violations.iter().take(VIOLATIONS_PRINTED_MAX).for_each(|violation| println!("  {violation}"));
            println!("  replay: {}", self.replay_command(number));
        }
        println!("\n{}", report::summary(outcome));
    }

    fn save(&self, results: &Results) -> std::io::Result<()> {
        for (finding, number) in results.outcome.findings.iter().zip(1..).filter(|_| self.replay.is_none()) {
            fs::write(self.plan(number), serde_yaml_ng::to_string(&finding.plan).map_err(std::io::Error::other)?)?;
        }
        let name = self.file.to_string_lossy();
        fs::write(self.output.join("junit.xml"), report::junit(&name, &results.outcome))?;
        fs::write(self.output.join("report.html"), report::page(&name, results, |number| self.replay_command(number)))
    }
}

/// One run, as [`in_sandbox`] starts it.
pub async fn run_one() -> Result<(), Failure> {
    let mut input = BufReader::new(tokio::io::stdin()).lines();
    let job = serde_json::from_str(&input.next_line().await?.unwrap_or_default())?;
    let start_parts = async |ControlPlane { server, nodes, certificate, account_key }: ControlPlane<'_>| {
        let started = envtest::start_cluster(server, (nodes, HollowNodes::instant()), certificate, account_key).await;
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
