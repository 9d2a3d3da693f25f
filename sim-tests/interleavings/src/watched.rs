//! Watchers: some resume at another member whenever their watch ends, and one stays at each host.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::FutureExt;
use keelstone_checkers::{
    Event, Violation,
    watch::{self, Observed},
};
use keelstone_env::{
    Random,
    bug::{self, Bug},
};
use keelstone_mvcc::{Mvcc, WatchBatch};
use keelstone_world::{EventHash, SeededRandom};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{
    cluster::Client,
    log::{event, everything_from},
    member::{Life, Member},
};

const WATCH_MS_MAX: u64 = 1_500;
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(70);

/// The events that watchers saw, including watchers whose host is gone.
#[derive(Clone, Default)]
pub struct Watched(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    observed: Vec<Observed>,
    /// For each host's name, the index in `observed` of the watcher that stays there.
    staying: BTreeMap<String, usize>,
    /// A watch that was ended without reason.
    violation: Option<Violation>,
    compacted: u64,
}

impl Watched {
    /// Watches for ever, at one member after the other.
    pub async fn follow(self, name: String, client: Client, random: SeededRandom, hash: EventHash) {
        let mut index = self.begin(&name, 1);
        loop {
            let lasting = Duration::from_millis(random.below(WATCH_MS_MAX));
            index = self.open(client.member(), &name, index, Some(lasting), &hash).await;
            client.go_on();
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Watches for ever at one host. It opens another watch only when the last one has ended, so a silent watch shows.
    pub async fn stay(self, member: Arc<Member>, hash: EventHash) {
        let name = format!("at {}", member.name);
        let mut index = self.begin(&name, 1);
        loop {
            self.with(|state| state.staying.insert(member.name.clone(), index));
            index = self.open(&member, &name, index, None, &hash).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Runs one watch on the member's host, until it ends or for the time `lasting`. Returns the index to go on with.
    async fn open(
        &self,
        member: &Member,
        name: &str,
        index: usize,
        lasting: Option<Duration>,
        hash: &EventHash,
    ) -> usize {
        let (all, hash) = (self.clone(), hash.clone());
        let (done, ended) = oneshot::channel::<Option<i64>>();
        let job = move |life: Life| {
            async move {
                // It may end at any moment: what was told is noted at once. The caller is there.
                let compacted = match lasting {
                    Some(lasting) => timeout(lasting, all.watch(index, &life.mvcc, &hash)).await.ok().flatten(),
                    None => all.listen(index, &life, &hash).await,
                };
                let _ = done.send(compacted);
            }
            .boxed()
        };
        if !member.hand_in(Box::new(job)) {
            return index;
        }
        // The sender goes away with the job, or with its host.
        let Ok(Some(compacted)) = ended.await else { return index };
        self.note_end(index, compacted);
        self.begin(&format!("{name} after the compaction"), compacted)
    }

    /// One watch until it ends; the revision to go on from if its place was compacted.
    async fn watch(&self, index: usize, mvcc: &Mvcc, hash: &EventHash) -> Option<i64> {
        let start = self.wanted(index);
        let mut watcher = mvcc.watch(everything_from(start));
        let mut ask_at = Instant::now() + PROGRESS_INTERVAL;
        loop {
            let next = timeout_at(ask_at, watcher.next()).await;
            if Instant::now() >= ask_at {
                ask_at += PROGRESS_INTERVAL;
                watcher.request_progress();
            }
            let Ok(ended) = next else { continue };
            let batch = ended.ok().flatten()?;
            // As the server does: a member that lags reports no progress before it has reached the watch's start.
            if matches!(batch, WatchBatch::Progress { revision } if revision + 1 < start) {
                continue;
            }
            if let Some(compacted) = self.note(index, batch, hash) {
                return Some(compacted);
            }
        }
    }

    /// As [`Watched::watch`], but it asks for no progress: the question would wake a watch that the store has forgotten.
    async fn listen(&self, index: usize, life: &Life, hash: &EventHash) -> Option<i64> {
        let mut watcher = life.mvcc.watch(everything_from(self.wanted(index)));
        let term = life.node.status().term;
        loop {
            let batch = watcher.next().await.ok().flatten()?;
            // The server's task of a watch has this defect. That task does not run here, and this loop takes its place.
            if bug::planted(Bug::SilentWatch) && life.node.status().term > term {
                std::future::pending::<()>().await;
            }
            if let Some(compacted) = self.note(index, batch, hash) {
                return Some(compacted);
            }
        }
    }

    /// Keeps a batch; returns the compacted revision if the batch ends the watch.
    fn note(&self, index: usize, batch: WatchBatch, hash: &EventHash) -> Option<i64> {
        hash.add(&format!("watcher {index}: {batch:?}"));
        if let WatchBatch::Compacted { compact_revision } = batch {
            return Some(compact_revision);
        }
        self.with(|state| take(&mut state.observed[index], batch));
        None
    }

    fn begin(&self, name: &str, start_revision: i64) -> usize {
        self.with(|state| {
            state.observed.push(Observed { watcher: name.to_owned(), start_revision, ..Observed::default() });
            state.observed.len() - 1
        })
    }

    /// The first revision that was not told yet.
    fn wanted(&self, index: usize) -> i64 {
        self.with(|state| state.observed[index].start_revision.max(state.observed[index].complete_to + 1))
    }

    fn note_end(&self, index: usize, compacted: i64) {
        let wanted = self.wanted(index);
        self.with(|state| {
            state.compacted += 1;
            if let Err(violation) = watch::check_end(&state.observed[index].watcher, wanted, compacted) {
                state.violation.get_or_insert(violation);
            }
        });
    }

    /// # Errors
    /// A watcher that saw something else than the log has, or that was ended without reason.
    pub fn check(&self, log: &[Event]) -> Result<(), Violation> {
        self.with(|state| match &state.violation {
            Some(violation) => Err(violation.clone()),
            None => state.observed.iter().try_for_each(|observed| watch::check(observed, log)),
        })
    }

    /// # Errors
    /// If the watcher that stays at `host` has not been told the write at `revision`.
    pub fn check_told(&self, host: &str, revision: i64) -> Result<(), Violation> {
        let told = self.with(|state| state.staying.get(host).map_or(0, |index| state.observed[*index].complete_to));
        if told >= revision {
            return Ok(());
        }
        let story = format!("the watch at {host} has told revision {told}, and not the last write at {revision}");
        Err(Violation::new("watch tells all (5)", story))
    }

    /// The number of events told, and that of watches ended by a compaction.
    pub fn counts(&self) -> (usize, u64) {
        let told = |state: &State| state.observed.iter().flat_map(|observed| &observed.answers).map(Vec::len).sum();
        self.with(|state| (told(state), state.compacted))
    }

    fn with<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.0.lock().expect("no panic while locked"))
    }
}

fn take(observed: &mut Observed, batch: WatchBatch) {
    match batch {
        WatchBatch::Events { revision, events } => {
            observed.complete_to = observed.complete_to.max(revision);
            observed.answers.push(events.into_iter().map(event).collect());
        }
        WatchBatch::Progress { revision } => {
            observed.progress.push((observed.answers.len(), revision));
            observed.complete_to = observed.complete_to.max(revision);
        }
        WatchBatch::Compacted { .. } => {}
    }
}
