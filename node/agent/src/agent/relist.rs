//! Polls the runtime for its sandboxes and containers (the kubelet's PLEG).

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, atomic::Ordering::SeqCst},
    time::Duration,
};

use super::Shared;
use crate::runtime::SandboxState;

impl Shared {
    /// The time since the runtime last answered a poll.
    pub fn runtime_silent_for(&self) -> Duration {
        let answered = *self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        self.env.now().saturating_duration_since(answered)
    }

    /// Polls the runtime now, and returns when it has answered. A poll that is under way does not count: it may lack what
    /// the caller has just started.
    pub async fn observe_now(&self) {
        let begun = self.polls_begun.load(SeqCst);
        self.observe.notify_one();
        // The sender lives as long as `self`.
        let _ = self.observed.subscribe().wait_for(|answered| *answered > begun).await;
    }

    /// One poll of the runtime (the kubelet's PLEG relist); wakes the workers of pods that changed.
    async fn poll_runtime(self: &Arc<Self>) {
        let (begun, number) = (self.env.now(), self.polls_begun.fetch_add(1, SeqCst) + 1);
        self.durations
            .relist_interval
            .observe([], begun - *self.answered.lock().unwrap_or_else(PoisonError::into_inner));
        let observed = self.runtime.observe().await;
        self.durations.relist.observe([], self.env.now() - begun);
        match observed {
            Err(error) => tracing::debug!(%error, "listing the runtime's sandboxes and containers failed"),
            Ok(all) => {
                *self.answered.lock().unwrap_or_else(PoisonError::into_inner) = self.env.now();
                let mut by_uid: BTreeMap<String, Vec<SandboxState>> = BTreeMap::new();
                for sandbox in all {
                    by_uid.entry(sandbox.pod.uid.clone()).or_default().push(sandbox);
                }
                let is_first = self.state().sandboxes.is_none();
                let changed = self.replace_sandboxes(by_uid);
                match is_first {
                    true => self.wake_all(),
                    false => self.wake(&changed),
                }
                self.observed.send_replace(number);
            }
        }
    }

    fn replace_sandboxes(&self, now: BTreeMap<String, Vec<SandboxState>>) -> Vec<String> {
        let mut state = self.state();
        let mut before = state.sandboxes.take().unwrap_or_default();
        let differs =
            |(uid, sandboxes): &(&String, &Vec<SandboxState>)| before.remove(*uid).as_ref() != Some(sandboxes);
        let mut changed: Vec<String> = now.iter().filter(differs).map(|(uid, _)| uid.clone()).collect();
        changed.extend(before.into_keys());
        if state.pods_known {
            // A sandbox that runs without a pod in the API is to be stopped: its worker does it.
            changed.extend(now.keys().filter(|uid| !state.pods.contains_key(*uid)).cloned());
        }
        state.sandboxes = Some(now);
        changed
    }

    pub(super) async fn poll_runtime_forever(self: Arc<Self>) {
        loop {
            self.poll_runtime().await;
            tokio::select! {
                biased;
                () = self.observe.notified() => {}
                () = tokio::time::sleep(self.config.clock.observe_every) => {}
            }
        }
    }
}
