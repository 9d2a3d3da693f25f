//! A check that runs in the background, so that a report, which must not wait, has its latest outcome.

use std::{future::Future, time::Duration};

use keelstone_env::Env;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use crate::constants::{CHECK_INTERVAL, CHECK_RETRY_INTERVAL, CHECK_SLACKS, CHECK_TIME_MAX};

#[derive(Default)]
pub struct Check {
    state: watch::Sender<State>,
    wanted: Notify,
}

#[derive(Default)]
struct State {
    /// Of the last round that has finished.
    error: Option<String>,
    /// The start of the round in progress.
    started: Option<Instant>,
}

impl Check {
    /// `slack` returns that of the store.
    pub async fn run<F>(&self, env: &Env, slack: impl Fn() -> Duration, round: impl Fn() -> F)
    where
        F: Future<Output = Result<(), String>>,
    {
        loop {
            self.mark_started();
            let limit = CHECK_TIME_MAX.max(CHECK_SLACKS * slack());
            let late = |_| Some(format!("no answer within {} s", limit.as_secs()));
            let error = timeout(limit, round()).await.map_or_else(late, Result::err);
            // Aligned, so that the test writes of all masters share a sync.
            let pause =
                if error.is_some() { CHECK_RETRY_INTERVAL } else { env.aligned(CHECK_INTERVAL, CHECK_INTERVAL) };
            self.state.send_replace(State { error, started: None });
            let _ = timeout(pause, self.wanted.notified()).await;
        }
    }

    /// Starts a round, unless one is in progress.
    pub fn request(&self) {
        if self.mark_started() {
            self.wanted.notify_one();
        }
    }

    /// Returns false if a round was already in progress.
    fn mark_started(&self) -> bool {
        self.state.send_if_modified(|state| {
            let is_new = state.started.is_none();
            state.started.get_or_insert_with(Instant::now);
            is_new
        })
    }

    /// Waits until no round is in progress.
    pub async fn finished(&self) {
        // This cannot fail while the sender lives.
        let _ = self.state.subscribe().wait_for(|state| state.started.is_none()).await;
    }

    /// The last error, and how long the round in progress has taken.
    pub fn outcome(&self) -> (Option<String>, Duration) {
        let state = self.state.borrow();
        (state.error.clone(), state.started.map(|started| started.elapsed()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_round_that_hangs_shows_at_once_then_fails_and_is_repeated() {
        let (check, rounds, second) = (Check::default(), AtomicU32::new(0), Duration::from_secs(1));
        let round = || async {
            if rounds.fetch_add(1, Relaxed) == 1 {
                std::future::pending::<()>().await;
            }
            Ok(())
        };
        let test = async {
            sleep(second).await;
            assert_eq!((check.outcome(), rounds.load(Relaxed)), ((None, Duration::ZERO), 1));
            check.request();
            sleep(second).await;
            check.request();
            assert_eq!((check.outcome(), rounds.load(Relaxed)), ((None, second), 2));
            check.finished().await;
            assert_eq!(check.outcome().0.as_deref(), Some("no answer within 6 s"));
            sleep(second).await;
            assert_eq!((check.outcome().0, rounds.load(Relaxed)), (None, 3));
            sleep(CHECK_INTERVAL).await;
            assert!((4..=5).contains(&rounds.load(Relaxed)), "alignment shortens a pause by half at most");
        };
        let env = Env::os();
        tokio::select! {
            () = check.run(&env, Duration::default, round) => unreachable!(),
            () = test => {}
        }
    }
}
