//! One run, in a process and in namespaces of its own: a throwaway cluster, the operator, and the proxy between them.
#![allow(clippy::disallowed_methods)] // the edge: processes, namespaces and their files

mod cluster;
mod expression;
mod journal;
mod objects;
mod operator;
mod proxy;
mod sandbox;
mod steps;
mod watch;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use keelstone_apiserver::{LocalService, RunningApiServer};
use keelstone_client::Client;
use keelstone_env::Env;
use tokio::sync::{mpsc, watch::Sender};

pub use self::sandbox::in_sandbox;
use self::{cluster::Cluster, journal::Journal, operator::Command, proxy::Gate};
use crate::{Job, Recording};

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

impl Run {
    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Carries out a job inside [`in_sandbox`]. The result of `start_parts` is kept until the end.
///
/// # Errors
/// Why the test cannot be run at all.
pub async fn execute<T>(
    job: Job,
    start_parts: impl AsyncFnOnce(ControlPlane<'_>) -> Result<T, String>,
) -> Result<Recording, String> {
    let env = Env::os();
    let journal = Mutex::new(Journal::new(&env, job.plan.clone()));
    sandbox::prepare().map_err(|error| format!("the run's namespaces cannot be prepared: {error}"))?;
    let cluster = Cluster::start(&env).await?;
    let (upstream, admin) = (cluster.service(job.spec.operator.service_account.as_deref()), cluster.admin(&env));
    // Each fault sends three commands at most.
    let (commands, received) = mpsc::channel(3 * job.plan.len() + 1);
    let run = Arc::new(Run { env, job, cluster, upstream, admin, journal, gate: Sender::default(), commands });
    run.record_changes().await?;
    run.install().await?;
    let _parts = start_parts(run.cluster.control_plane(run.job.spec.nodes)).await?;
    run.offer_volumes().await?;
    run.journal().note_setup();
    tokio::select! {
        biased;
        error = run.supervise(received) => return Err(error),
        ended = run.go_through_steps() => ended?,
    }
    let recording = run.journal().finish(operator::log());
    Ok(recording)
}
