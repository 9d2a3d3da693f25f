//! Events for a webhook: gathered, and sent many at once.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use keelstone_env::Env;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until, timeout_at},
};

use super::{
    Mode, Policy,
    log::{Entry, Log},
};
use crate::{
    constants::{AUDIT_TRIES_MAX, AUDIT_WEBHOOK_TIMEOUT},
    webhook::{Client, Target},
};

/// The settings of the audit webhook: which events are sent, where to, and how.
#[derive(Clone, Debug)]
pub struct AuditWebhookConfig {
    pub policy: Policy,
    /// A file in the form of a kubeconfig that says where the webhook is, and how this server shows itself.
    pub connection: PathBuf,
    pub mode: Mode,
    pub batches: Batches,
    /// A longer event goes without its objects, and then not at all; `None`: all events stay whole.
    pub event_bytes_max: Option<usize>,
}

/// How events are gathered.
#[derive(Clone, Debug, PartialEq)]
pub struct Batches {
    /// Events that wait to be sent; more are lost.
    pub waiting_max: usize,
    /// Events that are sent at once, and how long the first of them waits for the others.
    pub events_max: usize,
    pub wait_max: Duration,
    /// The time between two batches, and how many may follow at once after a rest; `None`: there is no bound.
    pub rate: Option<(Duration, u32)>,
    /// The pause after a first try that failed. The next ones are longer.
    pub pause: Duration,
}

impl Log {
    /// Sends lines to a webhook.
    pub(super) fn sent(env: &Env, client: Arc<Client>, target: Target, batches: Batches) -> Self {
        let (lines, waiting) = mpsc::channel(batches.waiting_max.max(1));
        let lost = Arc::new(AtomicU64::new(0));
        let sender = Sender { env: env.clone(), client, target, batches, turn: env.now() };
        env.spawn(sender.run(waiting, lost.clone()));
        Self::new(lines, lost)
    }
}

struct Sender {
    env: Env,
    client: Arc<Client>,
    target: Target,
    batches: Batches,
    /// When the next batch would be sent if there were no bursts.
    turn: Instant,
}

impl Sender {
    async fn run(mut self, mut waiting: mpsc::Receiver<Entry>, lost: Arc<AtomicU64>) {
        while let Some(first) = waiting.recv().await {
            let entries = self.gather(first, &mut waiting).await;
            self.wait_for_turn().await;
            // A request that waits has no time for a second try.
            let tries = if entries.iter().any(|entry| entry.done.is_some()) { 1 } else { AUDIT_TRIES_MAX };
            let outcome = self.send(&entries, tries).await;
            if let Err(error) = &outcome {
                lost.fetch_add(entries.len() as u64, Ordering::Relaxed);
                tracing::error!(%error, events = entries.len(), "audit events cannot be sent");
            }
            for done in entries.into_iter().filter_map(|entry| entry.done) {
                // A request that has ended meanwhile does not listen any more.
                let _ = done.send(outcome.is_ok());
            }
        }
    }

    /// The next events. Nobody else is waited for once a request waits for one of them.
    async fn gather(&self, first: Entry, waiting: &mut mpsc::Receiver<Entry>) -> Vec<Entry> {
        let (mut entries, end) = (vec![first], self.env.now() + self.batches.wait_max);
        while entries.len() < self.batches.events_max {
            let is_waited_for = entries.iter().any(|entry| entry.done.is_some());
            let next = if is_waited_for {
                waiting.try_recv().ok()
            } else {
                timeout_at(end, waiting.recv()).await.ok().flatten()
            };
            let Some(next) = next else { break };
            entries.push(next);
        }
        entries
    }

    async fn wait_for_turn(&mut self) {
        let Some((interval, burst)) = self.batches.rate else { return };
        let now = self.env.now();
        self.turn = self.turn.max(now) + interval;
        sleep_until(self.turn - (interval * burst).min(self.turn - now)).await;
    }

    async fn send(&self, entries: &[Entry], tries: u32) -> Result<(), String> {
        let events: Vec<&[u8]> =
            entries.iter().map(|entry| entry.line.trim_ascii_end()).filter(|line| !line.is_empty()).collect();
        if events.is_empty() {
            return Ok(());
        }
        let mut body = br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#.to_vec();
        body.extend(events.join(&b','));
        body.extend(b"]}");
        let (body, mut pause) = (Bytes::from(body), self.batches.pause);
        let mut outcome = self.client.tell(&self.target, &body, AUDIT_WEBHOOK_TIMEOUT).await;
        for _ in 1..tries {
            let Err(error) = &outcome else { break };
            tracing::info!(%error, "retrying to send audit events");
            sleep(pause).await;
            pause = pause.mul_f64(1.5);
            outcome = self.client.tell(&self.target, &body, AUDIT_WEBHOOK_TIMEOUT).await;
        }
        outcome
    }
}
