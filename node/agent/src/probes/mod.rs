//! Startup, liveness and readiness probes of running containers (API document "Configure Liveness, Readiness
//! and Startup Probes"). One task for each probe of each running container; its verdict goes into the pod's
//! memory and wakes the pod's worker.

mod check;
mod grpc;
pub mod http;
mod prober;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, atomic::AtomicU64},
};

use k8s_openapi::api::core::v1::{Pod, Probe};
use keelstone_client::{EventRecorder, Object, ObjectRef};
use keelstone_metrics::Scrape;
use prober::{Prober, Target};
use tokio::{sync::Notify, task::AbortHandle};

use crate::{
    agent::Tasks,
    pod::{PodMemory, lock},
    runtime::{ContainerPhase, Runtime, SandboxState},
    worker::{reference, running},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Startup,
    Liveness,
    Readiness,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Pod uid, container id, kind.
type ProbeKey = (String, String, Kind);

pub struct Probes {
    spawner: Tasks,
    runtime: Arc<dyn Runtime>,
    events: EventRecorder,
    node_address: String,
    since_unix_ns: i64,
    tasks: Mutex<BTreeMap<ProbeKey, Task>>,
}

/// A probe at work.
struct Task {
    abort: AbortHandle,
    pod: ObjectRef,
    container: String,
    results: Arc<Results>,
}

/// How often a probe was successful, has failed, and had no answer.
type Results = [AtomicU64; 3];

impl Probes {
    pub(crate) fn new(spawner: &Tasks, runtime: Arc<dyn Runtime>, events: &EventRecorder, node_address: &str) -> Self {
        let since = spawner.env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Self {
            spawner: spawner.clone(),
            runtime,
            events: events.clone(),
            node_address: node_address.to_owned(),
            since_unix_ns: i64::try_from(since.as_nanos()).unwrap_or(i64::MAX),
            tasks: Mutex::default(),
        }
    }

    /// Starts the probes of containers that run now and ends the probes of containers that do not. A pod that is being
    /// deleted is only asked whether it is still ready.
    pub fn follow(
        &self,
        uid: &str,
        pod: &Pod,
        sandboxes: &[SandboxState],
        memory: &Arc<Mutex<PodMemory>>,
        wake: &Arc<Notify>,
    ) {
        let mut wanted: BTreeMap<ProbeKey, (Target, Probe)> = BTreeMap::new();
        let spec = pod.spec.as_ref();
        let address = sandboxes.iter().find(|s| s.ready).map(|s| s.ip.clone()).filter(|ip| !ip.is_empty());
        let address = address.unwrap_or_else(|| self.node_address.clone());
        let starting = lock(memory).starting.clone();
        for container in spec.iter().flat_map(|s| s.init_containers.iter().flatten().chain(&s.containers)) {
            // Before it has begun, and while its postStart hook runs, a container is asked nothing.
            let awake = running(sandboxes, &container.name)
                .filter(|state| state.phase == ContainerPhase::Running && starting.as_ref() != Some(&container.name));
            let Some(state) = awake else { continue };
            let kinds = [
                (Kind::Startup, &container.startup_probe),
                (Kind::Liveness, &container.liveness_probe),
                (Kind::Readiness, &container.readiness_probe),
            ];
            for (kind, probe) in kinds.into_iter().filter(|(kind, _)| !pod.is_terminating() || *kind == Kind::Readiness)
            {
                let Some(probe) = probe.clone() else { continue };
                let target = Target {
                    container: container.clone(),
                    container_id: state.id.clone(),
                    started_unix_ns: state.started_unix_ns,
                    address: address.clone(),
                    reference: reference(pod, &container.name),
                };
                wanted.insert((uid.to_owned(), state.id.clone(), kind), (target, probe));
            }
        }
        let mut tasks = self.tasks.lock().expect("no panic under this lock");
        tasks.retain(|key, task| {
            let keep = key.0 != uid || wanted.contains_key(key);
            if !keep {
                task.abort.abort();
            }
            keep
        });
        for (key, (target, probe)) in wanted {
            if tasks.contains_key(&key) {
                continue;
            }
            let (container, results) = (target.container.name.clone(), Arc::<Results>::default());
            let prober = Prober {
                results: results.clone(),
                env: self.spawner.env.clone(),
                runtime: self.runtime.clone(),
                events: self.events.clone(),
                kind: key.2,
                target,
                probe,
                memory: memory.clone(),
                wake: wake.clone(),
                since_unix_ns: self.since_unix_ns,
            };
            let abort = self.spawner.spawn(prober.run()).abort_handle();
            tasks.insert(key, Task { abort, pod: ObjectRef::of(pod), container, results });
        }
    }

    /// The results of the probes of the containers that run.
    pub fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        for ((uid, _, kind), task) in self.tasks.lock().expect("no panic under this lock").iter() {
            let kind = kind.to_string();
            for (result, count) in ["successful", "failed", "unknown"].into_iter().zip(&*task.results) {
                let labels = [
                    ("probe_type", kind.as_str()),
                    ("result", result),
                    ("container", &task.container),
                    ("pod", &task.pod.name),
                    ("namespace", &task.pod.namespace),
                    ("pod_uid", uid),
                ];
                scrape.counter("prober_probe_total", "Probes of a container by their result.").sample(&labels, count);
            }
        }
        scrape
    }

    /// Ends a pod's probes.
    pub fn forget(&self, uid: &str) {
        self.tasks.lock().expect("no panic under this lock").retain(|key, task| {
            if key.0 == uid {
                task.abort.abort();
            }
            key.0 != uid
        });
    }
}
