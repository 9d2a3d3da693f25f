//! The life of one probe of one running container.

use std::{
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

use k8s_openapi::api::core::v1::{Container, Probe};
use keelstone_client::{EventRecorder, EventType, ObjectRef};
use keelstone_env::Env;
use tokio::{
    sync::Notify,
    time::{MissedTickBehavior, interval},
};

use super::{
    Kind,
    check::{Outcome, check},
};
use crate::{
    constants::PROBE_TRIES_MAX,
    pod::{PodMemory, ProbeState, lock},
    runtime::Runtime,
};

/// The poll interval for whether the startup probe has succeeded.
const STARTED_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A container and how to reach it.
pub struct Target {
    pub container: Container,
    pub container_id: String,
    pub started_unix_ns: i64,
    /// The pod's address; the node's if the pod uses the host's network.
    pub address: String,
    /// The container, as events name it.
    pub reference: ObjectRef,
}

pub struct Prober {
    pub env: Env,
    pub runtime: Arc<dyn Runtime>,
    pub events: EventRecorder,
    pub(super) kind: Kind,
    pub target: Target,
    pub probe: Probe,
    pub memory: Arc<Mutex<PodMemory>>,
    pub wake: Arc<Notify>,
    pub(super) results: Arc<super::Results>,
    /// When the agent began.
    pub since_unix_ns: i64,
}

fn seconds(value: Option<i32>, otherwise: u64) -> Duration {
    Duration::from_secs(value.and_then(|v| u64::try_from(v).ok()).unwrap_or(otherwise))
}

impl Prober {
    pub async fn run(self) {
        if self.runtime.is_instant() {
            return self.tell(ProbeState::Success);
        }
        let period = seconds(self.probe.period_seconds, 10).max(Duration::from_secs(1));
        self.wait_for_begin(period).await;
        // Until the startup probe has succeeded, the others wait; then they begin at once.
        while self.kind != Kind::Startup && !self.has_started() {
            tokio::time::sleep(period.min(STARTED_POLL_INTERVAL)).await;
        }
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut good, mut bad) = (0_i32, 0_i32);
        loop {
            ticks.tick().await;
            if self.kind == Kind::Startup && self.has_started() {
                // An earlier agent has seen it.
                return;
            }
            let verdict = self.ask().await;
            self.results[verdict.map_or(2, |is_good| usize::from(!is_good))].fetch_add(1, Relaxed);
            match verdict {
                Some(true) => (good, bad) = (good.saturating_add(1), 0),
                Some(false) => (good, bad) = (0, bad.saturating_add(1)),
                None => continue,
            }
            if good >= self.probe.success_threshold.unwrap_or(1).max(1) {
                self.tell(ProbeState::Success);
            } else if bad >= self.probe.failure_threshold.unwrap_or(3).max(1) {
                if self.kind == Kind::Readiness {
                    self.tell(ProbeState::Failure);
                } else if !self.has_exited().await {
                    // The container is ended for it; the next one has a probe of its own.
                    return self.tell(ProbeState::Failure);
                }
            }
        }
    }

    /// A probe can fail because the container has exited since the last poll. Its exit code then decides what follows.
    async fn has_exited(&self) -> bool {
        let sandboxes = self.runtime.observe().await.unwrap_or_default();
        let mut containers = sandboxes.iter().flat_map(|sandbox| &sandbox.containers);
        containers.any(|container| container.id == self.target.container_id && container.exit_code().is_some())
    }

    /// Waits for `initialDelaySeconds` from the container's start. Containers that are older than the agent
    /// get a jitter.
    async fn wait_for_begin(&self, period: Duration) {
        let now = self.env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        let started = Duration::from_nanos(u64::try_from(self.target.started_unix_ns).unwrap_or(0));
        let ran = now.saturating_sub(started);
        tokio::time::sleep(seconds(self.probe.initial_delay_seconds, 0).saturating_sub(ran)).await;
        if self.target.started_unix_ns < self.since_unix_ns {
            let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
            tokio::time::sleep(Duration::from_millis(self.env.random().below(period_ms))).await;
        }
    }

    fn has_started(&self) -> bool {
        let memory = lock(&self.memory);
        let known = memory.containers.get(&self.target.container.name);
        self.target.container.startup_probe.is_none() || known.is_some_and(|m| m.startup == ProbeState::Success)
    }

    fn tell(&self, verdict: ProbeState) {
        let mut memory = lock(&self.memory);
        let remembered = memory.containers.entry(self.target.container.name.clone()).or_default();
        let state = match self.kind {
            Kind::Startup => &mut remembered.startup,
            Kind::Liveness => &mut remembered.liveness,
            Kind::Readiness => &mut remembered.readiness,
        };
        if *state != verdict {
            *state = verdict;
            self.wake.notify_one();
        }
    }

    /// Runs the probe once, with an event if it fails; `None` if there was no answer, which says nothing of
    /// the container.
    async fn ask(&self) -> Option<bool> {
        let limit = seconds(self.probe.timeout_seconds, 1).max(Duration::from_secs(1));
        let mut outcome = Outcome::Good;
        for _ in 0..PROBE_TRIES_MAX {
            outcome = check(&self.env, &*self.runtime, &self.target, &self.probe, limit).await;
            if !matches!(outcome, Outcome::Unknown(_)) {
                break;
            }
        }
        let kind = self.kind;
        let (reason, message, verdict) = match outcome {
            Outcome::Good => return Some(true),
            Outcome::Warning(said) => ("ProbeWarning", format!("{kind} probe warning: {said}"), Some(true)),
            Outcome::Bad(said) => ("Unhealthy", format!("{kind} probe failed: {said}"), Some(false)),
            Outcome::Unknown(said) => {
                ("Unhealthy", format!("{kind} probe errored and resulted in unknown state: {said}"), None)
            }
        };
        self.events.event(&self.target.reference, EventType::Warning, reason, message);
        verdict
    }
}
