//! One run, in a process and in namespaces of its own: a throwaway cluster, the operator, and the proxy between them.
#![allow(clippy::disallowed_methods)] // the edge: processes, namespaces and their files

mod certificates;
mod clock;
mod cluster;
mod connections;
mod expression;
mod journal;
mod objects;
mod operator;
mod outside;
mod pod;
mod process;
mod proxy;
mod root;
mod sandbox;
mod steps;
mod volumes;
mod watch;
mod websocket;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use keelstone_apiserver::{LocalService, RunningApiServer};
use keelstone_client::Client;
use keelstone_env::Env;
use tokio::sync::{mpsc, watch::Sender};

pub use self::sandbox::in_sandbox;
use self::{cluster::Cluster, journal::Journal, operator::Command, proxy::Gate};
use crate::{
    Job, Recording, Violation,
    constants::{STALL_MAX, TICK_MAX, VOID},
};

/// What the controllers, the scheduler and the hollow nodes are started with.
pub struct ControlPlane<'a> {
    pub server: &'a RunningApiServer,
    pub nodes: u32,
    pub certificate: String,
    pub account_key: String,
}

/// What the steps, the proxy and the operator's supervisor share.
struct Run {
    env: Env,
    job: Job,
    cluster: Cluster,
    /// The API with the operator's rights, and with an administrator's.
    upstream: LocalService,
    admin: Client,
    journal: Mutex<Journal>,
    gate: Sender<Gate>,
    commands: mpsc::Sender<Command>,
}

/// Why a run ends early.
enum Stop {
    /// The test's own, which every run would meet.
    Mistake(String),
    Violation(Violation),
}

impl Run {
    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Carries out a job inside [`in_sandbox`]. The result of `start_parts` is kept until the end.
///
/// # Errors
/// Why the test cannot be run at all, or why this run is void.
pub async fn execute<T>(
    job: Job,
    start_parts: impl AsyncFnOnce(ControlPlane<'_>) -> Result<T, String>,
) -> Result<Recording, String> {
    let env = Env::os();
    let mut journal = Journal::new(&env, job.plan.clone());
    sandbox::prepare().map_err(|error| format!("the run's namespaces cannot be prepared: {error}"))?;
    let cluster = Cluster::start(&env).await?;
    let (upstream, admin) = (cluster.service(job.spec.operator.service_account.as_deref()), cluster.admin(&env));
    // Each fault sends three commands at most, and an idle operator is restarted only once it is up again.
    let (commands, received) = mpsc::channel(3 * job.plan.len() + 1);
    // Nothing has ticked or timed out so far.
    journal.clock = clock::Clock::new(&env);
    let journal = Mutex::new(journal);
    let run = Arc::new(Run { env, job, cluster, upstream, admin, journal, gate: Sender::default(), commands });
    let ticking = run.clone();
    run.env.spawn(async move {
        loop {
            let is_busy = sandbox::is_operator_busy();
            ticking.journal().clock.tick(is_busy);
            tokio::time::sleep(TICK_MAX / 2).await;
        }
    });
    run.record_changes();
    let mut _parts = None;
    let ended = async {
        run.write_credentials().map_err(|error| Stop::Mistake(format!("the operator's files: {error}")))?;
        run.install().await.map_err(Stop::Mistake)?;
        _parts = Some(start_parts(run.cluster.control_plane(run.job.spec.nodes)).await.map_err(Stop::Mistake)?);
        run.offer_volumes().await.map_err(Stop::Mistake)?;
        let (_agent, pods) = match &run.job.spec.operator.shipped {
            Some(shipped) => {
                run.start_pods(shipped).await.map(|(agent, pods)| (Some(agent), pods)).map_err(Stop::Mistake)?
            }
            None => (None, Vec::new()),
        };
        let _server = run.start_outside().await.map_err(Stop::Mistake)?;
        run.journal().note_setup();
        tokio::select! {
            biased;
            stop = run.supervise(&pods, received) => Err(stop),
            ended = run.go_through_steps() => ended,
        }
    };
    let ended = ended.await;
    let journal = run.journal();
    let mut recording = journal.finish(operator::log());
    let result = match ended {
        Ok(()) => Ok(recording),
        Err(Stop::Mistake(mistake)) => Err(mistake),
        Err(Stop::Violation(violation)) => {
            recording.violations.push(violation);
            Ok(recording)
        }
    };
    match void(&journal, &run.job, &result) {
        Some(why) => Err(format!("{VOID}: {why}")),
        None => result,
    }
}

/// Why a result says nothing about the operator. A run that has passed in spite of a stall counts.
fn void(journal: &Journal, job: &Job, result: &Result<Recording, String>) -> Option<String> {
    let has_passed = |run: &Recording| match &job.baseline {
        Some(baseline) => baseline.judge(run).is_empty(),
        None => run.violations.is_empty(),
    };
    let stall = journal.clock.longest_stall();
    let is_excused = stall > STALL_MAX && !result.as_ref().is_ok_and(has_passed);
    journal
        .gap
        .clone()
        .or_else(|| is_excused.then(|| format!("the machine held it up for {stall:.1?}; try fewer --jobs")))
}
