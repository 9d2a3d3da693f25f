use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::{BoxFuture, FutureExt, join_all};
use keelstone_client::{CancellationToken, ClientError, ClientResult, Object, Store, StoreEvent, count_creations};
use keelstone_env::{
    Env, Panicked, contain, contained,
    fault::{self, Point},
};
use thiserror::Error;
use tokio::sync::Notify;

use crate::{
    Yielder,
    constants::GATHER_MS,
    metrics::Metrics,
    queue::WorkQueue,
    repeats::{Repeats, Turn},
};

/// The next step for a key after a successful reconciliation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Nothing until something changes.
    Done,
    /// Reconcile again after this long, even if nothing changes.
    Requeue(Duration),
}

/// Why a reconciliation is tried again (with back-off).
#[derive(Debug, Clone, Error)]
pub enum ReconcileError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Panicked(#[from] Panicked),
    #[error("{0}")]
    Other(String),
}

/// Brings the world closer to what one object asks for. Level-triggered: only the key is known, never why it
/// was queued; and idempotent: when nothing is to be done, nothing is written.
#[async_trait]
pub trait Reconciler: Send + Sync + 'static {
    /// The controller's name in logs and user agents: `deployment-controller`.
    fn name(&self) -> &'static str;

    /// `key` is `namespace/name`, or `name`. The object may be gone.
    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError>;
}

/// Feeds a queue from a store.
trait Source: Send + Sync {
    fn wait_synced(&self) -> BoxFuture<'_, ()>;
    /// Runs until it is dropped; `resync` is notified at the start, and when events were missed.
    fn pump<'a>(&'a self, queue: &'a WorkQueue, resync: &'a Notify) -> BoxFuture<'a, ()>;
    fn enqueue_all<'a>(&'a self, queue: &'a WorkQueue) -> BoxFuture<'a, ()>;
    /// Whether the store shows what is there under this key, if its keys are the controller's.
    fn confirm<'a>(&'a self, key: &'a str) -> BoxFuture<'a, ClientResult<bool>>;
}

struct StoreSource<T, F> {
    store: Store<T>,
    keys: F,
    /// Each object is reconciled under its own key.
    own: bool,
    /// Changes within this time lead to one reconciliation.
    gathered: Duration,
    /// See [`Controller::watch_changes`].
    matters: Option<fn(&T, &T) -> bool>,
}

impl<T: Object, F: Fn(&T) -> Vec<String> + Send + Sync> Source for StoreSource<T, F> {
    fn wait_synced(&self) -> BoxFuture<'_, ()> {
        self.store.wait_synced().boxed()
    }

    fn pump<'a>(&'a self, queue: &'a WorkQueue, resync: &'a Notify) -> BoxFuture<'a, ()> {
        async move {
            let mut changes = self.store.subscribe();
            loop {
                match changes.next().await {
                    StoreEvent::Added(object) | StoreEvent::Deleted(object) => self.enqueue(&object, queue),
                    StoreEvent::Updated { old, new } if self.matters.is_some_and(|matters| !matters(&old, &new)) => {}
                    StoreEvent::Updated { old, new } => {
                        self.enqueue(&old, queue);
                        self.enqueue(&new, queue);
                    }
                    StoreEvent::Resync => resync.notify_one(),
                }
            }
        }
        .boxed()
    }

    fn enqueue_all<'a>(&'a self, queue: &'a WorkQueue) -> BoxFuture<'a, ()> {
        async move {
            if self.matters.is_some() {
                return;
            }
            let mut yielder = Yielder::default();
            for object in self.store.list() {
                self.enqueue(&object, queue);
                yielder.step().await;
            }
        }
        .boxed()
    }

    fn confirm<'a>(&'a self, key: &'a str) -> BoxFuture<'a, ClientResult<bool>> {
        async move { Ok(!self.own || self.store.confirm(key).await?) }.boxed()
    }
}

impl<T: Object, F: Fn(&T) -> Vec<String>> StoreSource<T, F> {
    fn new(store: &Store<T>, keys: F) -> Self {
        Self { store: store.clone(), keys, own: false, gathered: Duration::ZERO, matters: None }
    }

    fn enqueue(&self, object: &T, queue: &WorkQueue) {
        match contain(|| (self.keys)(object)) {
            Ok(keys) => {
                for key in keys {
                    queue.add_after(key, self.gathered);
                }
            }
            Err(error) => {
                tracing::error!(object = object.key(), %error, "failed to map an object to the keys to reconcile")
            }
        }
    }
}

/// Runs a [`Reconciler`]: takes keys from its sources through a [`WorkQueue`] and reconciles them with several
/// workers, never the same key twice at a time.
pub struct Controller {
    reconciler: Arc<dyn Reconciler>,
    queue: WorkQueue,
    sources: Vec<Box<dyn Source>>,
    workers: usize,
    repeats: Repeats,
}

impl Controller {
    /// One worker and no source, at first.
    pub fn new(env: &Env, reconciler: Arc<dyn Reconciler>) -> Self {
        Self { reconciler, queue: WorkQueue::new(env), sources: Vec::new(), workers: 1, repeats: Repeats::new(env) }
    }

    /// With a queue made before, that the reconciler may add to as well.
    pub fn queue(mut self, queue: WorkQueue) -> Self {
        self.queue = queue;
        self
    }

    /// Shows its queue in the metrics: that of `deployment-controller` as `deployment`.
    pub fn measured(self, metrics: &Metrics) -> Self {
        self.queue.measure(metrics, &self.reconciler.name().trim_end_matches("-controller").replace('-', "_"));
        self
    }

    pub fn workers(mut self, workers: usize) -> Self {
        self.workers = workers.max(1);
        self
    }

    /// Reconciles each object of the store under its own key when it changes.
    pub fn watch<T: Object>(self, store: &Store<T>) -> Self {
        self.watch_some(store, |_| true)
    }

    /// Begins only once the store has synced; its changes cause no reconciliation.
    pub fn reads<T: Object>(self, store: &Store<T>) -> Self {
        self.watch_mapped(store, |_| Vec::new())
    }

    /// Watches only those objects of the store that concern the controller.
    pub fn watch_some<T: Object>(
        self,
        store: &Store<T>,
        concerns: impl Fn(&T) -> bool + Send + Sync + 'static,
    ) -> Self {
        let key = move |object: &T| if concerns(object) { vec![object.key()] } else { Vec::new() };
        self.source(StoreSource { own: true, ..StoreSource::new(store, key) })
    }

    /// Reconciles `keys(object)` when an object of the store is added, changed (old and new state count) or
    /// deleted.
    pub fn watch_mapped<T: Object>(
        self,
        store: &Store<T>,
        keys: impl Fn(&T) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.source(StoreSource::new(store, keys))
    }

    /// [`Self::watch_mapped`] with a short delay, so that changes of many objects at almost the same time are
    /// reconciled once.
    pub fn watch_gathered<T: Object>(
        self,
        store: &Store<T>,
        keys: impl Fn(&T) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.source(StoreSource { gathered: Duration::from_millis(GATHER_MS), ..StoreSource::new(store, keys) })
    }

    /// [`Self::watch_mapped`] for a costly mapping. It ignores an update unless `matters(old, new)`, and maps nothing at
    /// the start or after missed events, so `keys` must name objects of a store that is passed to [`Self::watch`].
    pub fn watch_changes<T: Object>(
        self,
        store: &Store<T>,
        matters: fn(&T, &T) -> bool,
        keys: impl Fn(&T) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.source(StoreSource { matters: Some(matters), ..StoreSource::new(store, keys) })
    }

    fn source(mut self, source: impl Source + 'static) -> Self {
        self.sources.push(Box::new(source));
        self
    }

    /// Runs until `stop`; dropping the future stops at once. Begins once all sources have synced, with every
    /// key.
    pub async fn run(self, stop: &CancellationToken) {
        let this = &self;
        let resync = &Notify::new();
        let work = async {
            for source in &this.sources {
                source.wait_synced().await;
            }
            let pumps = join_all(this.sources.iter().map(|source| source.pump(&this.queue, resync)));
            let workers = join_all((0..this.workers).map(|_| this.work(resync)));
            // The pumps come first, so that one resync serves them all.
            futures::join!(pumps, this.resync_on(resync), workers);
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = work => {}
        }
    }

    /// Queues the keys of all sources' objects whenever that is requested.
    async fn resync_on(&self, request: &Notify) {
        loop {
            request.notified().await;
            for source in &self.sources {
                source.enqueue_all(&self.queue).await;
            }
        }
    }

    async fn work(&self, resync: &Notify) {
        let mut yielder = Yielder::default();
        while let Some(key) = self.queue.get().await {
            fault::pause(Point::Reconcile).await;
            self.reconcile(&key).await;
            fault::pause(Point::QueueTake).await;
            self.queue.done(&key);
            if self.queue.take_overflow() {
                resync.notify_one();
            }
            yielder.step().await;
        }
    }

    async fn reconcile(&self, key: &str) {
        match self.take_turn(key).await {
            Ok(action) => {
                self.queue.forget(key);
                if let Action::Requeue(delay) = action {
                    self.queue.add_after(key, delay);
                }
            }
            Err(error) => {
                let controller = self.reconciler.name();
                match &error {
                    ReconcileError::Client(e) if e.is_conflict() || e.is_not_leader() => {
                        tracing::debug!(controller, key, %error, "a key's reconciliation failed and will be retried");
                    }
                    ReconcileError::Panicked(_) => {
                        tracing::error!(controller, key, %error, "a key's reconciliation failed and will be retried")
                    }
                    _ => tracing::info!(controller, key, %error, "a key's reconciliation failed and will be retried"),
                }
                self.queue.add_rate_limited(key);
            }
        }
    }

    /// Reconciles a key. But a key that creates objects again and again must first show that it does not do so for an
    /// object that only the cache still has, against a garbage collector that removes what has no owner.
    async fn take_turn(&self, key: &str) -> Result<Action, ReconcileError> {
        match self.repeats.turn(key) {
            Turn::Go => {}
            Turn::Wait(pause) => return Ok(Action::Requeue(pause)),
            Turn::Confirm => {
                for source in &self.sources {
                    if !source.confirm(key).await? {
                        return Err(ReconcileError::Other("the cache is behind".into()));
                    }
                }
                self.repeats.confirmed(key);
            }
        }
        let reconciled = contained(async {
            fault::panic(Point::ReconcilePanic);
            self.reconciler.reconcile(key).await
        });
        let (outcome, created) = count_creations(reconciled).await;
        if created > 0 {
            self.repeats.created(key);
        }
        outcome?
    }
}
