use std::{
    future::Future,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use keelstone_client::{CancellationToken, Client, ClientResult, LeaderConfig, LeaderElector, Leadership, WriteGuard};
use keelstone_env::{
    Backoff,
    bug::{self, Bug},
    contained,
    fault::{self, Point},
};
use tokio::time::Instant;

use crate::{
    constants::{RESTART_CALM_S, RESTART_MS_MAX, RESTART_RETRY_PERIODS},
    metrics::{Level, Metrics},
    outlived::Outlived,
    parts::Parts,
};

/// The context of work that runs under leadership.
#[derive(Clone)]
pub struct LeaderContext {
    /// Refuses every write once leadership is lost or about to be.
    pub client: Client,
    pub leadership: Leadership,
    /// Cancelled at a graceful stop and when leadership ends.
    pub stop: CancellationToken,
    pub metrics: Metrics,
}

/// The guard of a leader. It traces each write that is not fenced, so that the simulation can compare them with the log.
struct TracedGuard {
    lease: String,
    leadership: Leadership,
}

impl WriteGuard for TracedGuard {
    fn check(&self) -> ClientResult<()> {
        if !bug::planted(Bug::OutlivedTerm) {
            self.leadership.check()?;
        }
        if !self.leadership.is_fenced() {
            let (identity, epoch) = (self.leadership.identity(), self.leadership.epoch());
            tracing::trace!(lease = %self.lease, %identity, epoch, "a leader writes");
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Instant> {
        WriteGuard::deadline(&self.leadership).filter(|_| !bug::planted(Bug::OutlivedTerm))
    }

    fn written_since(&self, since: Instant) -> Option<u64> {
        self.leadership.written_since(since)
    }

    fn stable_since(&self) -> Option<Instant> {
        self.leadership.stable_since()
    }

    fn slack(&self) -> Duration {
        self.leadership.slack()
    }

    fn fenced_term(&self) -> Option<&Leadership> {
        self.leadership.fenced_term()
    }
}

/// [`run_part`] of a process that has no health checks.
pub async fn run_when_leader<W, F>(client: &Client, config: LeaderConfig, stop: &CancellationToken, work: W)
where
    W: FnMut(LeaderContext) -> F,
    F: Future<Output = ()>,
{
    run_part(client, config, stop, &Parts::new(client.env()), work).await;
}

/// Until `stop`: stands for election and runs `work` whenever this candidate leads. `work` is dropped when
/// leadership ends and made anew with the next. If it panics, or ends by itself, the lease is given back, so that
/// another candidate may take over, and after a pause this one stands again; `parts` knows of it.
pub async fn run_part<W, F>(client: &Client, config: LeaderConfig, stop: &CancellationToken, parts: &Parts, work: W)
where
    W: FnMut(LeaderContext) -> F,
    F: Future<Output = ()>,
{
    run_elected(client, LeaderElector::new(client, config), stop, parts, work).await;
}

/// [`run_part`] with an elector of the caller's, such as a fenced one.
pub async fn run_elected<W, F>(
    client: &Client,
    mut elector: LeaderElector,
    stop: &CancellationToken,
    parts: &Parts,
    mut work: W,
) where
    W: FnMut(LeaderContext) -> F,
    F: Future<Output = ()>,
{
    let (name, pause_min) = (elector.name().to_owned(), elector.retry_period() * RESTART_RETRY_PERIODS);
    parts.begun(&name);
    let panicked = Mutex::new(None);
    let outlived = Outlived::new();
    let mut lead = |leadership: Leadership| {
        let client = client.guarded(Arc::new(TracedGuard { lease: name.clone(), leadership: leadership.clone() }));
        let stop = match bug::planted(Bug::OutlivedTerm) {
            true => CancellationToken::new(),
            false => leadership.ended().clone(),
        };
        let context = LeaderContext { client, leadership, stop, metrics: parts.metrics().clone() };
        let leads = Level::of(&parts.metrics().leading, &name);
        // Made inside, as it may panic there already. On the heap, as what goes on below is as large as all controllers: each
        // future around it would take its size from the stack again.
        let (work, panicked, outlived) = (&mut work, &panicked, &outlived);
        let work = keelstone_env::contain(move || Box::pin(work(context)));
        async move {
            leads.set(1);
            let ended = match work {
                Ok(work) => {
                    contained(async {
                        fault::panic(Point::LeaderPanic);
                        outlived.run(work).await;
                    })
                    .await
                }
                Err(error) => Err(error),
            };
            *panicked.lock().unwrap_or_else(PoisonError::into_inner) = ended.err();
        }
    };
    let mut backoff = Backoff::new(pause_min, Duration::from_millis(RESTART_MS_MAX));
    while !stop.is_cancelled() {
        let began = client.env().now();
        let elected = outlived.beside(contained(Box::pin(elector.run(stop, &mut lead)))).await;
        if stop.is_cancelled() {
            return;
        }
        let panicked = panicked.lock().unwrap_or_else(PoisonError::into_inner).take();
        let why =
            elected.err().or(panicked).map_or_else(|| "it exited unexpectedly".to_owned(), |error| error.to_string());
        if client.env().now() - began >= Duration::from_secs(RESTART_CALM_S) {
            backoff.reset();
        }
        let pause = backoff.advance();
        tracing::error!(
            part = name,
            why,
            pause_ms = pause.as_millis(),
            "a leader-elected component failed and is being restarted"
        );
        parts.failed(&name, why);
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}
