//! The containers that the hollow machines run and have run, seen without asking an agent.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use keelstone_agent::runtime::{
    ContainerPhase, ContainerSpec, ExecOutput, HollowRuntime, PodIdentity, Runtime, RuntimeError, SandboxSpec,
    SandboxState,
};
use keelstone_checkers::{
    Violation,
    identity::{self, Ran},
    untouched::{Crash, Sample},
};
use keelstone_env::Env;
use keelstone_world::EPOCH_UNIX_S;

use super::{Worker, workloads::odd};
use crate::{
    clock::moment_us,
    simulation::{Shared, Stage},
};

/// The end of the id of an invented container.
const INVENTED: &str = "-invented";
const SLOW_CALLS_PERCENT: u64 = 30;
const SLOW_CALL_MS_MAX: u64 = 2_000;

/// A container that runs.
pub struct Running {
    pub node: String,
    pub pod: PodIdentity,
    pub container: String,
}

impl Running {
    /// As samples name it: ids are unique only on their node.
    fn process(&self) -> String {
        format!("{} on {}", self.container, self.node)
    }
}

fn unix_ns(now: Duration) -> i64 {
    (Duration::from_secs(EPOCH_UNIX_S) + now).as_nanos() as i64
}

/// The containers that run on all machines at this simulated time.
pub fn running_at(workers: &[Worker], now: Duration) -> Vec<Running> {
    let mut all = Vec::new();
    for worker in workers {
        for sandbox in worker.machine.sandboxes(unix_ns(now)) {
            let running = sandbox.containers.into_iter().filter(|c| matches!(c.phase, ContainerPhase::Running));
            let (node, pod) = (&worker.node, &sandbox.pod);
            all.extend(running.map(|c| Running { node: node.clone(), pod: pod.clone(), container: c.id }));
        }
    }
    all
}

/// The containers that run now, as a host of the simulation sees them.
pub fn running(workers: &[Worker]) -> Vec<Running> {
    running_at(workers, turmoil::sim_elapsed().unwrap_or_default())
}

/// (13) At this moment no two pods of one name run. Odd pods do not count: a forged `deletionTimestamp` frees a name at
/// once, as a forced deletion does.
///
/// # Errors
/// Two that do.
pub fn check_identities(running: &[Running], now: Duration) -> Result<(), Violation> {
    let now_us = now.as_micros() as u64;
    let ran = |running: &Running| Ran {
        identity: format!("{}/{}", running.pod.namespace, running.pod.name),
        run: format!("{} on {}", running.pod.uid, running.node),
        start_us: now_us,
        end_us: now_us,
    };
    let sound = running.iter().filter(|running| running.pod.namespace != odd::NAMESPACE);
    identity::check(&sound.map(ran).collect::<Vec<_>>())
}

/// The containers of each pod at this moment.
pub fn sample(workers: &[Worker]) -> Sample {
    let mut sample = Sample { at_us: moment_us(), ..Sample::default() };
    for running in running(workers) {
        sample.pods.entry(running.pod.uid.clone()).or_default().insert(running.process());
    }
    sample
}

/// Ends a container with an error. Its agent has `within` to start it again.
pub fn crash(workers: &[Worker], running: &Running, within: Duration) -> Crash {
    let now_ns = unix_ns(turmoil::sim_elapsed().unwrap_or_default());
    for worker in workers.iter().filter(|worker| worker.node == running.node) {
        worker.machine.crash(&running.container, now_ns);
    }
    let at_us = moment_us();
    let replaced_by_us = at_us + within.as_micros() as u64;
    Crash { at_us, pod: running.pod.uid.clone(), process: running.process(), replaced_by_us }
}

/// Every container that was ever started, by its pod's uid.
#[derive(Clone, Default)]
pub struct Started(Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>);

impl Started {
    pub fn all(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.0.lock().expect("no panic while locked").clone()
    }

    fn note(&self, uid: &str, container: &str) {
        let mut all = self.0.lock().expect("no panic while locked");
        all.entry(uid.to_owned()).or_default().insert(container.to_owned());
    }
}

/// A hollow runtime that notes what it starts, and is sometimes slow.
pub struct Noting {
    pub runtime: HollowRuntime,
    pub started: Started,
    /// The planted defect: it reports each container under an id that it never started.
    pub invents: bool,
    pub env: Env,
    pub shared: Shared,
}

impl Noting {
    /// A pod can change or be deleted while a real runtime works on it.
    async fn delay(&self) {
        let random = self.env.random();
        if self.shared.stage() == Stage::Load && random.below(100) < SLOW_CALLS_PERCENT {
            tokio::time::sleep(Duration::from_millis(random.below(SLOW_CALL_MS_MAX))).await;
        }
    }

    /// The id that the agent is told for a container of the machine.
    fn told(&self, id: &str) -> String {
        format!("{id}{}", if self.invents { INVENTED } else { "" })
    }
}

/// The machine's id for an id that the agent was told. Pods end as usual, so only their statuses show the defect.
fn real(id: &str) -> &str {
    id.strip_suffix(INVENTED).unwrap_or(id)
}

#[async_trait]
impl Runtime for Noting {
    fn name(&self) -> &'static str {
        self.runtime.name()
    }

    fn outlives_agent(&self) -> bool {
        true
    }

    async fn version(&self) -> Result<String, RuntimeError> {
        self.runtime.version().await
    }

    async fn observe(&self) -> Result<Vec<SandboxState>, RuntimeError> {
        let mut sandboxes = self.runtime.observe().await?;
        for container in sandboxes.iter_mut().flat_map(|sandbox| &mut sandbox.containers) {
            container.id = self.told(&container.id);
        }
        Ok(sandboxes)
    }

    async fn start_sandbox(&self, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        self.delay().await;
        self.runtime.start_sandbox(spec).await
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.runtime.stop_sandbox(id).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.runtime.remove_sandbox(id).await
    }

    async fn start_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxSpec,
        spec: &ContainerSpec,
    ) -> Result<String, RuntimeError> {
        self.delay().await;
        let id = self.runtime.start_container(sandbox_id, sandbox, spec).await?;
        self.started.note(&sandbox.pod.uid, &id);
        Ok(self.told(&id))
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        self.delay().await;
        self.runtime.stop_container(real(id), grace).await
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        self.runtime.remove_container(real(id)).await
    }

    async fn exec(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecOutput, RuntimeError> {
        self.runtime.exec(real(id), command, limit).await
    }
}
